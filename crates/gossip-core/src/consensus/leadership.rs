//! The leadership policy: a state machine that takes [`Observation`]s and returns [`Action`]s. It affects only timing
//! and the choice of the leader, never safety.
//!
//! It has one measurement, the time that a node needs to commit: a round trip to a majority, and a sync.
//!
//! * **The leader changes when another node would clearly commit faster.** A leader sees that when its followers commit
//!   without it, and hands over ([`commits`]). A follower sees it by pinging the others, and takes over ([`takeover`]).
//! * **An election or a hand-over gets the time that a commit needs** ([`timer`]).

mod commits;
mod peers;
mod syncs;
mod takeover;
#[cfg(test)]
mod tests;
mod timer;
mod types;

use std::time::Duration;

use commits::Commits;
use peers::Peers;
use syncs::Syncs;
use takeover::Takeover;
use timer::Timer;
pub use types::Cause;
pub(super) use types::{Action, Delay, Observation, Pong, Settings, View};

use super::ids::NodeId;
use crate::time::Time;

/// For how long a replaced leader counts as slow. Later it may have recovered, and another node may be slower.
const SLOW_PREDECESSOR_MEMORY: Duration = Duration::from_secs(10);

/// The policy of one node.
#[derive(Debug)]
pub(super) struct Leadership {
    settings: Settings,
    term: u64,
    leader: Option<NodeId>,
    /// When the term or the leader last changed.
    since: Time,
    cause: Cause,
    /// The node that last lost the leadership.
    predecessor: Option<NodeId>,
    /// The cause of the change that this node has started, and until when that change is expected.
    intent: Option<(Cause, Time)>,
    next_ping: Time,
    peers: Peers,
    syncs: Syncs,
    commits: Commits,
    takeover: Takeover,
    timer: Timer,
}

impl Leadership {
    pub(super) fn new(settings: Settings, term: u64, now: Time) -> Self {
        Leadership {
            settings,
            term,
            leader: None,
            since: now,
            cause: Cause::Start,
            predecessor: None,
            intent: None,
            next_ping: now,
            peers: Peers::default(),
            syncs: Syncs::default(),
            commits: Commits::default(),
            takeover: Takeover::default(),
            timer: Timer::new(settings),
        }
    }

    /// Takes one observation. `view` is Raft's state at that moment.
    pub(super) fn observe(&mut self, view: &View, observation: Observation) -> Option<Action> {
        if (view.term, view.leader) != (self.term, self.leader) {
            self.change_leader(view);
        }

        let now = view.now;
        match observation {
            Observation::Tick => return self.tick(view),
            Observation::Progress if view.leads() => {
                let is_slow = self.commits.update(view, &self.peers) && self.settings.replaces_slow_leader;
                return is_slow.then_some(Action::HandOver(Cause::SlowDisk));
            }
            Observation::Progress => {}
            Observation::WriteStarted(ticket) => self.syncs.start(ticket, now),
            Observation::WriteFinished(ticket) => self.syncs.finish(ticket, now),
            Observation::Heartbeat { from, echo, delay } => {
                // The leader echoes a time with its next heartbeat.
                self.record_echo(view, from, echo, self.settings.heartbeat_interval);
                let links = Delay { time: self.peers.round_trip(from, self.since), cause: Cause::SlowLinks };
                self.takeover.record_delay(delay.max(links), now);
                if echo.is_some_and(|echo| echo < self.since) {
                    self.takeover.record_unmeasured();
                }
            }
            Observation::HeartbeatResponse { from, echo } => self.record_echo(view, from, echo, Duration::ZERO),
            Observation::Acknowledged { from, index } => self.commits.acknowledge(view, from, index),
            Observation::Backlog { peer, bytes } => self.commits.record_backlog(peer, bytes),
            Observation::Disconnected(peer) => self.commits.disconnect(peer),
            Observation::Ping { from, sent } => return Some(Action::Pong { to: from, pong: self.pong(view, sent) }),
            Observation::Pong { from, pong } => {
                self.peers.record_pong(view, from, pong);
                let sync = self.syncs.longest(now);
                return self.takeover.decide(view, &self.peers, sync, &self.settings).map(Action::TakeOver);
            }
            Observation::Transfer(cause) => self.intent = Some((cause, now + self.transfer_timeout())),
            Observation::ForcedElection => self.takeover.record_election(view.leads() && self.intended(now).is_none()),
        }
        None
    }

    fn change_leader(&mut self, view: &View) {
        if let Some(lost) = self.leader {
            self.cause = self.cause_of_loss(view, lost);
            self.predecessor = Some(lost);
        }
        // A leader that is lost and found again in one term is no faster than before.
        if view.term != self.term {
            self.takeover.reset();
        }
        self.term = view.term;
        self.leader = view.leader;
        self.since = view.now;
        self.intent = None;
        self.commits.reset();
    }

