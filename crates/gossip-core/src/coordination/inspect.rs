//! Read-only copies of runs, for monitoring. A copy shares its shard records with the state, so it is cheap to make,
//! and another thread can iterate over it.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::answer::{RunStatus, RunSummary, ShardStatus};
use super::command::Cursor;
use super::ids::{Fence, RunId, ShardId, Stamp, TenantId, WorkerId};
use super::paged::PagedVec;
use super::range::Range;
use super::rises::OffsetRises;
use super::run::Run;
use super::shard::{Root, Shard};
use super::state::State;

/// A run, borrowed from the state.
#[derive(Clone, Copy, Debug)]
pub struct RunRef<'a> {
    /// The run's tenant.
    pub tenant: &'a TenantId,
    /// The run's name.
    pub name: &'a RunId,
    run: &'a Run,
    rises: &'a OffsetRises,
}

/// A copy of a run that later changes to the state do not affect.
#[derive(Debug)]
pub struct FrozenRun {
    /// The run's tenant.
    pub tenant: TenantId,
    /// The run's name, status and shard counts.
    pub summary: RunSummary,
    /// The members of a pool, and when each membership expires.
    pub members: BTreeMap<WorkerId, Stamp>,
    records: PagedVec<Shard>,
    rises: OffsetRises,
    /// Set for a pool and for locks.
    items: Option<PagedVec<Root>>,
}

/// A shard, borrowed from a [`FrozenRun`].
#[derive(Clone, Copy, Debug)]
pub struct ShardRef<'a> {
    /// The shard's name.
    pub name: &'a ShardId,
    /// The pool's item or the lock's name, if the shard stands for one.
    pub item: Option<&'a [u8]>,
    /// The shard's key range.
    pub range: &'a Range,
    /// The shard's status.
    pub status: ShardStatus,
    /// Whether an operator skipped the shard. Its status is then Done.
    pub skipped: bool,
    /// The holder, fence and deadline of the recorded lease, which may have expired. The fence includes its rise.
    pub lease: Option<(&'a WorkerId, Fence, Stamp)>,
    /// The last checkpoint.
    pub cursor: Option<&'a Cursor>,
    /// Why the shard is parked.
    pub reason: &'a str,
    /// When the last lease was granted. Not recorded at cluster level 0.
    pub granted: Option<Stamp>,
    /// When the cursor last moved. Not recorded at cluster level 0.
    pub moved: Option<Stamp>,
}

impl State {
    /// All runs in the order of their tenants and names, starting at `from`.
    pub fn runs_from<'a>(&'a self, from: Option<&'a (TenantId, RunId)>) -> impl Iterator<Item = RunRef<'a>> {
        let rises = &self.data.rises;
        let first_tenant = from.map_or(Bound::Unbounded, |(tenant, _)| Bound::Included(tenant));
        self.data.tenants.range((first_tenant, Bound::Unbounded)).flat_map(move |(tenant, data)| {
            let from = from.filter(|(first, _)| first == tenant);
            let first_run = from.map_or(Bound::Unbounded, |(_, run)| Bound::Included(run));
            data.runs.range((first_run, Bound::Unbounded)).map(move |(name, run)| RunRef { tenant, name, run, rises })
        })
    }

    /// Copies one run, if it exists.
    pub fn freeze_run(&self, tenant: &TenantId, name: &RunId) -> Option<FrozenRun> {
        Some(RunRef { tenant, name, run: self.run(tenant, name).ok()?, rises: &self.data.rises }.freeze())
    }
}

impl RunRef<'_> {
    /// The log index of the last change to the run or its shards.
    pub fn changed_at(&self) -> u64 {
        self.run.changed_at
    }

    /// The number of shards, including those that were split.
    pub fn shard_count(&self) -> usize {
        self.run.shards.count() as usize
    }

    /// Copies the run. This clones one pointer for each page of shard records.
    pub fn freeze(&self) -> FrozenRun {
        let members = self.run.pool.iter().flat_map(|pool| &pool.members);
        FrozenRun {
            tenant: self.tenant.clone(),
            summary: self.run.summary_now(self.name),
            members: members.map(|(worker, member)| (worker.clone(), member.deadline)).collect(),
            records: self.run.shards.records.clone(),
            rises: self.rises.clone(),
            items: self.run.pool.as_ref().map(|_| self.run.roots.clone()),
        }
    }
}

impl FrozenRun {
    /// The shards that have not been replaced by a split, in the order of their creation. Their ranges are disjoint.
    pub fn leaves(&self) -> impl Iterator<Item = ShardRef<'_>> {
        // Ending a run cancels its unfinished shards without rewriting their records.
        let is_aborted = matches!(self.summary.status, RunStatus::Failed | RunStatus::Cancelled);
        self.records.iter().filter(|shard| shard.status != ShardStatus::Split && !shard.is_vacant()).map(move |shard| {
            let status = if is_aborted && !shard.status.is_terminal() { ShardStatus::Cancelled } else { shard.status };
            let lease = shard.lease.as_ref().filter(|_| status == ShardStatus::Active);
            let fence = || Fence(shard.fence.0.saturating_add(self.rises.at(shard.timing.turn)));
            ShardRef {
                name: &shard.name,
                item: self.items.as_ref().map(|roots| &roots[shard.root as usize].metadata[..]),
                range: &shard.range,
                status,
                skipped: shard.skipped,
                lease: lease.map(|lease| (&lease.worker, fence(), lease.deadline)),
                cursor: shard.cursor.as_deref(),
                reason: &shard.reason,
                granted: (shard.timing.turn > 0).then_some(shard.timing.since),
                moved: shard.timing.moved,
            }
        })
    }
}
