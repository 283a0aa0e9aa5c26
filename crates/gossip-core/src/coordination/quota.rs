//! Quotas: their settings, and the checks of a request against them. `quotas.proto` has the rules.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::answer::Amounts;
use super::command::QuotaChange;
use super::error::Rejection;
use super::ids::TenantId;
use super::limits::{Quotas, TENANTS_WITH_QUOTAS};
use super::oplog::RecentChanges;

/// A quota and how much of it is used.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quota {
    pub(super) field: &'static str,
    pub(super) max: u64,
    pub(super) used: u64,
}

impl Quota {
    /// Rejects a request for `more` if it exceeds the quota.
    pub(super) fn admit(self, more: u64) -> Result<(), Rejection> {
        let actual = self.used.saturating_add(more);
        if actual <= self.max {
            return Ok(());
        }
        Err(Rejection::LimitExceeded { field: self.field.into(), max: self.max, actual })
    }
}

/// The quotas that were set after the cluster was created. They exist from cluster level 3 on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct QuotaSettings {
    /// The cluster's byte quota, as the leader derived it from the nodes' memory.
    pub(super) default_bytes: Option<u64>,
    cluster_bytes: Option<u64>,
    every_tenant: Amounts,
    pub(super) tenants: BTreeMap<TenantId, Amounts>,
    pub(super) changes: RecentChanges,
}

impl QuotaSettings {
    pub(super) fn cluster_bytes(&self) -> Option<u64> {
        self.cluster_bytes.or(self.default_bytes)
    }

    /// The quotas of this tenant, or of one that has none of its own.
    pub(super) fn of(&self, tenant: Option<&TenantId>, founding: &Quotas) -> Amounts {
        let own = tenant.and_then(|tenant| self.tenants.get(tenant)).copied().unwrap_or_default();
        // One tenant alone cannot fill the cluster.
        let share = self.cluster_bytes().map(|bytes| bytes - bytes.div_ceil(4));
        Amounts {
            bytes: own.bytes.or(self.every_tenant.bytes).or(share),
            shards: own.shards.or(self.every_tenant.shards).or(Some(founding.shards_per_tenant)),
            runs: own.runs.or(self.every_tenant.runs).or(Some(founding.runs_per_tenant)),
        }
    }

    pub(super) fn change(&mut self, tenant: &TenantId, change: &QuotaChange) -> Result<(), Rejection> {
        let set = |old: Option<u64>, new: Option<u64>| new.map_or(old, |new| (new > 0).then_some(new));
        let changed = |old: Amounts| Amounts {
            bytes: set(old.bytes, change.bytes),
            shards: set(old.shards, change.shards),
            runs: set(old.runs, change.runs),
        };
        if change.is_for_tenant {
            let old = self.tenants.get(tenant).copied();
            let new = changed(old.unwrap_or_default());
            if new == Amounts::default() {
                self.tenants.remove(tenant);
            } else {
                let used = self.tenants.len() as u64;
                Quota { field: "tenants with quotas", max: TENANTS_WITH_QUOTAS, used }.admit(old.is_none().into())?;
                self.tenants.insert(tenant.clone(), new);
            }
        } else {
            self.every_tenant = changed(self.every_tenant);
        }
        self.cluster_bytes = set(self.cluster_bytes, change.cluster_bytes);
        Ok(())
    }
}

/// The quotas that apply to one request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) runs: Quota,
    pub(super) shards: Quota,
    tenant_bytes: Quota,
    cluster_bytes: Quota,
    ceiling: u64,
}

impl Room {
    /// `used` is the tenant's use, and `cluster_bytes` the cluster's.
    pub(super) fn new(settings: &QuotaSettings, quota: Amounts, used: Amounts, cluster_bytes: u64) -> Room {
        let of = |field, max: Option<u64>, used: Option<u64>| Quota {
            field,
            max: max.unwrap_or(u64::MAX),
            used: used.unwrap_or(0),
        };
        // The ceiling protects the nodes' memory. An operator who lowers a quota stops no work in progress.
        let highest = settings.cluster_bytes.max(settings.default_bytes);
        Room {
            runs: of("quota.runs_per_tenant", quota.runs, used.runs),
            shards: of("quota.shards_per_tenant", quota.shards.map(|max| max.min(u32::MAX.into())), used.shards),
            tenant_bytes: of("quota.bytes_per_tenant", quota.bytes, used.bytes),
            cluster_bytes: of("quota.cluster_bytes", settings.cluster_bytes(), Some(cluster_bytes)),
            ceiling: highest.map_or(u64::MAX, |bytes| bytes.saturating_add(bytes / 2)),
        }
    }

    /// Rejects a request that adds this much data.
    pub(super) fn admit_bytes(&self, bytes: u64) -> Result<(), Rejection> {
        self.tenant_bytes.admit(bytes)?;
        self.cluster_bytes.admit(bytes)
    }

    /// Rejects a request whose size no quota has counted in advance, once the cluster has reached its ceiling.
    pub(super) fn admit_growth(&self) -> Result<(), Rejection> {
        Quota { field: "quota.ceiling", max: self.ceiling, used: self.cluster_bytes.used }.admit(1)
    }
}
