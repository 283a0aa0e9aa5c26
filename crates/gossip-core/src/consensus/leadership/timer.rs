//! Adapts the election timeout, by choosing which ticks count for Raft's timer.

use std::time::Duration;

use super::peers::Peers;
use super::syncs::Syncs;
use super::types::{ROUND_TRIPS, SLOW, Settings, View, doubled, tolerated};

/// The timeout does not grow beyond this.
const LONGEST: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Timer {
    settings: Settings,
    timeout: Duration,
    /// Whether an election or a hand-over waits for a sync. Starting another would only add more syncs.
    is_stopped: bool,
    /// Grows by the configured timeout on each tick. A tick counts when this reaches `timeout`.
    credit: Duration,
    committed: u64,
    /// The term in which the commit index last advanced.
    commit_term: u64,
}

/// Whether the target of a hand-over is storing its last entries or its vote. Writes are paused meanwhile, so the
/// leader does not wait for a disk that would make the target a slow leader.
fn is_successor_writing(view: &View, peers: &Peers, syncs: &Syncs) -> bool {
    let Some((_, pong)) = peers.pongs().find(|(id, _)| Some(*id) == view.transferee) else { return false };
    let commit_times = peers.pongs().map(|(id, _)| peers.commit_time(id, syncs.longest(view.now)));
    let commit_time = view.majority_cost(commit_times).unwrap_or_default();
    pong.is_writing && pong.sync <= tolerated(commit_time).max(SLOW)
}

impl Timer {
    pub(super) fn new(settings: Settings) -> Self {
        let timeout = settings.election_timeout;
        Timer { settings, timeout, is_stopped: false, credit: Duration::ZERO, committed: 0, commit_term: 0 }
    }

    pub(super) fn update(&mut self, view: &View, peers: &Peers, syncs: &Syncs) {
        if view.committed > self.committed {
            self.committed = view.committed;
            self.commit_term = view.term;
        }
        if !self.settings.adapts_timeout {
            return;
        }
        let needed = match view.majority_cost(peers.round_trips()) {
            Some(round_trip) => round_trip * ROUND_TRIPS,
            None => self.estimate(view, peers),
        };
        self.timeout = needed.min(LONGEST).max(self.settings.election_timeout);
        let majority_is_writing = view.majority_cost(peers.pongs().map(|(_, pong)| pong.is_writing)) == Some(true);
        let election_waits = view.leader.is_none() && (syncs.is_writing() || majority_is_writing);
        self.is_stopped = election_waits || is_successor_writing(view, peers, syncs);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// The timeout while no majority is measured. It doubles with each term that ended without a commit.
    fn estimate(&self, view: &View, peers: &Peers) -> Duration {
        let failed_terms = view.term.saturating_sub(self.commit_term + 1);
        let grown = doubled(self.settings.election_timeout, u32::try_from(failed_terms).unwrap_or(u32::MAX));
        grown.max(peers.round_trips().max().unwrap_or_default() * ROUND_TRIPS)
    }

    pub(super) fn counts_tick(&mut self) -> bool {
        if self.is_stopped {
            return false;
        }
        self.credit += self.settings.election_timeout;
        let counts = self.credit >= self.timeout;
        if counts {
            self.credit = (self.credit - self.timeout).min(self.timeout);
        }
        counts
    }

    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }
}
