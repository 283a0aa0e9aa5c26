//! Lets an election finish on disks that are slower than the election timeout.
//!
//! A candidate syncs its term before it asks for votes, and each voter syncs its vote before it responds. If the election timer
//! kept running, every candidate would give up before its votes arrived. So a node without a leader stops that timer while its
//! own vote is being synced, and then for as long as the other votes are likely to take. Only timing changes.
//!
//! A vote that the network or a pause delayed looks like a slow disk too. So a candidate repeats its requests while it waits,
//! and a lost message costs one election timeout instead of the whole wait.

use std::time::Duration;

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::group::Group;
use super::machine::StateMachine;
use crate::time::Time;

/// Another node's vote may take this many times as long as the slowest one so far, because it may wait for an earlier sync.
const SLOWDOWN: u32 = 2;

/// A disk that hung once must not keep its node from campaigning for long.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

/// The timing of the votes since this node last knew a leader.
#[derive(Debug, Default)]
pub(super) struct SlowVotes {
    /// When the write of this node's term and vote began, while it is not durable.
    writing_since: Option<Time>,
    /// The last two terms, newest first, and when their writes became durable. A late vote may belong to the older one.
    durable: [Option<(u64, Time)>; 2],
    /// The longest time that a vote has taken, here or on another node.
    slowest: Duration,
    /// When this node last repeated its vote requests.
    repeated_at: Option<Time>,
}

impl SlowVotes {
    pub(super) fn begin_write(&mut self, now: Time) {
        self.writing_since.get_or_insert(now);
    }

    pub(super) fn end_write(&mut self, term: u64, now: Time) {
        if let Some(since) = self.writing_since.take() {
            self.slowest = self.slowest.max(now - since);
            self.durable = [Some((term, now)), self.durable[0]];
        }
    }
}

impl<M: StateMachine> Group<M> {
    /// Times a vote for this node, even if it arrives after the campaign has ended.
    pub(super) fn time_vote(&mut self, message: &Message) {
        let is_vote = message.get_msg_type() == MessageType::MsgRequestVoteResponse && !message.reject;
        let mut campaigns = self.slow_votes.durable.into_iter().flatten();
        if let Some((_, asked)) = campaigns.find(|(term, _)| is_vote && *term == message.term) {
            self.slow_votes.slowest = self.slow_votes.slowest.max(self.now - asked);
        }
    }

    /// Whether the election timer is stopped. Votes that fit into the election timeout never stop it.
    pub(super) fn awaits_slow_votes(&mut self) -> bool {
        let votes = &mut self.slow_votes;
        if self.raft.raft.leader_id != raft::INVALID_ID {
            *votes = SlowVotes::default();
            return false;
        }
        let is_slow = |time: Duration| time * SLOWDOWN > self.config.election_timeout();
        // A pre-candidate has given up on the last election.
        let may_succeed = self.raft.raft.state != StateRole::PreCandidate;
        match (votes.writing_since, votes.durable[0]) {
            (Some(since), _) => is_slow(self.now - since),
            (None, Some((_, at))) => {
                may_succeed && is_slow(votes.slowest) && self.now < at + LONGEST_WAIT.min(votes.slowest * SLOWDOWN)
            }
            (None, None) => false,
        }
    }

    /// Asks again for the missing votes, once per election timeout. A request restarts its voter's election timer, so asking all
    /// voters would prolong a split vote.
    pub(super) fn repeat_vote_requests(&mut self) {
        let (raft, votes) = (&mut self.raft.raft, &mut self.slow_votes);
        let is_candidate = |(term, _): &(u64, Time)| raft.state == StateRole::Candidate && *term == raft.term;
        let Some((term, asked)) = votes.durable[0].filter(is_candidate) else { return };
        let last_asked = votes.repeated_at.map_or(asked, |at| at.max(asked));
        if self.now < last_asked + self.config.election_timeout() {
            return;
        }
        votes.repeated_at = Some(self.now);
        let (index, log_term) = (raft.raft_log.last_index(), raft.raft_log.last_term());
        let msg_type = MessageType::MsgRequestVote;
        let request = Message { msg_type, from: self.id, term, index, log_term, ..Message::default() };
        for &to in &self.conf_state.voters {
            if !raft.prs().votes().contains_key(&to) {
                raft.msgs.push(Message { to, ..request.clone() });
            }
        }
    }
}
