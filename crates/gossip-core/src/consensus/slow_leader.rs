//! Moves leadership off a node whose disk is persistently slower than those of a majority.
//!
//! The followers alone can commit an entry, but raft applies it only once it is durable here too. So a slow leader delays every
//! response. The leader times one entry after another, on its own disk and on the followers'. Only a comparison can show that a
//! transfer would help.

use std::time::Duration;

use super::group::Group;
use super::machine::StateMachine;
use crate::time::Time;

/// An entry is slow if it takes this many times as long here as on a majority. Equal disks differ by up to a factor of two,
/// because an entry may have to wait for the previous sync.
const SLOWDOWN: u32 = 3;

/// A smaller delay may be due to scheduling.
const MIN_DELAY: Duration = Duration::from_millis(25);

/// A transfer needs this many slow entries, and at least this many for each fast one among them.
const MIN_SLOW: u32 = 3;

/// A transfer needs slow entries whose delays add up to this.
const MAX_LOST: Duration = Duration::from_secs(2);

/// Each transfer doubles [`MAX_LOST`], up to this many times. If the leader's work is what makes a node slow, transfers
/// therefore become rare.
const MAX_DOUBLINGS: u32 = 10;

/// This many fast entries in a row show that the node can lead, and reset the doubling.
const RECOVERED: u32 = 20;

/// The leader's measurements.
#[derive(Debug, Default)]
pub(super) struct SlowLeader {
    timed: Option<Timed>,
    streak: Streak,
    fast_in_a_row: u32,
    doublings: u32,
}

/// The entry that is being timed.
#[derive(Clone, Copy, Debug)]
struct Timed {
    index: u64,
    since: Time,
    /// When the followers committed it without this node.
    committed: Option<Time>,
}

/// A sequence of entries of which most were slow.
#[derive(Clone, Copy, Debug, Default)]
struct Streak {
    slow: u32,
    fast: u32,
    lost: Duration,
}

impl Timed {
    /// When the followers committed the entry, and the least delay after that which counts as slow.
    fn threshold(self) -> Option<(Time, Duration)> {
        self.committed.map(|committed| (committed, MIN_DELAY.max((committed - self.since) * (SLOWDOWN - 1))))
    }

    /// How long this node's disk has delayed the entry by `now`, if that counts as slow.
    fn delay(self, now: Time) -> Option<Duration> {
        let (committed, least) = self.threshold()?;
        Some(now - committed).filter(|delay| *delay >= least)
    }
}

impl SlowLeader {
    fn record(&mut self, delay: Option<Duration>) {
        let streak = &mut self.streak;
        if let Some(delay) = delay {
            streak.slow += 1;
            streak.lost += delay;
            self.fast_in_a_row = 0;
            return;
        }
        streak.fast += 1;
        if streak.fast * MIN_SLOW > streak.slow {
            *streak = Streak::default();
        }
        self.fast_in_a_row = self.fast_in_a_row.saturating_add(1);
        if self.fast_in_a_row >= RECOVERED {
            self.doublings = 0;
        }
    }

    /// When to transfer leadership, unless the entry that is being timed becomes durable first.
    pub(super) fn deadline(&self) -> Time {
        let threshold = self.timed.and_then(Timed::threshold).filter(|_| self.streak.slow + 1 >= MIN_SLOW);
        let allowed = (MAX_LOST * (1 << self.doublings)).saturating_sub(self.streak.lost);
        threshold.map_or(Time::MAX, |(committed, least)| committed + least.max(allowed))
    }
}

impl<M: StateMachine> Group<M> {
    /// Runs after each batch of inputs, because ticks are too coarse to time a write.
    pub(super) fn check_speed(&mut self) {
        let (now, leads) = (self.now, self.leads());
        let log = &self.raft.raft.raft_log;
        let state = &mut self.slow_leader;
        if !leads {
            *state = SlowLeader { doublings: state.doublings, ..SlowLeader::default() };
            return;
        }
        if let Some(timed) = state.timed.take_if(|timed| timed.index <= log.persisted) {
            state.record(timed.delay(now));
        }
        if log.last_index() <= log.persisted {
            return;
        }
        let timed = state.timed.get_or_insert(Timed { index: log.last_index(), since: now, committed: None });
        if log.committed >= timed.index {
            timed.committed.get_or_insert(now);
        }
        // While a slow entry is pending, the most up-to-date follower is one of the fast ones.
        if now >= state.deadline() {
            *state = SlowLeader { doublings: MAX_DOUBLINGS.min(state.doublings + 1), ..SlowLeader::default() };
            self.hand_over();
        }
    }
}
