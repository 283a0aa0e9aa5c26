//! The summary of one run: its progress, its workers and its problems.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::{Duration, Instant};

use gossip_common::job::Job;
use gossip_core::coordination::inspect::FrozenRun;
use gossip_core::coordination::{RunId, RunStatus, Stamp, TenantId};

use super::phase::{ItemSpan, Phase, Tally};
use super::rate::RateWindow;

#[derive(Debug)]
pub(super) struct RunReport {
    pub(super) tenant: TenantId,
    pub(super) name: RunId,
    pub(super) status: RunStatus,
    /// Why the run failed or was cancelled.
    pub(super) reason: String,
    /// The log index of the run's last change.
    pub(super) changed_at: u64,
    /// The limit on concurrent leases. 0 pauses the run.
    pub(super) limit: Option<u32>,
    /// The job description, if the run is a job. Progress is then counted in items.
    pub(super) job: Option<Job>,
    pub(super) is_pool: bool,
    /// Counts items for a job, and shards otherwise.
    pub(super) progress: Tally,
    pub(super) shards: Tally,
    /// The number of workers with a live lease.
    pub(super) workers: u64,
    /// Completed items or shards per second.
    pub(super) rate: Option<f64>,
}

/// Something that needs an operator's attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Problem {
    /// This many items or shards are parked.
    Parked(u64),
    /// This many shards are stuck.
    Stuck(u64),
    /// Work is waiting, but no lease is live.
    NoWorkers,
    /// This many items of a pool have no owner, although it has workers.
    Unowned(u64),
    Failed,
}

impl Problem {
    /// Lower is more urgent. Runs without workers come last, because many may be waiting for their turn.
    pub(super) fn rank(self) -> u8 {
        match self {
            Problem::Parked(_) | Problem::Stuck(_) => 0,
            Problem::Failed => 1,
            Problem::NoWorkers | Problem::Unowned(_) => 2,
        }
    }
}

impl RunReport {
    /// Iterates over the run's shards. `now` is the lease clock.
    pub(super) fn new(run: &FrozenRun, now: Stamp) -> Self {
        let mut shards = Tally::default();
        let mut workers = HashSet::new();
        for shard in run.leaves() {
            let phase = Phase::of(&shard, now);
            shards[phase] += 1;
            if let (Phase::Leased | Phase::Stuck, Some((worker, ..))) = (phase, shard.lease) {
                workers.insert(worker);
            }
        }
        let job = Job::decode(&run.summary.metadata).ok().flatten();
        let items = job.as_ref().and_then(|job| count_items(job, run, now));
        RunReport {
            tenant: run.tenant.clone(),
            name: run.summary.run.clone(),
            status: run.summary.status,
            reason: run.summary.reason.clone(),
            changed_at: run.summary.changed_at,
            limit: run.summary.limit,
            job: job.filter(|_| items.is_some()),
            is_pool: run.summary.pool,
            progress: items.unwrap_or(shards),
            shards,
            workers: workers.len() as u64,
            rate: None,
        }
    }

    /// Adds this report to the run's samples, and sets the rate from them.
    pub(super) fn observe_rate(&mut self, window: &mut RateWindow) {
        self.rate = window.observe(Instant::now(), self.progress[Phase::Done], self.shards[Phase::Leased] > 0);
    }

    /// Whether the run is a pool or holds a tenant's locks. Its progress is then the part of its shards that is held.
    pub(super) fn never_finishes(&self) -> bool {
        self.is_pool || self.name.is_locks()
    }

    pub(super) fn is_paused(&self) -> bool {
        self.status == RunStatus::Active && self.limit == Some(0)
    }

    /// The time until the unfinished work is done, not counting parked work.
    pub(super) fn time_left(&self) -> Option<Duration> {
        let left = self.progress[Phase::Waiting] + self.progress[Phase::Leased] + self.progress[Phase::Stuck];
        Duration::try_from_secs_f64(left as f64 / self.rate?).ok().filter(|_| left > 0 && !self.is_paused())
    }

    /// The most urgent problem comes first.
    pub(super) fn problems(&self) -> impl Iterator<Item = Problem> + use<> {
        let parked = self.progress[Phase::Parked];
        let stuck = self.shards[Phase::Stuck];
        let waiting = self.shards[Phase::Waiting];
        // A worker briefly holds no lease between two shards, so a run that still has a progress rate is not reported
        // as having no workers.
        let is_unattended = self.workers == 0 && self.rate.is_none() && waiting > 0 && !self.name.is_locks();
        [
            (parked > 0).then_some(Problem::Parked(parked)),
            (stuck > 0).then_some(Problem::Stuck(stuck)),
            (self.status == RunStatus::Active && is_unattended && !self.is_paused()).then_some(Problem::NoWorkers),
            (self.is_pool && self.workers > 0 && waiting > 0).then_some(Problem::Unowned(waiting)),
            (self.status == RunStatus::Failed).then_some(Problem::Failed),
        ]
        .into_iter()
        .flatten()
    }

    /// The key for a stable sort of runs that are ordered by name: unfinished runs first, those with problems on top,
    /// and then ended runs from newest to oldest.
    pub(super) fn display_order(&self) -> impl Ord + use<> {
        let ended_at = self.status.is_terminal().then_some(Reverse(self.changed_at));
        (ended_at, self.problems().next().is_none(), self.status != RunStatus::Active)
    }
}

/// Returns `None` if a shard's keys are not positions of the job.
fn count_items(job: &Job, run: &FrozenRun, now: Stamp) -> Option<Tally> {
    let mut items = Tally::default();
    for shard in run.leaves() {
        for (phase, positions) in ItemSpan::of(job, &shard)?.parts(Phase::of(&shard, now)) {
            items[phase] += positions.end - positions.start;
        }
    }
    // The shards of a large job are registered in several requests.
    let unregistered = job.items.checked_sub(items.total())?;
    items[unregistered_phase(run)] += unregistered;
    Some(items)
}

/// The phase of a job's items that no shard covers.
pub(super) fn unregistered_phase(run: &FrozenRun) -> Phase {
    if run.summary.status.is_terminal() { Phase::Cancelled } else { Phase::Waiting }
}
