//! A leader whose disk hangs still sends heartbeats, but cannot apply entries or respond to requests.
//! It therefore transfers leadership to another node.
//!
//! A leader that reaches only some followers may also need a hung disk, its own or a follower's, for every commit. It cannot tell
//! whether the other nodes are down or only cut off from it, so a transfer might leave no leader at all. It stops sending to the
//! faster followers instead, which does not delay the commit. They elect another leader if they have a majority, and otherwise
//! this one continues when the write completes. It does the same if a transfer fails, for example because its links lose messages.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::eraftpb::{Message, MessageType};

use super::api::NodeId;
use super::group::Group;
use super::machine::StateMachine;
use super::rules;
use crate::time::Time;

/// How long the followers' disks may be ahead of the leader's, in election timeouts.
const MIN_WAIT: u32 = 5;

/// The limit for that time. A long election timeout suits a slow network, and is no reason to wait for a disk.
const LONGEST_MIN_WAIT: Duration = Duration::from_secs(1);

/// The leader's disk counts as hung once a write takes this many times as long as on the followers. If all disks are
/// slow, a transfer would not help.
const SLOWDOWN: u32 = 4;

/// The followers' disks may have hung too, so the wait is capped at this multiple of the minimum.
const MAX_WAIT_FACTOR: u32 = 6;

/// How long the leader stops sending, in election timeouts. That is enough for two elections.
const SILENT: usize = 5;

/// How long it then sends again, in election timeouts. That is enough to step down if it has lost its quorum.
const SENDING: usize = 3;

/// The leader's pending write, and the response times of its followers.
#[derive(Debug, Default)]
pub(super) struct Stall {
    write: Option<Write>,
    /// When each follower last responded. Other messages do not show that it receives the leader's.
    responded: BTreeMap<NodeId, Time>,
    /// How long each follower has responded without having the pending write.
    syncing: BTreeMap<NodeId, Duration>,
}

#[derive(Clone, Copy, Debug)]
struct Write {
    /// The last index that is both committed and durable here.
    done: u64,
    /// Set once a majority of the nodes has persisted more entries than the leader.
    majority: Option<Ahead>,
    /// Set once any follower has persisted an entry after `done`.
    first: Option<Ahead>,
    /// The number of ticks since the leader first stopped sending.
    silence: Option<usize>,
}

/// When followers were first seen to have the pending write, and how long their disks took.
#[derive(Clone, Copy, Debug)]
struct Ahead {
    since: Time,
    took: Duration,
}

impl<M: StateMachine> Group<M> {
    /// Transfers leadership if the disk has been stalled for too long. A disk that is only slow makes progress between
    /// two checks.
    pub(super) fn check_disk(&mut self) {
        let now = self.now;
        let log = &self.raft.raft.raft_log;
        let last = log.last_index();
        let committed = log.committed;
        let persisted = log.persisted;
        let done = committed.min(persisted);
        if !self.leads() {
            self.stall = Stall::default();
            return;
        }
        if last <= done {
            self.stall.write = None;
            return;
        }
        let mut write = self.stall.write.filter(|write| write.done == done).unwrap_or_else(|| {
            self.stall.syncing.clear();
            Write { done, majority: None, first: None, silence: None }
        });
        let ahead = self.time_followers(done).map(|took| Ahead { since: now, took });
        write.first = write.first.or(ahead);
        write.majority = write.majority.or(ahead.filter(|_| committed > persisted));
        let election_timeout = self.config.election_timeout();
        let min_wait = LONGEST_MIN_WAIT.min(election_timeout * MIN_WAIT);
        let hangs_at = |ahead: Ahead, least: Duration| {
            ahead.since + (ahead.took * (SLOWDOWN - 1)).max(least).min(min_wait * MAX_WAIT_FACTOR)
        };
        let silent_at = if let Some(transfer_at) = write.majority.map(|ahead| hangs_at(ahead, min_wait)) {
            if now >= transfer_at {
                self.hand_over();
            }
            Some(transfer_at + election_timeout)
        } else {
            write
                .first
                .filter(|_| self.may_be_replaceable(done, election_timeout))
                .map(|ahead| hangs_at(ahead, election_timeout))
        };
        let begins = silent_at.is_some_and(|at| now >= at) && rules::transfers_when_slow(self.planted);
        write.silence = write.silence.map(|ticks| ticks + 1).or(begins.then_some(0));
        self.stall.write = Some(write);
        if self.silenced_by().is_some() {
            // Postpone the quorum check, because followers only respond to messages.
            self.raft.raft.election_elapsed = 0;
        }
    }

