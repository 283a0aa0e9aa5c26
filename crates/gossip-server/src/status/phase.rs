//! Classifies a shard, and finds which items of a job it has processed.

use std::ops::{Index, IndexMut, Range};
use std::time::Duration;

use gossip_common::job::Job;
use gossip_core::coordination::inspect::ShardRef;
use gossip_core::coordination::{ShardStatus, Stamp};

/// A leased shard counts as stuck when its cursor has not moved for this long.
pub(super) const STUCK_AFTER: Duration = Duration::from_secs(5 * 60);

/// The status of a shard or an item, as the page shows it. Later variants are more urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Done,
    Skipped,
    Cancelled,
    /// Unfinished, and without a live lease.
    Waiting,
    Leased,
    Stuck,
    Parked,
}

impl Phase {
    /// All phases, in the order of a progress bar's segments.
    pub(super) const ALL: [Phase; 7] =
        [Phase::Done, Phase::Skipped, Phase::Parked, Phase::Stuck, Phase::Leased, Phase::Waiting, Phase::Cancelled];

    pub(super) fn of(shard: &ShardRef<'_>, now: Stamp) -> Phase {
        match shard.status {
            ShardStatus::Done if shard.skipped => Phase::Skipped,
            ShardStatus::Done | ShardStatus::Split => Phase::Done,
            ShardStatus::Cancelled => Phase::Cancelled,
            ShardStatus::Parked => Phase::Parked,
            ShardStatus::Active if shard.lease.is_none_or(|(.., deadline)| deadline <= now) => Phase::Waiting,
            ShardStatus::Active if idle_time(shard, now).is_some_and(|idle| idle >= STUCK_AFTER) => Phase::Stuck,
            // The owner of a pool's item has reported that the work fails.
            ShardStatus::Active if !shard.reason.is_empty() => Phase::Stuck,
            ShardStatus::Active => Phase::Leased,
        }
    }
}

/// The time since a shard was granted or its cursor moved, whichever was later. `None` at cluster level 0, and
/// for locks and the items of pools, which need not make progress.
pub(super) fn idle_time(shard: &ShardRef<'_>, now: Stamp) -> Option<Duration> {
    let last_progress = shard.granted.filter(|_| shard.item.is_none())?.max(shard.moved.unwrap_or_default());
    Some(Duration::from_millis(now.since(last_progress)))
}

/// A count of shards or items for each phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally([u64; Phase::ALL.len()]);

impl Tally {
    pub(super) fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    /// The phases that occur, with their counts.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Phase, u64)> {
        Phase::ALL.into_iter().map(|phase| (phase, self[phase])).filter(|(_, count)| *count > 0)
    }
}

impl Index<Phase> for Tally {
    type Output = u64;

    fn index(&self, phase: Phase) -> &u64 {
        &self.0[phase as usize]
    }
}

impl IndexMut<Phase> for Tally {
    fn index_mut(&mut self, phase: Phase) -> &mut u64 {
        &mut self.0[phase as usize]
    }
}

/// The positions of a job's items in one shard.
#[derive(Clone, Debug)]
pub(super) struct ItemSpan {
    pub(super) processed: Range<u64>,
    /// The unprocessed items. They have the shard's phase.
    pub(super) remaining: Range<u64>,
}

impl ItemSpan {
    /// Returns `None` if a key is not a position of the job, as after a manual split or checkpoint.
    pub(super) fn of(job: &Job, shard: &ShardRef<'_>) -> Option<ItemSpan> {
        let all = job.remaining(&shard.range.start, &shard.range.end, None)?;
        let next = shard.cursor.map_or(Some(all.start), |cursor| job.position(&cursor.key))?;
        (all.start..=all.end)
            .contains(&next)
            .then_some(ItemSpan { processed: all.start..next, remaining: next..all.end })
    }

    /// The processed and the remaining range, each with its phase.
    pub(super) fn parts(&self, phase: Phase) -> [(Phase, Range<u64>); 2] {
        [(Phase::Done, self.processed.clone()), (phase, self.remaining.clone())]
    }
}
