//! Whether a node takes part in commits and keeps up.
//!
//! Only the leader can tell: a follower whose responses are lost gets no more entries, and sees a quiet cluster. So the leader
//! sets `reject` in its appends and heartbeats to an unhealthy follower.
//!
//! A congested link delivers messages that are seconds old, and those say that all is well. So each side also sends its own time in
//! `commit_term`, and echoes the other side's last time in `reject_hint`, both in milliseconds. A message is never older than the
//! time that it echoes, and its receiver can compare that with its own clock.
//!
//! Raft does not read these fields in these messages, so older builds ignore them. They never set them either.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft::eraftpb::{Message, MessageType};

use super::api::NodeId;
use super::group::Group;
use super::machine::StateMachine;
use super::rules;
use crate::time::Time;

/// A follower is unhealthy if no round trip has completed within this time, or it lacks an entry that has been committed for this long.
const MAX_DELAY: Duration = Duration::from_millis(1_500);

/// The usual lag of a follower under load, in entries.
const MAX_LAG: u64 = 1_000;

/// The progress of this node and its followers.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// Recent commit indexes, with the time at which each was first seen. Healthy nodes have the first one.
    commits: VecDeque<(Time, u64)>,
    /// The highest commit index that a leader has reported, even if those entries have not arrived yet.
    leader_commit: u64,
    /// The last time that each member has sent, on its own clock.
    peer_times: BTreeMap<NodeId, u64>,
    /// The last time on this node's clock at which each member is known to have followed this node, or to have found it healthy.
    confirmed: BTreeMap<NodeId, Time>,
    /// The number of ticks since a leader's last message.
    silent_ticks: usize,
}

impl<M: StateMachine> Group<M> {
    /// The number of voters that respond and keep up, including this node. Only the leader knows it.
    pub fn healthy_voters(&self) -> Option<usize> {
        self.leads().then(|| self.conf_state.voters.iter().filter(|id| self.is_healthy(**id)).count())
    }

    pub(super) fn is_ready(&self) -> bool {
        let leads = || {
            // Longer than a follower's limit, so that one node of a slow cluster stays ready.
            let (voters, limit) = (&self.conf_state.voters, 2 * self.max_delay());
            let following = voters.iter().filter(|id| **id == self.id || self.was_confirmed_within(**id, limit));
            let is_new = self.now < self.changes.leader_since + limit;
            self.clock.is_some() && (is_new || following.count() > voters.len() / 2)
        };
        let follows = || {
            let is_healthy = self.leader().is_some_and(|leader| self.was_confirmed_within(leader, self.max_delay()));
            is_healthy && self.applied > 0 && self.applied + MAX_LAG >= self.health.leader_commit
        };
        !self.failed && !self.removed && if self.leads() { leads() } else { follows() }
    }

    /// Whether a leader has committed entries that have not arrived here yet.
    pub(super) fn lacks_committed_entries(&self) -> bool {
        self.health.leader_commit > self.raft.raft.raft_log.last_index()
    }

    fn was_confirmed_within(&self, id: NodeId, limit: Duration) -> bool {
        self.health.confirmed.get(&id).is_some_and(|at| *at + limit > self.now)
    }

    /// Whether the leader has sent nothing for the longest election timeout.
    ///
    /// Raft forgets a silent leader only when it campaigns. A learner never does, nor does a voter that waits for its disk to
    /// install a snapshot or a membership change. Such a node would redirect clients to a dead leader indefinitely.
    pub(super) fn is_leader_silent(&self) -> bool {
        !self.leads() && self.health.silent_ticks >= 2 * self.config.election_ticks
    }

    pub(super) fn count_silent_tick(&mut self) {
        self.health.silent_ticks = self.health.silent_ticks.saturating_add(1);
    }

    /// Heartbeats are rare if the election timeout is long.
    fn max_delay(&self) -> Duration {
        MAX_DELAY.max(self.contact_timeout())
    }

    fn is_healthy(&self, id: NodeId) -> bool {
        let required = self.health.commits.front().map_or(0, |(_, commit)| *commit);
        let keeps_up = self.raft.raft.prs().get(id).is_some_and(|progress| progress.matched >= required);
        keeps_up && self.was_heard_within(id, self.max_delay())
    }

    /// Records the commit index. Followers do so too, because they may become the leader.
    pub(super) fn sample_commit(&mut self) {
        let (now, delay, commit) = (self.now, self.max_delay(), self.raft.raft.raft_log.committed);
        let commits = &mut self.health.commits;
        if commits.back().is_none_or(|(_, last)| *last < commit) {
            commits.push_back((now, commit));
        }
        while commits.get(1).is_some_and(|(since, _)| *since + delay <= now) {
            commits.pop_front();
        }
    }

    /// Adds the times, and tells a follower whether it is healthy. Called for each message that this node sends.
    pub(super) fn report_health(&self, message: &mut Message) {
        let echo = self.health.peer_times.get(&message.to).copied().unwrap_or_default();
        match message.get_msg_type() {
            MessageType::MsgAppend | MessageType::MsgHeartbeat => {
                (message.reject, message.reject_hint) = (!self.is_healthy(message.to), echo);
            }
            MessageType::MsgHeartbeatResponse => message.reject_hint = echo,
            // Raft uses the other fields here.
            MessageType::MsgAppendResponse => {}
            _ => return,
        }
        message.commit_term = self.now.as_millis();
    }

    /// Records what [`Self::report_health`] has added to a valid message.
    pub(super) fn record_health(&mut self, message: &Message) {
        let from = message.from;
        if !self.members.nodes.iter().any(|member| member.id == from) {
            return;
        }
        let Health { peer_times, confirmed, .. } = &mut self.health;
        match message.get_msg_type() {
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse => {
                // The time may decrease, because a clock starts again when its machine does.
                peer_times.insert(from, message.commit_term);
            }
            // This response has waited for the disk, so later ones may have overtaken it.
            MessageType::MsgAppendResponse => {
                let time = peer_times.entry(from).or_default();
                *time = message.commit_term.max(*time);
                return;
            }
            _ => return,
        }
        let echo = Time::from_millis(message.reject_hint);
        if message.commit_term == 0 || !rules::accepts_health_report(self.planted) {
            // An older build sends no times.
            confirmed.insert(from, self.now);
        } else if message.reject {
            confirmed.remove(&from);
        } else if Time::ZERO < echo && echo <= self.now {
            let time = confirmed.entry(from).or_default();
            *time = echo.max(*time);
        }
    }

    /// Records that a leader is alive, and its commit index.
    pub(super) fn observe_leader(&mut self, message: &Message) {
        if message.term < self.raft.raft.term {
            return;
        }
        let commit = match message.get_msg_type() {
            MessageType::MsgAppend => message.commit,
            // A heartbeat's commit index is capped at what this node has acknowledged.
            MessageType::MsgHeartbeat => 0,
            MessageType::MsgSnapshot => message.get_snapshot().get_metadata().index,
            _ => return,
        };
        self.health.leader_commit = self.health.leader_commit.max(commit);
        self.health.silent_ticks = 0;
    }
}
