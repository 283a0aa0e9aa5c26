//! The data for a run's own page. Its size is limited, however many shards the run has.

use std::cmp::Reverse;
use std::time::Duration;

use gossip_common::job::{CauseGroup, Causes, Job, ShardItems};
use gossip_core::coordination::inspect::{FrozenRun, ShardRef};
use gossip_core::coordination::{Fence, Key, Range, ShardId, Stamp, WorkerId};

use super::key_space::{self, Cell};
use super::phase::{Phase, idle_time, items_of};
use super::report::RunReport;

/// The row limit of each table.
pub(super) const MAX_ROWS: usize = 200;

#[derive(Debug)]
pub(super) struct RunDetail {
    pub(super) report: RunReport,
    /// The run's user-supplied metadata.
    pub(super) metadata: Vec<u8>,
    pub(super) cells: Vec<Cell>,
    /// The parked shards in key order, unless the run is a job.
    pub(super) parked: Table,
    /// A job's failed items, by cause.
    pub(super) causes: Vec<CauseGroup>,
    /// The stuck shards, longest idle first.
    pub(super) stuck: Table,
    /// Shards whose lease has expired, and that no worker has claimed since. In key order.
    pub(super) expired: Table,
    /// The leased shards, ordered by worker. Those of a job are ordered by idle time, longest first.
    pub(super) leased: Table,
}

/// The first rows of a list of shards.
#[derive(Debug)]
pub(super) struct Table {
    pub(super) rows: Vec<ShardRow>,
    /// The length of the whole list.
    pub(super) total: u64,
}

#[derive(Debug)]
pub(super) struct ShardRow {
    pub(super) name: ShardId,
    /// The pool's item or the lock's name.
    pub(super) item: Option<Vec<u8>>,
    pub(super) range: Range,
    pub(super) cursor: Option<Key>,
    /// The shard's items, if the run is a job.
    pub(super) items: Option<ShardItems>,
    pub(super) lease: Option<LeaseRow>,
    pub(super) reason: String,
}

#[derive(Debug)]
pub(super) struct LeaseRow {
    pub(super) worker: WorkerId,
    pub(super) fence: Fence,
    /// The time until the deadline, or since it if the lease has expired.
    pub(super) deadline: Duration,
    /// How long the lease has been held. `None` at cluster level 0, which does not record grant times.
    pub(super) held: Option<Duration>,
    pub(super) idle: Option<Duration>,
}

impl RunDetail {
    /// Iterates over the run's shards. `now` is the lease clock.
    pub(super) fn new(run: &FrozenRun, now: Stamp) -> Self {
        let report = RunReport::new(run, now);
        let job = report.job.as_ref();

        let mut parked = Smallest::default();
        let mut stuck = Smallest::default();
        let mut expired = Smallest::default();
        let mut leased = Smallest::default();
        let mut causes = Causes::default();
        for shard in run.leaves() {
            match (Phase::of(&shard, now), shard.lease) {
                (Phase::Parked, _) => match job.map(|job| items_of(job, &shard)) {
                    Some(items) => {
                        items.failures().iter().for_each(|(items, failure)| causes.add(items, *failure, shard.reason))
                    }
                    None => parked.push(shard.range, shard),
                },
                (Phase::Stuck, _) => stuck.push((Reverse(idle_time(&shard, now)), shard.range), shard),
                (Phase::Waiting, Some(_)) if !report.name.is_locks() => expired.push(shard.range, shard),
                (Phase::Leased, Some((worker, ..))) => {
                    leased.push((Reverse(job.and(idle_time(&shard, now))), worker, shard.range), shard)
                }
                _ => {}
            }
        }

        RunDetail {
            metadata: job.map_or_else(|| run.summary.metadata.clone(), |job| job.metadata.clone().into_bytes()),
            cells: match job {
                Some(job) => key_space::by_items(run, job, now),
                None if report.never_finishes() => Vec::new(),
                None => key_space::by_shards(run, report.shards.total(), now),
            },
            parked: parked.into_table(job, now),
            causes: causes.groups(),
            stuck: stuck.into_table(job, now),
            expired: expired.into_table(job, now),
            leased: leased.into_table(job, now),
            report,
        }
    }
}

/// Keeps the [`MAX_ROWS`] shards with the smallest keys, in constant memory.
struct Smallest<'a, K> {
    kept: Vec<(K, ShardRef<'a>)>,
    total: u64,
}

impl<K> Default for Smallest<'_, K> {
    fn default() -> Self {
        Smallest { kept: Vec::new(), total: 0 }
    }
}

impl<'a, K: Ord> Smallest<'a, K> {
    fn push(&mut self, key: K, shard: ShardRef<'a>) {
        self.total += 1;
        self.kept.push((key, shard));
        if self.kept.len() == 4 * MAX_ROWS {
            self.kept.select_nth_unstable_by(MAX_ROWS, |a, b| a.0.cmp(&b.0));
            self.kept.truncate(MAX_ROWS);
        }
    }

    fn into_table(mut self, job: Option<&Job>, now: Stamp) -> Table {
        self.kept.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let rows = self.kept.iter().take(MAX_ROWS).map(|(_, shard)| ShardRow::new(shard, job, now)).collect();
        Table { rows, total: self.total }
    }
}

impl ShardRow {
    fn new(shard: &ShardRef<'_>, job: Option<&Job>, now: Stamp) -> Self {
        let lease = shard.lease.map(|(worker, fence, deadline)| LeaseRow {
            worker: worker.clone(),
            fence,
            deadline: Duration::from_millis(deadline.0.abs_diff(now.0)),
            held: shard.granted.map(|granted| Duration::from_millis(now.min(deadline).since(granted))),
            idle: idle_time(shard, now),
        });
        ShardRow {
            name: shard.name.clone(),
            item: shard.item.map(Vec::from),
            range: shard.range.clone(),
            cursor: shard.cursor.map(|cursor| cursor.key.clone()),
            items: job.map(|job| items_of(job, shard)),
            lease,
            reason: shard.reason.into(),
        }
    }
}
