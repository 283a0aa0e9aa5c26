//! The model of quotas: the values that were set, and the defaults of the others.

use super::HashMap;
use super::oplog::RecentChanges;
use super::request::{Answer, Expected, Id, QuotaChange, Request};

/// The number of tenants that can have quotas of their own.
const TENANTS: usize = 10_000;

/// A tenant's quotas on runs and shards. The defaults are the service's.
#[derive(Clone, Copy, Debug)]
pub struct Quotas {
    pub runs: usize,
    pub shards: u64,
}

impl Default for Quotas {
    fn default() -> Self {
        Quotas { runs: 10_000, shards: 1_000_000 }
    }
}

/// The quotas that were set for a tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Overrides {
    bytes: Option<u64>,
    shards: Option<u64>,
    runs: Option<u64>,
}

/// The quotas of the cluster and of all tenants.
#[derive(Clone, Debug, Default)]
pub struct QuotaTable {
    /// The values with which the cluster was created.
    initial: Quotas,
    default_cluster_bytes: Option<u64>,
    cluster_bytes: Option<u64>,
    every_tenant: Overrides,
    own: HashMap<Id, Overrides>,
    changes: RecentChanges,
}

fn changed(old: Option<u64>, new: Option<u64>) -> Option<u64> {
    new.or(old).filter(|value| *value > 0)
}

/// `value` times `quarters` / 4, rounded down.
fn scaled(value: u64, quarters: u128) -> u64 {
    u64::try_from(u128::from(value) * quarters / 4).unwrap_or(u64::MAX)
}

impl Overrides {
    fn after(self, change: &QuotaChange) -> Self {
        Overrides {
            bytes: changed(self.bytes, change.bytes),
            shards: changed(self.shards, change.shards),
            runs: changed(self.runs, change.runs),
        }
    }
}

impl QuotaTable {
    pub(super) fn new(initial: Quotas) -> Self {
        QuotaTable { initial, ..QuotaTable::default() }
    }

    pub fn cluster_bytes(&self) -> Option<u64> {
        self.cluster_bytes.or(self.default_cluster_bytes)
    }

    /// The size from which the cluster also rejects some grants and cursors.
    pub(super) fn ceiling(&self) -> Option<u64> {
        self.cluster_bytes.max(self.default_cluster_bytes).map(|bytes| scaled(bytes, 6))
    }

    pub fn bytes(&self, tenant: &str) -> Option<u64> {
        self.get(tenant, |set| set.bytes).or_else(|| self.cluster_bytes().map(|bytes| scaled(bytes, 3)))
    }

    pub fn shards(&self, tenant: &str) -> u64 {
        self.get(tenant, |set| set.shards).unwrap_or(self.initial.shards)
    }

    pub fn runs(&self, tenant: &str) -> u64 {
        self.get(tenant, |set| set.runs).unwrap_or(self.initial.runs as u64)
    }

    fn get(&self, tenant: &str, field: fn(&Overrides) -> Option<u64>) -> Option<u64> {
        self.own.get(tenant).and_then(field).or(field(&self.every_tenant))
    }

    pub(super) fn set_default_cluster_bytes(&mut self, bytes: u64) {
        self.default_cluster_bytes = changed(None, Some(bytes));
    }

    pub(super) fn expected(&self, request: &Request, change: &QuotaChange) -> Expected {
        if let Some(retry) = self.changes.expected(request, &Answer::Done) {
            return retry;
        }
        let adds_tenant = change.is_for_tenant
            && !self.own.contains_key(&request.tenant)
            && Overrides::default().after(change) != Overrides::default();
        (adds_tenant && self.own.len() >= TENANTS).then_some("limit-exceeded").into()
    }

    pub(super) fn change(&mut self, index: u64, request: &Request, change: &QuotaChange) {
        self.cluster_bytes = changed(self.cluster_bytes, change.cluster_bytes);
        if change.is_for_tenant {
            let own = self.own.remove(&request.tenant).unwrap_or_default().after(change);
            self.own.extend((own != Overrides::default()).then(|| (request.tenant.clone(), own)));
        } else {
            self.every_tenant = self.every_tenant.after(change);
        }
        self.changes.remember(request, index);
    }
}
