//! Decides whether a failure was caused by the item or by this machine.
//!
//! A worker parks an item only with evidence that its machine is healthy: a command that started here after the item
//! first failed has succeeded. Commands that were already running prove nothing, because the machine may have broken
//! since.
//!
//! Without that evidence the item is *deferred*. It is split off and released, so that another worker can try it.
//! Too many deferred items in a row stop this worker.
//! If no other worker is active to retry the item, it is parked.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use gossip_common::job::ItemFailure;

/// The number of consecutive deferred items after which a worker exits, before and after its first success. Bad items
/// often come in groups, so a machine that has had a success gets a higher limit.
const LIMIT_BEFORE_SUCCESS: u32 = 8;
const LIMIT_AFTER_SUCCESS: u32 = 100;

/// How long a deferred item is left unleased, so that another worker can claim it.
const OFFER_TIME: Duration = Duration::from_secs(2);

/// A claim that takes this long has waited in a queue, or for the end of an outage.
const LONG_CLAIM: Duration = Duration::from_secs(1);

/// How often long claims restart one offer. There is a limit, because every claim is long on a very slow cluster.
const MAX_RESTARTS: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Health {
    successes: Cell<u64>,
    /// The number of commands started so far. They are numbered from 1.
    started: Cell<u64>,
    /// The highest sequence number of a successful command.
    latest_success: Cell<u64>,
    /// Items that were deferred since the last success.
    streak: Cell<u32>,
    /// The shards of deferred items, oldest first, each with the value of `started` when it was deferred.
    deferred: RefCell<VecDeque<(String, u64)>>,
    offered: RefCell<BTreeMap<String, Offer>>,
}

/// A period in which a deferred shard is left to other workers.
#[derive(Debug)]
struct Offer {
    since: Instant,
    /// The number of completed shards in the run when the period began, if known.
    done_shards: Option<u64>,
    /// How often a long claim has restarted the period.
    restarts: u32,
}

impl Health {
    pub(super) fn successes(&self) -> u64 {
        self.successes.get()
    }

    pub(super) fn streak(&self) -> u32 {
        self.streak.get()
    }

    pub(super) fn started(&self) -> u64 {
        self.started.get()
    }

    /// Records that a command started, and returns its sequence number.
    pub(super) fn record_start(&self) -> u64 {
        self.started.set(self.started() + 1);
        self.started()
    }

    /// Whether any command has succeeded that started after the first `started` commands.
    pub(super) fn has_success_after(&self, started: u64) -> bool {
        self.latest_success.get() > started
    }

    pub(super) fn record_success(&self, command: u64) {
        self.latest_success.set(self.latest_success.get().max(command));
        self.successes.set(self.successes.get() + 1);
        self.streak.set(0);
    }

    pub(super) fn record_deferral(&self, shard: &str, done_shards: Option<u64>) {
        self.streak.set(self.streak.get().saturating_add(1));
        self.deferred.borrow_mut().push_back((shard.into(), self.started()));
        self.restart_offer(shard, done_shards);
    }

    /// Whether to defer an item before its last attempt, so that another worker's attempt stays within `--tries`.
    /// During a longer streak of failures, items get all their attempts here, because they may all need them.
    pub(super) fn saves_last_try(&self, parallel_commands: u16) -> bool {
        self.successes() > 0 && self.streak() < u32::from(parallel_commands)
    }

    /// `limit` is `--max-failures`.
    pub(super) fn is_failing(&self, limit: Option<u32>) -> bool {
        let limit = limit.unwrap_or(if self.successes() == 0 { LIMIT_BEFORE_SUCCESS } else { LIMIT_AFTER_SUCCESS });
        limit > 0 && self.streak() >= limit
    }

    /// Pops a deferred shard whose item can be retried here, because another command has succeeded since it failed.
    pub(super) fn take_ready(&self) -> Option<String> {
        let mut deferred = self.deferred.borrow_mut();
        deferred.front().filter(|(_, started)| self.has_success_after(*started))?;
        let (shard, _) = deferred.pop_front()?;
        self.offered.borrow_mut().remove(&shard);
        Some(shard)
    }

    pub(super) fn restart_offer(&self, shard: &str, done_shards: Option<u64>) {
        self.offered.borrow_mut().insert(shard.into(), Offer { since: Instant::now(), done_shards, restarts: 0 });
    }

    /// Restarts the offers during which a claim has waited, because no other worker could claim their shards either.
    /// The job may have been paused, or a shard may have been granted to a worker that was cut off.
    pub(super) fn record_claim(&self, duration: Duration) {
        if duration < LONG_CLAIM {
            return;
        }
        for offer in self.offered.borrow_mut().values_mut() {
            if offer.since.elapsed() >= LONG_CLAIM && offer.restarts < MAX_RESTARTS {
                offer.since = Instant::now();
                offer.restarts += 1;
            }
        }
    }

    /// Whether any shard may have been completed while this deferred shard was left to other workers.
    pub(super) fn has_progress_during_offer(&self, shard: &str, done_shards: Option<u64>) -> bool {
        done_shards.is_none() || self.offered.borrow().get(shard).is_some_and(|offer| offer.done_shards != done_shards)
    }

    /// How much longer this deferred shard is left to other workers.
    pub(super) fn offer_left(&self, shard: &str) -> Duration {
        self.offered
            .borrow()
            .get(shard)
            .map_or(Duration::ZERO, |offer| OFFER_TIME.saturating_sub(offer.since.elapsed()))
    }
}

/// Whether a failure matches the one that parked the item.
/// Digits are ignored, because messages contain times and process ids.
pub(super) fn is_same_failure(earlier: &ItemFailure, now: &ItemFailure) -> bool {
    let message =
        |failure: &ItemFailure| failure.stderr.last().map(|line| line.replace(|c: char| c.is_ascii_digit(), ""));
    earlier.cause == now.cause && message(earlier) == message(now)
}
