//! The figures for monitoring that no sum can provide. They are collected in short steps, so that requests are served
//! in between. A survey therefore describes no single moment.

use std::ops::Bound;

use super::ids::{RunId, Stamp, TenantId};
use super::inspect::FrozenRun;
use super::shard::Slot;
use super::state::State;

/// One step visits about this many tenants or leases.
const STEP: usize = 1_000;
/// Copying a pool counts as this many visits.
const POOL_COST: usize = 100;

/// The figures so far, and where to continue.
#[derive(Debug, Default)]
pub struct Survey {
    /// The largest part of its byte quota that any tenant uses.
    pub fullest_by_bytes: f64,
    /// The same for the shard quota.
    pub fullest_by_shards: f64,
    /// The same for the run quota.
    pub fullest_by_runs: f64,
    /// The longest time, in milliseconds, that a leased shard has gone without a checkpoint since its grant.
    /// `None` without a live lease, and at cluster level 0, which does not record the times.
    /// Locks and the items of pools need not make progress, and do not count.
    pub longest_stall: Option<u64>,
    /// Copies of the pools that have not ended.
    pub pools: Vec<FrozenRun>,
    position: Position,
}

#[derive(Debug)]
enum Position {
    Tenants(Bound<TenantId>),
    /// The first run, and the first of its leases.
    Runs(Bound<(TenantId, RunId)>, (Stamp, Slot)),
    End,
}

impl Default for Position {
    fn default() -> Self {
        Position::Tenants(Bound::Unbounded)
    }
}

impl Survey {
    /// Takes all steps at once.
    pub fn of(state: &State) -> Survey {
        let mut survey = Survey::default();
        while !survey.is_complete() {
            survey = survey.step(state);
        }
        survey
    }

    /// Whether all steps were taken.
    pub fn is_complete(&self) -> bool {
        matches!(self.position, Position::End)
    }

    /// Takes the next step. The state may have changed since the previous one.
    #[must_use]
    pub fn step(mut self, state: &State) -> Survey {
        self.position = match std::mem::take(&mut self.position) {
            Position::Tenants(first) => self.visit_tenants(state, first),
            Position::Runs(first, first_lease) => self.visit_runs(state, first, first_lease),
            Position::End => Position::End,
        };
        self
    }

    fn visit_tenants(&mut self, state: &State, first: Bound<TenantId>) -> Position {
        let part = |used: u64, quota: Option<u64>| quota.map_or(0.0, |quota| used as f64 / quota.max(1) as f64);

        for (visited, (name, tenant)) in state.data.tenants.range((first, Bound::Unbounded)).enumerate() {
            if visited == STEP {
                return Position::Tenants(Bound::Included(name.clone()));
            }
            let quota = state.data.settings.of(Some(name), &state.data.quotas);
            self.fullest_by_bytes = self.fullest_by_bytes.max(part(tenant.usage.size(state.level), quota.bytes));
            self.fullest_by_shards = self.fullest_by_shards.max(part(tenant.shards, quota.shards));
            self.fullest_by_runs = self.fullest_by_runs.max(part(tenant.sums.runs, quota.runs));
        }
        Position::Runs(Bound::Unbounded, Default::default())
    }

    fn visit_runs(&mut self, state: &State, first: Bound<(TenantId, RunId)>, first_lease: (Stamp, Slot)) -> Position {
        let now = state.data.clock;
        let first_live = (now.after(1), 0);
        let mut visited = 0;

        for key @ (tenant, name) in state.surveyed.range((first.as_ref(), Bound::Unbounded)) {
            let run = state.run(tenant, name).expect("the index lists only existing runs");
            if run.is_pool() {
                self.pools.extend(state.freeze_run(tenant, name));
                visited += POOL_COST;
                if visited >= STEP {
                    return Position::Runs(Bound::Excluded(key.clone()), Default::default());
                }
                continue;
            }

            let is_resumed = first.as_ref() == Bound::Included(key);
            let from = if is_resumed { first_lease.max(first_live) } else { first_live };
            for lease @ (_, slot) in run.claims.leases_from(from) {
                if visited >= STEP {
                    return Position::Runs(Bound::Included(key.clone()), lease);
                }
                visited += 1;

                let timing = run.shard(slot).timing;
                let progressed = timing.moved.unwrap_or_default().max(timing.since);
                self.longest_stall = self.longest_stall.max((timing.turn > 0).then(|| now.since(progressed)));
            }
        }
        Position::End
    }
}
