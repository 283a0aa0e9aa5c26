//! Whether a node takes part in commits and keeps up.
//!
//! Only the leader can tell: a follower whose responses are lost gets no more entries, and sees a quiet cluster. So the leader
//! sets `reject` in its appends and heartbeats to an unhealthy follower. Raft does not read that field in these messages, so older
//! builds ignore it. They never set it either.

use std::collections::VecDeque;
use std::time::Duration;

use raft::eraftpb::{Message, MessageType};

use super::api::NodeId;
use super::group::Group;
use super::machine::StateMachine;
use super::rules;
use crate::time::Time;

/// A node is unhealthy if it has been silent for this long, or lacks an entry that has been committed for this long.
const MAX_DELAY: Duration = Duration::from_millis(1_500);

/// After a long time without a leader, a follower stays unhealthy for this long. The first messages may be old ones that TCP
/// retransmits after a partition, and those say that the follower keeps up.
const RECOVERY_DELAY: Duration = Duration::from_millis(500);

/// The usual lag of a follower under load, in entries.
const MAX_LAG: u64 = 1_000;

/// The progress of this node and its followers.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// Recent commit indexes, with the time at which each was first seen. Healthy nodes have the first one.
    commits: VecDeque<(Time, u64)>,
    /// The highest commit index that a leader has reported, even if those entries have not arrived yet.
    leader_commit: u64,
    /// The leader's last message said that this node is unhealthy.
    is_unhealthy: bool,
    /// When this node last led, or received a leader's message.
    last_with_leader: Option<Time>,
    /// The number of ticks since a leader's last message.
    silent_ticks: usize,
    /// The end of the last [`RECOVERY_DELAY`].
    recovery_end: Option<Time>,
}

impl<M: StateMachine> Group<M> {
    /// The number of voters that respond and keep up, including this node. Only the leader knows it.
    pub fn healthy_voters(&self) -> Option<usize> {
        self.leads().then(|| self.conf_state.voters.iter().filter(|id| self.is_healthy(**id)).count())
    }

    pub(super) fn is_ready(&self) -> bool {
        let follows = || {
            let has_leader = self.leader().is_some_and(|leader| self.was_heard_within(leader, self.max_delay()));
            let keeps_up = self.applied > 0 && self.applied + MAX_LAG >= self.health.leader_commit;
            has_leader && keeps_up && !self.health.is_unhealthy
        };
        !self.failed && !self.removed && if self.leads() { self.clock.is_some() } else { follows() }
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

    /// Records the commit index, and whether this node leads. Followers need the index too, because they may become the leader.
    pub(super) fn sample_health(&mut self) {
        if self.leads() {
            self.health.last_with_leader = Some(self.now);
        }
        let (now, delay, commit) = (self.now, self.max_delay(), self.raft.raft.raft_log.committed);
        let commits = &mut self.health.commits;
        if commits.back().is_none_or(|(_, last)| *last < commit) {
            commits.push_back((now, commit));
        }
        while commits.get(1).is_some_and(|(since, _)| *since + delay <= now) {
            commits.pop_front();
        }
    }

    /// Tells a follower whether it is healthy. Called for each message that this node sends.
    pub(super) fn report_health(&self, message: &mut Message) {
        if matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat) {
            message.reject = !self.is_healthy(message.to);
        }
    }

    /// Records what a leader's message says about this node's progress.
    pub(super) fn observe_leader(&mut self, message: &Message) {
        if message.term < self.raft.raft.term {
            return;
        }
        let (commit, is_unhealthy) = match message.get_msg_type() {
            MessageType::MsgAppend => (message.commit, message.reject),
            // A heartbeat's commit index is capped at what this node has acknowledged.
            MessageType::MsgHeartbeat => (0, message.reject),
            MessageType::MsgSnapshot => (message.get_snapshot().get_metadata().index, self.health.is_unhealthy),
            _ => return,
        };
        self.health.leader_commit = self.health.leader_commit.max(commit);
        self.health.silent_ticks = 0;
        let previous = self.health.last_with_leader.replace(self.now);
        if previous.is_some_and(|at| at + self.max_delay() <= self.now) {
            self.health.recovery_end = Some(self.now + RECOVERY_DELAY);
        }
        let is_recovering = self.health.recovery_end.is_some_and(|end| self.now < end);
        self.health.is_unhealthy = (is_unhealthy || is_recovering) && rules::accepts_health_report(self.planted);
    }
}