    fn cause_of_loss(&self, view: &View, lost: NodeId) -> Cause {
        if view.term == self.term {
            return if lost == view.id { Cause::NoMajority } else { Cause::SilentLeader };
        }
        self.intended(view.now).or(self.takeover.cause()).unwrap_or(Cause::Election)
    }

    /// A time from before this leader was elected may have waited at the peer for any length of time.
    fn record_echo(&mut self, view: &View, from: NodeId, echo: Option<Time>, held: Duration) {
        self.peers.record_echo(view, from, echo.filter(|echo| *echo >= self.since), held);
    }

    fn tick(&mut self, view: &View) -> Option<Action> {
        self.peers.expire(view, self.settings.election_timeout);
        self.timer.update(view, &self.peers, &self.syncs);
        if self.timer.is_stopped() {
            let until = view.now + self.transfer_timeout();
            self.intent = self.intended(view.now).map(|cause| (cause, until));
        }

        if view.leads() {
            let of_entry = self.commits.delay(view, &self.peers);
            let of_sync =
                view.holds_entries.then(|| Delay { time: self.syncs.longest(view.now), cause: Cause::SlowDisk });
            self.takeover.record_delay(of_entry.max(of_sync.unwrap_or_default()), view.now);
            // The pongs show whether the successor is writing.
            return view.transferee.and_then(|_| self.ping(view));
        }
        let is_heard =
            |leader| self.peers.responds(leader) && view.silence(leader) <= self.settings.election_timeout / 2;
        let is_content = view.leader.is_some_and(is_heard) && self.takeover.slow_delay().is_none();
        if is_content { None } else { self.ping(view) }
    }

    fn ping(&mut self, view: &View) -> Option<Action> {
        if view.now < self.next_ping || !view.voters.contains(&view.id) {
            return None;
        }
        self.next_ping = view.now + self.settings.heartbeat_interval;
        Some(Action::Ping)
    }

    fn pong(&self, view: &View, sent: Time) -> Pong {
        let is_slow = self.takeover.slow_delay().is_some();
        Pong {
            sent,
            term: view.term,
            log_end: view.log_end,
            is_writing: self.syncs.is_writing(),
            sync: self.syncs.longest(view.now),
            wants_change: !view.leads() && (view.leader.is_none() || is_slow),
        }
    }

    /// Whether this follower would vote for `candidate` although it still hears from its leader.
    pub(super) fn prefers(&self, view: &View, candidate: NodeId) -> bool {
        let time = self.peers.commit_time(candidate, self.syncs.longest(view.now));
        !view.leads() && self.takeover.is_improved_by(time, &self.settings)
    }

    /// Whether this tick counts for Raft's election timer, which also times the quorum check and a transfer.
    pub(super) fn counts_tick(&mut self) -> bool {
        self.timer.counts_tick()
    }

    /// The election timeout that is now in effect.
    pub(super) fn election_timeout(&self) -> Duration {
        self.timer.timeout()
    }

    /// Whether an election or a hand-over is waiting for syncs. Its timeout has then not begun.
    pub(super) fn waits_for_disks(&self) -> bool {
        self.timer.is_stopped()
    }

    /// For how long this node's disk has had a sync pending, and finished none.
    pub(super) fn disk_stall(&self, now: Time) -> Duration {
        self.syncs.stall(now)
    }

    /// The time after which a transfer has failed.
    pub(super) fn transfer_timeout(&self) -> Duration {
        self.election_timeout() * 4
    }

    /// How long commits are delayed under the current leader.
    pub(super) fn delay(&self) -> Delay {
        self.takeover.delay()
    }

    /// The entry whose commit the leader is timing.
    pub(super) fn awaited_entry(&self) -> Option<u64> {
        self.commits.awaited_entry()
    }

    /// The latest time for the next [`Observation::Progress`].
    pub(super) fn deadline(&self) -> Time {
        self.commits.deadline()
    }

    /// The cause of the change of leader that this node is carrying out.
    pub(super) fn intended(&self, now: Time) -> Option<Cause> {
        self.intent.filter(|(_, until)| now < *until).map(|(cause, _)| cause)
    }

    /// The previous leader, if it was recently replaced because it was slow.
    pub(super) fn slow_predecessor(&self, now: Time) -> Option<NodeId> {
        let was_slow = matches!(self.cause, Cause::SlowDisk | Cause::SlowReplication | Cause::SlowLinks);
        let is_recent = now - self.since < SLOW_PREDECESSOR_MEMORY;
        self.predecessor.filter(|_| was_slow && is_recent)
    }

    /// Why this node last lost its leader, or its own leadership.
    pub(super) fn cause(&self) -> Cause {
        self.cause
    }
}
