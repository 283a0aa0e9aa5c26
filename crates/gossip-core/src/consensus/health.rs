//! The one definition of a healthy member. [`super::readiness`] holds the evidence.
//!
//! The leader judges each member by its contact, its lag and its disk. Removals, promotions and the choice of a
//! successor use that verdict. Heartbeats carry it to each follower, whose readiness follows from it.

use std::time::Duration;

use raft::eraftpb::{Message, MessageType};

use super::group::Group;
use super::ids::NodeId;
use super::machine::StateMachine;
use super::readiness::Report;
use super::{rules, wire};

/// A follower is unhealthy if no round trip has completed within this time,
/// or it lacks an entry that has been committed for this long.
const MAX_DELAY: Duration = Duration::from_millis(1_500);

/// The usual lag of a follower under load, in entries.
const MAX_LAG: u64 = 1_000;

/// A disk hangs if a write is pending, and none has finished for this long.
pub(super) const HUNG_DISK: Duration = Duration::from_secs(5);

/// Why a member is not healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unhealthy {
    /// It has failed, or was removed.
    Stopped,
    /// It is quarantined.
    Differs,
    /// Its writes do not finish. Only the node itself knows that, and its leader sees a lag.
    DiskHangs,
    /// The leader has not heard from it.
    Silent,
    /// It lacks entries that were committed a while ago.
    Behind,
    /// It knows no leader.
    NoLeader,
    /// It leads, but no majority is known to follow.
    NoMajority,
}

impl Unhealthy {
    /// The rest of a sentence that begins with the member's name.
    pub fn text(self) -> &'static str {
        match self {
            Unhealthy::Stopped => "is stopping",
            Unhealthy::Differs => "differs from the majority",
            Unhealthy::DiskHangs => "has a disk that hangs",
            Unhealthy::Silent => "does not respond",
            Unhealthy::Behind => "does not keep up with the log",
            Unhealthy::NoLeader => "has no leader",
            Unhealthy::NoMajority => "leads, but no majority follows",
        }
    }
}

fn require(condition: bool, otherwise: Unhealthy) -> Result<(), Unhealthy> {
    if condition { Ok(()) } else { Err(otherwise) }
}

impl<M: StateMachine> Group<M> {
    /// The number of voters that respond and keep up, including this node. Only the leader knows it.
    pub fn healthy_voters(&self) -> Option<usize> {
        self.leads().then(|| self.conf_state.voters.iter().filter(|id| self.health(**id).is_ok()).count())
    }

    /// The leader's verdict on a member.
    pub(super) fn health(&self, id: NodeId) -> Result<(), Unhealthy> {
        require(!self.quarantine.contains(id), Unhealthy::Differs)?;
        require(id != self.id || !self.disk_hangs(), Unhealthy::DiskHangs)?;
        require(self.was_heard_within(id, self.max_delay()), Unhealthy::Silent)?;
        require(self.has_stored(id, self.readiness.required_index()), Unhealthy::Behind)
    }

    /// Whether this node can serve, as far as consensus knows.
    ///
    /// # Errors
    /// The reason why it cannot.
    pub fn readiness(&self) -> Result<(), Unhealthy> {
        require(!self.failed && !self.removed, Unhealthy::Stopped)?;
        require(!self.is_quarantined(), Unhealthy::Differs)?;
        require(!self.disk_hangs(), Unhealthy::DiskHangs)?;
        if self.leads() {
            return require(self.is_followed(), Unhealthy::NoMajority);
        }
        require(self.leader().is_some(), Unhealthy::NoLeader)?;
        require(self.is_confirmed_by_leader() && self.has_applied_enough(), Unhealthy::Behind)
    }

    /// Whether this node's disk has a write pending, and has finished none for 5 s.
    pub fn disk_hangs(&self) -> bool {
        self.leadership.disk_stall(self.now) > HUNG_DISK
    }

    fn is_followed(&self) -> bool {
        // Longer than a follower's limit, so that one node of a slow cluster stays ready.
        let limit = 2 * self.max_delay();
        let voters = &self.conf_state.voters;
        let following = voters.iter().filter(|id| **id == self.id || self.was_confirmed_within(**id, limit));
        let is_new = self.now < self.changes.leader_since + limit;
        self.clock.is_some() && (is_new || following.count() > voters.len() / 2)
    }

    /// The leader knows only what this node has stored. After a change of the members, applying can take longer.
    fn has_applied_enough(&self) -> bool {
        let has_old_entries = self.applied >= self.readiness.required_index();
        // Only an entry of this term shows what earlier leaders have acknowledged.
        let has_earlier_terms = self.raft.log().term(self.applied).is_ok_and(|term| term == self.raft.term());
        has_old_entries && has_earlier_terms && self.applied + MAX_LAG >= self.readiness.leader_commit
    }

