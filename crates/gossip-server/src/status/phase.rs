//! Classifies a shard, and finds which items of a job it has processed.

use std::ops::{Index, IndexMut, Range};
use std::time::Duration;

use gossip_common::job::{Job, ShardItems};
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
    /// The items of a job whose shard another kind of worker has completed.
    NotRun,
}

impl Phase {
    /// All phases, in the order of a progress bar's segments.
    pub(super) const ALL: [Phase; 8] = [
        Phase::Done,
        Phase::Skipped,
        Phase::NotRun,
        Phase::Parked,
        Phase::Stuck,
        Phase::Leased,
        Phase::Waiting,
        Phase::Cancelled,
    ];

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

pub(super) fn items_of(job: &Job, shard: &ShardRef<'_>) -> ShardItems {
    let cursor = shard.cursor.map(|cursor| (&cursor.key[..], &cursor.token[..]));
    let is_completed = shard.status == ShardStatus::Done && !shard.skipped;
    ShardItems::new(job, &shard.range.start, &shard.range.end, cursor, is_completed)
}

/// Divides the items of a shard by their phase. Of a stuck shard, only the running items are stuck.
pub(super) fn parts(items: &ShardItems, shard: &ShardRef<'_>, now: Stamp) -> Vec<(Phase, Range<u64>)> {
    let phase = Phase::of(shard, now);
    let running = shard.lease.and_then(|(worker, ..)| items.running(worker.as_str())).map(|(positions, _)| positions);
    let next = items.unfinished.todo.first().map(|todo| todo.start..todo.start + 1);
    let stuck = running.or(next).filter(|_| phase == Phase::Stuck);
    let phase = match phase {
        Phase::Done => Phase::NotRun,
        Phase::Stuck => Phase::Leased,
        phase => phase,
    };
    let mut parts = Vec::new();
    let mut start = items.all.start;
    for range in items.unfinished.ranges() {
        let stuck_end =
            stuck.as_ref().filter(|stuck| stuck.start == range.start).map_or(range.start, |stuck| stuck.end);
        parts.extend([
            (Phase::Done, start..range.start),
            (Phase::Stuck, range.start..stuck_end),
            (phase, stuck_end..range.end),
        ]);
        start = range.end;
    }
    parts.push((Phase::Done, start..items.all.end));
    parts.retain(|(_, positions)| !positions.is_empty());
    parts
}
