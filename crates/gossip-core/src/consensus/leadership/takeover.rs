//! A follower's side of the policy: it takes over if it would clearly commit faster than a slow
//! leader.
//!
//! Such a leader often cannot hand over. Its messages may arrive late, and it cannot tell whether a
//! silent node is down or only cut off from it. The follower keeps following until a majority
//! agrees, so a false alarm costs only pings.

use std::time::Duration;

use super::peers::Peers;
use super::types::{Cause, Delay, Pong, SLOW, Settings, View, doubled, tolerated};
use crate::consensus::ids::NodeId;
use crate::time::Time;

/// For how long the follower must be the better choice. Old messages also arrive after a pause, but all at once.
const PERSISTENT: Duration = Duration::from_millis(200);

/// A takeover has helped once the leader has been fast for this long.
const RECOVERED: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Takeover {
    delay: Delay,
    fast_since: Option<Time>,
    better_since: Option<Time>,
    /// Whether a forced election has begun against this leader.
    is_challenged: bool,
    /// The takeovers since a leader was last fast. Each one after the first doubles [`SLOW`], so they become rare if
    /// the load makes every leader slow.
    attempts: u32,
    /// Whether one of them replaced this node. Pings may not show its fault, so the others go first.
    was_deposed: bool,
}

impl Takeover {
    /// Forgets the measurements of the previous leader.
    pub(super) fn reset(&mut self) {
        *self = Takeover { attempts: self.attempts, was_deposed: self.was_deposed, ..Takeover::default() };
    }

    pub(super) fn record_delay(&mut self, delay: Delay, now: Time) {
        self.delay = delay;
        if self.slow_delay().is_none() {
            self.better_since = None;
        }
        if tolerated(delay.time) > SLOW {
            self.fast_since = None;
        } else if now - *self.fast_since.get_or_insert(now) >= RECOVERED {
            self.attempts = 0;
            self.was_deposed = false;
        }
    }

    /// Records that the last delay included no round trip, so it does not show that the leader is fast.
    pub(super) fn record_unmeasured(&mut self) {
        self.fast_since = None;
    }

    /// Records a forced election. It counts if it replaces this node unasked, or if this node was about to take over.
    pub(super) fn record_election(&mut self, is_deposed: bool) {
        self.is_challenged = true;
        self.was_deposed |= is_deposed;
        if self.better_since.take().is_some() || is_deposed {
            self.attempts = self.attempts.saturating_add(1);
        }
    }

    /// Why this leader is being replaced. A delay alone is no cause, because it may be this node's own pause.
    pub(super) fn cause(&self) -> Option<Cause> {
        self.slow_delay().filter(|_| self.is_challenged).map(|delay| delay.cause)
    }

    pub(super) fn delay(&self) -> Delay {
        self.delay
    }

    /// The leader's delay, if the leader is slow.
    pub(super) fn slow_delay(&self) -> Option<Delay> {
        Some(self.delay).filter(|delay| delay.time > doubled(SLOW, self.attempts.saturating_sub(1)))
    }

    /// Whether the leader is slow, and a node that commits in `time` would clearly be faster.
    pub(super) fn is_improved_by(&self, time: Duration, settings: &Settings) -> bool {
        let is_worse = |delay: Delay| delay.time > tolerated(time) || !settings.compares_with_peers;
        settings.replaces_slow_leader && self.slow_delay().is_some_and(is_worse)
    }

    /// Returns the cause if this node should take over now. `sync` is the time that its own syncs take.
    pub(super) fn decide(&mut self, view: &View, peers: &Peers, sync: Duration, settings: &Settings) -> Option<Cause> {
        let supports = |(id, pong): &(NodeId, Pong)| {
            pong.wants_change && pong.term <= view.term && self.is_improved_by(peers.commit_time(*id, sync), settings)
        };
        let supporters: Vec<(NodeId, Pong)> = peers.pongs().filter(supports).collect();
        let commit_times = supporters.iter().map(|(id, _)| peers.commit_time(*id, sync));
        let Some(commit_time) = view.majority_cost(commit_times).filter(|_| !view.leads()) else {
            self.better_since = None;
            return None;
        };
        // All followers come to this conclusion together. They act in the order of their ids, to avoid a split vote.
        let lower_ids = supporters.iter().filter(|(id, _)| *id < view.id).count();
        let rank = if self.was_deposed { view.voters.len() + lower_ids } else { lower_ids };
        let wait = commit_time.saturating_add(settings.heartbeat_interval).saturating_mul(rank as u32);
        let due = *self.better_since.get_or_insert(view.now) + PERSISTENT + wait;
        let votes = supporters.iter().filter(|(_, pong)| pong.log_end <= view.log_end).count();
        // A node without a leader starts an ordinary election.
        if view.leader.is_none() || view.now < due || votes < view.peers_needed() {
            return None;
        }
        Some(self.delay.cause)
    }
}