    /// Whether the leader knows that a member has this entry on its disk.
    pub(super) fn has_stored(&self, id: NodeId, index: u64) -> bool {
        self.raft.progress(id).is_some_and(|progress| progress.matched >= index)
    }

    /// Whether a member has sent a message just now. A healthy one may have been silent for longer.
    pub(super) fn is_responsive(&self, id: NodeId) -> bool {
        self.was_heard_within(id, self.contact_timeout())
    }

    fn was_heard_within(&self, id: NodeId, time: Duration) -> bool {
        id == self.id || self.contacts.get(id).message.is_some_and(|at| at + time > self.now)
    }

    fn contact_timeout(&self) -> Duration {
        self.config.election_timeout() * 2
    }

    fn is_confirmed_by_leader(&self) -> bool {
        self.leader().is_some_and(|leader| self.was_confirmed_within(leader, self.max_delay()))
    }

    fn was_confirmed_within(&self, id: NodeId, limit: Duration) -> bool {
        self.contacts.get(id).confirmed.is_some_and(|at| at + limit > self.now)
    }

    /// Whether the leader has sent nothing for the longest election timeout.
    ///
    /// Raft forgets a silent leader only when it campaigns.
    /// A learner never does, nor does a voter that waits for its disk to install a snapshot or a membership change.
    /// Such a node would redirect clients to a dead leader indefinitely.
    pub(super) fn is_leader_silent(&self) -> bool {
        !self.leads() && self.readiness.silent_ticks >= 2 * self.config.election_ticks
    }

    /// A long election timeout suits a network with long delays.
    pub(super) fn max_delay(&self) -> Duration {
        MAX_DELAY.max(self.contact_timeout())
    }

    pub(super) fn sample_commit(&mut self) {
        if self.leads() || self.is_confirmed_by_leader() {
            self.readiness.kept_up_at = Some(self.now);
        }
        let commit = self.raft.log().committed.max(self.readiness.leader_commit);
        self.readiness.record_commit(commit, self.max_delay(), self.now);
    }

    /// Adds the times, and tells a follower whether it is healthy. Called for each message that this node sends.
    pub(super) fn report_health(&self, message: &mut Message) {
        let is_behind = match message.get_msg_type() {
            MessageType::MsgAppend | MessageType::MsgHeartbeat => self.health(message.to).is_err(),
            MessageType::MsgHeartbeatResponse => false,
            // Raft uses the other fields here.
            MessageType::MsgAppendResponse => return wire::set_time(message, self.now),
            _ => return,
        };
        let echo = self.contacts.get(message.to).peer_time;
        wire::set_report(message, Report { sent: Some(self.now), echo, is_behind });
    }

    /// Records the arrival of a valid message, and what [`Self::report_health`] has added to it.
    pub(super) fn record_contact(&mut self, message: &Message) {
        if !self.members.nodes.iter().any(|member| member.id == message.from) {
            return;
        }
        let report = if rules::accepts_health_report(self.planted) {
            wire::report(message)
        } else {
            Report { sent: None, echo: Some(self.now), is_behind: false }
        };
        let contact = self.contacts.get_mut(message.from);
        contact.message = Some(self.now);
        let is_newest = contact.peer_time <= report.sent;
        match message.get_msg_type() {
            MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse => contact.record_report(report, self.now),
            // These have waited behind entries or for the disk, so a heartbeat may have overtaken them.
            MessageType::MsgAppend if is_newest => contact.record_report(report, self.now),
            MessageType::MsgAppendResponse if is_newest => contact.peer_time = report.sent,
            MessageType::MsgRequestPreVote => contact.pre_vote = wire::pre_vote_time(message),
            _ => {}
        }
    }

    /// Records that a leader is alive, and its commit index.
    pub(super) fn observe_leader(&mut self, message: &Message) {
        if message.term < self.raft.term() {
            return;
        }
        let commit = match message.get_msg_type() {
            MessageType::MsgAppend => message.commit,
            // A heartbeat's commit index is capped at what this node has acknowledged.
            MessageType::MsgHeartbeat => 0,
            MessageType::MsgSnapshot => message.get_snapshot().get_metadata().index,
            _ => return,
        };
        self.readiness.leader_commit = self.readiness.leader_commit.max(commit);
        self.readiness.silent_ticks = 0;
        self.readiness.leader_heard_at = self.now;
    }
}
