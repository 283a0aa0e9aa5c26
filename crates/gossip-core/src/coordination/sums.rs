//! The sums and indexes over all runs. They follow each change of a run, so that no request visits every run.

use std::collections::BTreeSet;

use serde::Serialize;

use super::answer::ShardCounts;
use super::ids::{RunId, Stamp, TenantId};
use super::run::Run;
use super::size::Usage;
use super::state::State;

/// The counts of one run, or their sums over several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Sums {
    pub(super) runs: u64,
    pub(super) shards: u64,
    pub(super) by_status: ShardCounts,
    pub(super) live_leases: u64,
    pub(super) unowned_items: u64,
    pub(super) op_log_entries: u64,
}

impl Sums {
    /// Replaces one term of the sums.
    pub(super) fn replace(&mut self, before: &Sums, after: &Sums) {
        let replaced = |field: fn(&Sums) -> u64| field(self) - field(before) + field(after);
        *self = Sums {
            runs: replaced(|sums| sums.runs),
            shards: replaced(|sums| sums.shards),
            by_status: ShardCounts {
                active: replaced(|sums| sums.by_status.active),
                parked: replaced(|sums| sums.by_status.parked),
                done: replaced(|sums| sums.by_status.done),
                split: replaced(|sums| sums.by_status.split),
                cancelled: replaced(|sums| sums.by_status.cancelled),
                skipped: replaced(|sums| sums.by_status.skipped),
            },
            live_leases: replaced(|sums| sums.live_leases),
            unowned_items: replaced(|sums| sums.unowned_items),
            op_log_entries: replaced(|sums| sums.op_log_entries),
        };
    }
}

/// A run's contribution to the sums and indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Footprint {
    pub(super) sums: Sums,
    usage: Usage,
    oldest_spare: Option<u64>,
    expiry: Option<Stamp>,
    lease_end: Option<Stamp>,
    is_surveyed: bool,
}

impl Footprint {
    pub(super) fn of(run: &Run) -> Footprint {
        let by_status = run.shards.counts();
        let (live_leases, lease_end) = run.claims.counted();
        let sums = Sums {
            runs: 1,
            shards: run.shards.count(),
            by_status,
            live_leases,
            unowned_items: if run.is_pool() { by_status.active.saturating_sub(live_leases) } else { 0 },
            op_log_entries: run.log.len() as u64,
        };
        let has_shard_leases = run.pool.is_none() && live_leases > 0;

        Footprint {
            sums,
            usage: run.usage(),
            oldest_spare: run.shards.oldest_spare().map(|(index, _)| index),
            expiry: run.deletion.or_else(|| run.pool.as_ref()?.next_expiry()),
            lease_end,
            is_surveyed: has_shard_leases || (run.is_pool() && !run.status.is_terminal()),
        }
    }
}

/// Runs, by the time at which something next happens in each.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Schedule(BTreeSet<(Stamp, TenantId, RunId)>);

impl Schedule {
    pub(super) fn next(&self) -> Option<Stamp> {
        self.0.first().map(|(at, ..)| *at)
    }

    /// The first run whose time has come.
    pub(super) fn due(&self, now: Stamp) -> Option<(TenantId, RunId)> {
        self.0.first().filter(|(at, ..)| *at <= now).map(|(_, tenant, run)| (tenant.clone(), run.clone()))
    }

    fn update(&mut self, tenant: &TenantId, run: &RunId, before: Option<Stamp>, after: Option<Stamp>) {
        if before == after {
            return;
        }
        let entry = |at| (at, tenant.clone(), run.clone());
        if let Some(at) = before {
            self.0.remove(&entry(at));
        }
        self.0.extend(after.map(entry));
    }
}

impl State {
    /// The time at which a lease next ends or something is next deleted. An entry must be applied then, because only
    /// entries advance the clock.
    pub fn next_expiry(&self) -> Option<Stamp> {
        self.lease_ends.next().into_iter().chain(self.expiries.next()).min()
    }

    /// Changes a run, and updates the sums and indexes. `None` if the run does not exist.
    pub(super) fn change_run<T>(
        &mut self,
        tenant: &TenantId,
        name: &RunId,
        change: impl FnOnce(&mut Run) -> T,
    ) -> Option<T> {
        let run = self.data.tenants.get_mut(tenant)?.runs.get_mut(name)?;
        let before = Footprint::of(run);
        let result = change(run);
        run.claims.count_expired(self.data.clock);

        let after = Footprint::of(run);
        self.account(tenant, name, &before, &after);
        Some(result)
    }

    /// Takes the leases that have expired out of the sums.
    pub(super) fn count_expired_leases(&mut self) {
        while let Some((tenant, name)) = self.lease_ends.due(self.data.clock) {
            self.change_run(&tenant, &name, |_| ()).expect("the schedule lists only existing runs");
        }
    }

    /// Updates the sums and indexes after a run was created, changed or deleted.
    pub(super) fn account(&mut self, name: &TenantId, run: &RunId, before: &Footprint, after: &Footprint) {
        if before == after {
            return;
        }
        let excess = self.data.excess_of(name);
        if let Some(tenant) = self.data.tenants.get_mut(name) {
            tenant.shards = tenant.shards - before.sums.shards + after.sums.shards;
        }
        self.index_run(name, run, before, after);
        self.data.excess = self.data.excess.replacing(excess, self.data.excess_of(name));
    }

    /// Updates the sums and indexes that a snapshot does not contain, except for the excess.
    fn index_run(&mut self, name: &TenantId, run: &RunId, before: &Footprint, after: &Footprint) {
        self.data.usage.replace(before.usage, after.usage);
        self.data.sums.replace(&before.sums, &after.sums);
        if let Some(tenant) = self.data.tenants.get_mut(name) {
            let spare = tenant.usage.spare;
            tenant.usage.replace(before.usage, after.usage);
            tenant.sums.replace(&before.sums, &after.sums);
            self.spare.update_tenant(name, spare, tenant.usage.spare);
        }

        self.spare.update_run(name, run, before.oldest_spare, after.oldest_spare);
        self.expiries.update(name, run, before.expiry, after.expiry);
        self.lease_ends.update(name, run, before.lease_end, after.lease_end);
        if before.is_surveyed != after.is_surveyed {
            let key = (name.clone(), run.clone());
            if after.is_surveyed {
                self.surveyed.insert(key)
            } else {
                self.surveyed.remove(&key)
            };
        }
    }

    /// Rebuilds the sums and indexes that a snapshot does not contain.
    pub(super) fn reindex(&mut self) {
        let mut footprints = Vec::new();
        for (name, tenant) in &mut self.data.tenants {
            for (run_name, run) in &mut tenant.runs {
                run.reindex();
                run.claims.count_expired(self.data.clock);
                footprints.push((name.clone(), run_name.clone(), Footprint::of(run)));
            }
        }

        for (name, run, footprint) in footprints {
            self.index_run(&name, &run, &Footprint::default(), &footprint);
        }
        self.data.recount_excess();
    }
}
