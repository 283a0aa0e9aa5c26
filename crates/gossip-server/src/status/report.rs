//! The summary of one run: its progress, its workers and its problems.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::{Duration, Instant};

use gossip_common::job::{Job, Timeline};
use gossip_core::coordination::inspect::FrozenRun;
use gossip_core::coordination::{RunId, RunStatus, Stamp, TenantId};

use super::phase::{Phase, Tally, items_of, parts};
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
    /// A job's command and times.
    pub(super) timeline: Timeline,
    pub(super) is_pool: bool,
    /// Counts items for a job, and shards otherwise.
    pub(super) progress: Tally,
    pub(super) shards: Tally,
    /// The number of workers with a live lease.
    pub(super) workers: u64,
    /// Whether any shard has a lease, even an expired one.
    has_leases: bool,
    /// The items of a pool whose live lease belongs to a worker that is no longer a member.
    abandoned: u64,
    /// The items of a pool that are abandoned, or whose owner has reported a failure.
    pub(super) failing: u64,
    /// Completed items or shards per second.
    pub(super) rate: Option<f64>,
}

/// Something that needs an operator's attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Problem {
    /// This many items or shards are parked.
    Parked(u64),
    /// This many items of a job are in shards that another kind of worker has completed.
    NotRun(u64),
    /// This many items or shards are stuck.
    Stuck(u64),
    /// Work is waiting, but no lease is live.
    NoWorkers,
    /// This many items of a pool have no owner, although it has workers.
    Unowned(u64),
    /// This many items of a pool are leased to workers that have died or are stopping.
    Abandoned(u64),
    /// This many items of a pool do not run, because it is paused.
    Paused(u64),
    Failed,
}

impl Problem {
    /// Lower is more urgent. Runs without workers come last, because many may be waiting for their turn.
    pub(super) fn rank(self) -> u8 {
        match self {
            Problem::Parked(_) | Problem::NotRun(_) | Problem::Stuck(_) => 0,
            Problem::Failed => 1,
            Problem::NoWorkers | Problem::Unowned(_) | Problem::Abandoned(_) | Problem::Paused(_) => 2,
        }
    }
}

impl RunReport {
    /// Iterates over the run's shards. `now` is the lease clock.
    pub(super) fn new(run: &FrozenRun, now: Stamp) -> Self {
        let mut shards = Tally::default();
        let mut workers = HashSet::new();
        let mut has_leases = false;
        let mut abandoned = 0;
        let mut failing = 0;
        for shard in run.leaves() {
            let phase = Phase::of(&shard, now);
            shards[phase] += 1;
            has_leases |= shard.lease.is_some();
            if let (Phase::Leased | Phase::Stuck, Some((worker, ..))) = (phase, shard.lease) {
                workers.insert(worker);
                let is_member = run.members.get(worker).is_some_and(|deadline| now < *deadline);
                abandoned += u64::from(run.summary.pool && !is_member);
                failing += u64::from(run.summary.pool && (phase == Phase::Stuck || !is_member));
            }
        }

        let job = Job::decode(&run.summary.metadata).ok().flatten();
        let (progress, timeline) = job.as_ref().map_or((shards, Timeline::default()), |job| count_items(job, run, now));

        RunReport {
            tenant: run.tenant.clone(),
            name: run.summary.run.clone(),
            status: run.summary.status,
            reason: run.summary.reason.clone(),
            changed_at: run.summary.changed_at,
            limit: run.summary.limit,
            job,
            timeline,
            is_pool: run.summary.pool,
            progress,
            shards,
            workers: workers.len() as u64,
            has_leases,
            abandoned,
            failing,
            rate: None,
        }
    }

    /// Adds this report to the run's samples, and sets the rate from them.
    pub(super) fn observe_rate(&mut self, window: &mut RateWindow) {
        self.rate = window.observe(Instant::now(), self.progress[Phase::Done], self.shards[Phase::Leased] > 0);
    }

