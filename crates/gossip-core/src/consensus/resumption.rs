//! A leader that has stepped down for lack of a majority resumes its term if a majority then responds in that term.
//!
//! After a sudden rise of the latency, the responses to its last heartbeats are only late. An election would take
//! several of the longer round trips, and all nodes would begin it together.
//!
//! Resuming is as safe as never having stepped down: no other node can lead this term, so the log is unchanged. It is
//! never done after a restart, which may have lost entries that followers hold.

use std::collections::BTreeSet;

use raft::eraftpb::{Message, MessageType};

use super::group::Group;
use super::ids::NodeId;
use super::machine::StateMachine;

#[derive(Debug, Default)]
pub(super) struct Resumption {
    /// The term in which this node has stepped down, until it resumes.
    term: Option<u64>,
    /// The nodes that have responded since.
    responded: BTreeSet<NodeId>,
    /// The term and the index of the first entry after it last resumed.
    first_entry: (u64, u64),
}

impl Resumption {
    pub(super) fn record_step_down(&mut self, term: u64) {
        self.term = Some(term);
        self.responded.clear();
    }

    /// Whether this entry is from before the leader resumed. Entries with later timestamps may follow it.
    pub(super) fn is_earlier(&self, term: u64, index: u64) -> bool {
        (term, index) < self.first_entry
    }
}

impl<M: StateMachine> Group<M> {
    /// Counts a late heartbeat response, and resumes if it completes a majority.
    pub(super) fn resume_after(&mut self, message: &Message) {
        let term = self.raft.term();
        let is_response = message.get_msg_type() == MessageType::MsgHeartbeatResponse && message.term == term;
        if !is_response || self.resumption.term != Some(term) {
            return;
        }
        self.resumption.responded.insert(message.from);

        let voters = &self.conf_state.voters;
        let following = voters.iter().filter(|id| **id == self.id || self.resumption.responded.contains(id));
        let has_majority = voters.contains(&self.id) && following.count() > voters.len() / 2;
        // Raft asserts that a new leader's log is durable.
        let is_durable = self.raft.log().persisted == self.raft.log().last_index();
        if has_majority && is_durable && !self.must_not_campaign() {
            self.raft.resume_leadership();
            self.resumption = Resumption { first_entry: (term, self.raft.log().last_index()), ..Resumption::default() };
        }
    }
}