    /// Counts one tick, and returns the longest time that a follower took to get more than `done`, if any has. Only time
    /// in which a follower responds counts, so that lost messages are not mistaken for a slow disk.
    fn time_followers(&mut self, done: u64) -> Option<Duration> {
        let heartbeat = self.config.tick * self.config.heartbeat_ticks as u32;
        let mut longest = None;
        for id in self.other_voters().collect::<Vec<_>>() {
            if self.has_more_than(id, done) {
                longest = longest.max(Some(self.stall.syncing.get(&id).copied().unwrap_or_default()));
            } else if self.has_responded_within(id, heartbeat) {
                *self.stall.syncing.entry(id).or_default() += self.config.tick;
            }
        }
        longest
    }

    fn has_responded_within(&self, id: NodeId, time: Duration) -> bool {
        self.stall.responded.get(&id).is_some_and(|at| *at + time >= self.now)
    }

    fn other_voters(&self) -> impl Iterator<Item = NodeId> {
        self.conf_state.voters.iter().copied().filter(|id| *id != self.id)
    }

    /// Entries of earlier terms do not count, because they cannot be committed on their own.
    fn has_more_than(&self, id: NodeId, index: u64) -> bool {
        let raft = &self.raft.raft;
        raft.prs()
            .get(id)
            .is_some_and(|progress| progress.matched > index && raft.raft_log.match_term(progress.matched, raft.term))
    }

    /// Whether this follower's disk delays the entry after `done`: it responds, but does not have that entry.
    fn delays(&self, id: NodeId, done: u64) -> bool {
        self.has_responded_within(id, self.contact_timeout()) && !self.has_more_than(id, done)
    }

    /// Whether the followers may have a majority with faster disks. A leader without a quorum steps down anyway.
    fn may_be_replaceable(&self, done: u64, election_timeout: Duration) -> bool {
        let responding = self.other_voters().filter(|id| self.has_responded_within(*id, election_timeout / 2)).count();
        let faster = self.other_voters().filter(|id| !self.delays(*id, done)).count();
        2 * faster.min(responding + 1) > self.conf_state.voters.len()
    }

    /// The pending write, while the leader does not send because of it.
    fn silenced_by(&self) -> Option<Write> {
        let log = &self.raft.raft.raft_log;
        let write = self.stall.write.filter(|write| self.leads() && write.done == log.committed.min(log.persisted))?;
        let timeouts = write.silence? / self.config.election_ticks;
        (timeouts % (SILENT + SENDING) < SILENT).then_some(write)
    }

    /// Whether this message must be dropped, because it would keep a follower from starting an election.
    pub(super) fn withholds(&self, message: &Message) -> bool {
        let is_silent = self.silenced_by().is_some_and(|write| !self.delays(message.to, write.done));
        let since_response = || self.stall.responded.get(&message.to).map_or(Duration::ZERO, |at| self.now - *at);
        matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat)
            && (is_silent || !rules::keeps_sending(since_response, self.planted))
    }

    /// Records a voter's response to the leader.
    pub(super) fn record_response(&mut self, message: &Message) {
        let is_response =
            matches!(message.get_msg_type(), MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse);
        if is_response && self.conf_state.voters.contains(&message.from) {
            self.stall.responded.insert(message.from, self.now);
        }
    }

    /// Starts a transfer to the most up-to-date voter, unless one is in progress.
    pub(super) fn hand_over(&mut self) {
        if self.raft.raft.lead_transferee.is_none()
            && rules::transfers_when_slow(self.planted)
            && let Ok(to) = self.transferee(None)
        {
            self.raft.transfer_leader(to);
            self.reset_election_timeout();
        }
    }
}