    /// Whether a later report may differ, although the run has not changed.
    pub(super) fn depends_on_time(&self) -> bool {
        self.has_leases || self.rate.is_some()
    }

    /// Whether the run is a pool or holds a tenant's locks. Its progress is then the part of its shards that is held.
    pub(super) fn never_finishes(&self) -> bool {
        self.is_pool || self.name.is_locks()
    }

    pub(super) fn is_paused(&self) -> bool {
        self.status == RunStatus::Active && self.limit == Some(0)
    }

    /// Whether the run can continue only when an operator retries or skips its parked work.
    pub(super) fn has_only_parked_left(&self) -> bool {
        let unfinished = self.shards[Phase::Waiting] + self.shards[Phase::Leased] + self.shards[Phase::Stuck];
        self.status == RunStatus::Active && unfinished == 0 && self.shards[Phase::Parked] > 0
    }

    /// The time until the unfinished work is done, not counting parked work.
    pub(super) fn time_left(&self) -> Option<Duration> {
        let left = self.progress[Phase::Waiting] + self.progress[Phase::Leased] + self.progress[Phase::Stuck];
        Duration::try_from_secs_f64(left as f64 / self.rate?).ok().filter(|_| left > 0 && !self.is_paused())
    }

    /// The most urgent problem comes first.
    pub(super) fn problems(&self) -> impl Iterator<Item = Problem> + use<> {
        let parked = self.progress[Phase::Parked];
        let not_run = self.progress[Phase::NotRun];
        let stuck = self.progress[Phase::Stuck];
        let waiting = self.shards[Phase::Waiting];
        // A worker briefly holds no lease between two shards, so a run that still has a progress rate is not reported
        // as having no workers.
        let is_unattended = self.workers == 0 && self.rate.is_none() && waiting > 0 && !self.name.is_locks();
        [
            (parked > 0).then_some(Problem::Parked(parked)),
            (not_run > 0).then_some(Problem::NotRun(not_run)),
            (stuck > 0).then_some(Problem::Stuck(stuck)),
            (self.status == RunStatus::Active && is_unattended && !self.is_paused()).then_some(Problem::NoWorkers),
            (self.is_pool && self.workers > 0 && waiting > 0 && !self.is_paused()).then_some(Problem::Unowned(waiting)),
            (self.abandoned > 0).then_some(Problem::Abandoned(self.abandoned)),
            (self.is_pool && waiting > 0 && self.is_paused()).then_some(Problem::Paused(waiting)),
            (self.status == RunStatus::Failed).then_some(Problem::Failed),
        ]
        .into_iter()
        .flatten()
    }

    /// The key for a stable sort of runs that are ordered by name: runs with workers first,
    /// then other unfinished runs, and then ended runs from newest to oldest.
    /// Unfinished runs with problems come before those without.
    pub(super) fn display_order(&self) -> impl Ord + use<> {
        let ended_at = self.status.is_terminal().then_some(Reverse(self.changed_at));
        // A worker briefly holds no lease between two shards.
        let is_idle = self.workers == 0 && (self.rate.is_none() || self.has_only_parked_left());
        (ended_at, is_idle, self.problems().next().is_none(), self.status != RunStatus::Active)
    }
}

fn count_items(job: &Job, run: &FrozenRun, now: Stamp) -> (Tally, Timeline) {
    let mut tally = Tally::default();
    let mut timeline = Timeline::default();
    for shard in run.leaves() {
        let items = items_of(job, &shard);
        timeline.add(items.state.usage.as_ref());
        for (phase, positions) in parts(&items, &shard, now) {
            tally[phase] += positions.end - positions.start;
        }
    }
    // The shards of a large job are registered in several requests.
    let unregistered = job.items.saturating_sub(tally.total());
    tally[unregistered_phase(run)] += unregistered;
    (tally, timeline)
}

/// The phase of a job's items that no shard covers.
pub(super) fn unregistered_phase(run: &FrozenRun) -> Phase {
    if run.summary.status.is_terminal() { Phase::Cancelled } else { Phase::Waiting }
}
