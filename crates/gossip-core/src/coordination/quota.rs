//! Quotas: their settings, and the checks of a request against them. `quotas.proto` has the rules.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::answer::Amounts;
use super::command::QuotaChange;
use super::error::Rejection;
use super::ids::{OpId, RunId, TenantId};
use super::limits::{Quotas, TENANTS_WITH_QUOTAS};
use super::oplog::RecentChanges;
use super::rules;
use super::size::Usage;
use super::state::{Data, State};
use crate::level::Level;

/// The least distance between a tenant's quota and its ceiling, so that a small quota leaves room for some workers.
const LEAST_HEADROOM: u64 = 512 * 1024;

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
    /// The cluster's byte quota, as the leader derived it from the nodes' memory and disks.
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

    /// The ceiling protects the nodes, so an operator who lowers the quota does not lower it below the default's.
    pub(super) fn cluster_ceiling(&self) -> u64 {
        self.cluster_bytes.max(self.default_bytes).map_or(u64::MAX, |bytes| bytes.saturating_add(bytes / 2))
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

    fn change(&mut self, tenant: &TenantId, change: &QuotaChange) -> Result<(), Rejection> {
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

/// How far work has taken tenants beyond their shares, and beyond their ceilings. It counts against no other tenant.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Excess {
    over_share: u64,
    over_ceiling: u64,
}

impl Excess {
    /// This sum with one term replaced.
    pub(super) fn replacing(self, before: Excess, after: Excess) -> Excess {
        Excess {
            over_share: self.over_share - before.over_share + after.over_share,
            over_ceiling: self.over_ceiling - before.over_ceiling + after.over_ceiling,
        }
    }
}

fn ceiling_for(share: u64) -> u64 {
    share.saturating_add(LEAST_HEADROOM.max(share / 2))
}

impl Data {
    pub(super) fn usage_of(&self, name: &TenantId) -> Usage {
        self.tenants.get(name).map_or_else(Usage::default, |tenant| tenant.usage)
    }

    /// A tenant's byte quota, or what it was allowed to add before the quota was lowered.
    fn share_of(&self, name: &TenantId) -> u64 {
        self.settings.of(Some(name), &self.quotas).bytes.map_or(u64::MAX, |quota| quota.max(self.usage_of(name).base))
    }

    pub(super) fn ceiling_of(&self, name: &TenantId) -> u64 {
        ceiling_for(self.share_of(name))
    }

    pub(super) fn excess_of(&self, name: &TenantId) -> Excess {
        let size = self.usage_of(name).size(Level::ISOLATED_TENANTS);
        let share = self.share_of(name);
        Excess { over_share: size.saturating_sub(share), over_ceiling: size.saturating_sub(ceiling_for(share)) }
    }

    /// Changes quotas, and updates the excess of the tenants to which they apply.
    pub(super) fn change_quotas(&mut self, tenant: &TenantId, change: &QuotaChange) -> Result<(), Rejection> {
        let before = self.excess_of(tenant);
        self.settings.change(tenant, change)?;
        if change.is_for_tenant && change.cluster_bytes.is_none() {
            self.excess = self.excess.replacing(before, self.excess_of(tenant));
        } else {
            self.recount_excess();
        }
        Ok(())
    }

    /// Recomputes the excess after the quotas of all tenants have changed.
    pub(super) fn recount_excess(&mut self) {
        let none = Excess::default();
        self.excess = self.tenants.keys().fold(none, |sum, name| sum.replacing(none, self.excess_of(name)));
    }
}

impl State {
    /// Checks a request that adds `bytes` before it enters the log, where it would take disk space even if it fails.
    ///
    /// # Errors
    /// The cluster is low on disk space, and the request is not a retry.
    pub fn check_disks(&self, tenant: &TenantId, run: &RunId, op_id: OpId, bytes: u64) -> Result<(), Rejection> {
        let is_retry = self.run(tenant, run).is_ok_and(|run| {
            run.log.contains(op_id) || run.pool.as_ref().is_some_and(|pool| pool.changes.contains(op_id))
        });
        if is_retry { Ok(()) } else { Room::new(self, tenant).disk.admit(bytes) }
    }
}

/// The quotas that apply to one request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    pub(super) runs: Quota,
    pub(super) shards: Quota,
    tenant_bytes: Quota,
    cluster_bytes: Quota,
    disk: Quota,
    tenant_ceiling: Quota,
    cluster_ceiling: Quota,
}

impl Room {
    pub(super) fn new(state: &State, tenant: &TenantId) -> Room {
        let of = |field, max: Option<u64>, used: Option<u64>| Quota {
            field,
            max: max.unwrap_or(u64::MAX),
            used: used.unwrap_or(0),
        };
        let data = &state.data;
        let quota = data.settings.of(Some(tenant), &data.quotas);
        let used = state.used_by(tenant);
        let size = data.usage.size(state.level);
        let is_isolated = rules::charges_growth_to_tenant(state.level, state.planted);
        let excess = if is_isolated { data.excess } else { Excess::default() };
        Room {
            runs: of("quota.runs_per_tenant", quota.runs, used.runs),
            shards: of("quota.shards_per_tenant", quota.shards.map(|max| max.min(u32::MAX.into())), used.shards),
            tenant_bytes: of("quota.bytes_per_tenant", quota.bytes, used.bytes),
            cluster_bytes: of("quota.cluster_bytes", data.settings.cluster_bytes(), Some(size - excess.over_share)),
            disk: of("quota.disk", data.is_disk_low.then_some(0), None),
            tenant_ceiling: of("quota.tenant_ceiling", is_isolated.then(|| data.ceiling_of(tenant)), used.bytes),
            cluster_ceiling: of(
                "quota.ceiling",
                Some(data.settings.cluster_ceiling()),
                Some(size - excess.over_ceiling),
            ),
        }
    }

    /// Rejects a request that adds this much data.
    pub(super) fn admit_bytes(&self, bytes: u64) -> Result<(), Rejection> {
        self.disk.admit(bytes)?;
        self.tenant_bytes.admit(bytes)?;
        self.cluster_bytes.admit(bytes)
    }

    /// Rejects a request whose size no quota has counted in advance, if its tenant or the cluster is at its ceiling.
    pub(super) fn admit_growth(&self) -> Result<(), Rejection> {
        self.tenant_ceiling.admit(1)?;
        self.cluster_ceiling.admit(1)
    }
}
