//! The interface between a Raft group and its driver.
//!
//! Pass one [`Input`] with the current time, then take all [`Output`]s in order. An output with `after: Some(ticket)`
//! may only be sent once the [`Persist`] with that ticket, and every earlier one, is durable. The driver reports that
//! with [`Input::Persisted`]. Outputs without a ticket may be sent immediately.

use std::collections::BTreeSet;
use std::time::Duration;

use ::bytes::Bytes;
use raft::eraftpb;
use serde::{Deserialize, Serialize};

use super::change_history::ChangeHistory;
pub use super::config::Config;
use super::frozen::Frozen;
pub use super::ids::{NodeId, Ticket, Token};
use super::incoming::BadMessage;
use super::machine::StateMachine;
use crate::ids::OpId;
use crate::level::Level;
use crate::time::Time;

/// An event from the driver.
#[derive(Debug)]
pub enum Input<M: StateMachine> {
    /// A timer event. Send it when [`super::Group::deadline`] is reached.
    Wake,
    /// A Raft message from a peer.
    Message(Box<eraftpb::Message>),
    /// Every write up to and including this ticket is durable.
    Persisted(Ticket),
    /// A mutation. It results in exactly one [`Output::Applied`] or [`Output::Refused`].
    Submit {
        /// The request's id, which is returned with the response.
        token: Token,
        /// The command to apply.
        command: M::Command,
        /// How long to wait while the command is blocked. Zero: respond immediately.
        wait: Duration,
    },
    /// A read. It results in exactly one [`Output::Read`] or [`Output::Refused`].
    Query {
        /// The request's id, which is returned with the response.
        token: Token,
        /// The query.
        query: M::Query,
        /// The required consistency.
        consistency: Consistency,
    },
    /// A membership change or leadership transfer. It results in exactly one [`Output::Changed`] or
    /// [`Output::Refused`].
    Change {
        /// The request's id, which is returned with the response.
        token: Token,
        /// The requested change.
        change: Change,
        /// A retried addition or removal with the same op id gets the original response.
        op_id: Option<OpId>,
    },
    /// The caller has disconnected or timed out. The request is dropped if it is still queued, and gets
    /// [`Refusal::Timeout`] in any case. A command that is in the log may still be applied.
    Cancel(Token),
    /// A caller waits until this node has applied the entry at this index. A follower then requests the commit index,
    /// which would otherwise come with the next append or heartbeat.
    AwaitEntry(u64),
    /// Another node cannot be reached at the moment: stop pipelining to it.
    Unreachable(NodeId),
    /// Another node has announced the highest cluster level that it supports.
    Level(NodeId, Level),
    /// A snapshot sent to this node arrived (`true`) or was lost (`false`).
    SnapshotSent(NodeId, bool),
    /// Another part of the snapshot for this node was sent. It restarts [`Config::snapshot_timeout`].
    SnapshotProgressed(NodeId),
    /// If this node leads, make all members copy their state at one entry: see [`super::Group::take_compared_state`].
    Compare,
    /// These nodes' states differ from the majority's. The set replaces the previous one, and may include this node.
    Quarantine(BTreeSet<NodeId>),
    /// These members report that they cannot serve clients, so another successor is preferred. The set replaces the
    /// previous one.
    Unready(BTreeSet<NodeId>),
    /// The result of [`Output::Encode`].
    Encoded(Box<SnapshotRecord>),
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// Reflects every mutation that was acknowledged before the read began (ReadIndex).
    Linearizable,
    /// Returns the local state immediately, however outdated.
    Stale,
}

/// A membership change or leadership transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a learner, which is promoted to voter once it has caught up. Returns its new [`NodeId`].
    AddNode {
        /// The node's name, unique in the group.
        name: String,
        /// The address that its peers connect to.
        address: String,
    },
    /// Removes a node. A leader transfers leadership first.
    RemoveNode {
        /// The node's name.
        name: String,
    },
    /// Records a node's new address.
    MoveNode {
        /// The node's id.
        node: NodeId,
        /// The node's new address.
        address: String,
    },
    /// Makes this voter the leader.
    TransferLeader {
        /// The voter's name. `None` selects the most up-to-date voter.
        to: Option<String>,
    },
}

/// An action for the driver to perform.
#[derive(Debug)]
pub enum Output<M: StateMachine> {
    /// Write this atomically, then send [`Input::Persisted`].
    Persist(Box<Persist>),
    /// Encode this snapshot in the background, then send [`Input::Encoded`]. Only emitted with
    /// [`Config::driver_encodes`], and one at a time.
    Encode(Frozen),
    /// Send this to `message.to`. Loss, delay, duplication and reordering are tolerated. On a link that can be
    /// saturated, each [`super::Lane`] needs a queue of its own.
    Send {
        /// The message.
        message: Box<eraftpb::Message>,
        /// The write that must be durable first.
        after: Option<Ticket>,
    },
    /// The mutation was committed and applied, at this node too.
    Applied {
        /// The request's id.
        token: Token,
        /// The mutation's position in the log.
        place: Decided,
        /// The state machine's response.
        answer: M::Answer,
    },
    /// The result of a read.
    Read {
        /// The request's id.
        token: Token,
        /// The log index whose state was read.
        applied: u64,
        /// The lease clock at that index. The group may have applied further entries since.
        stamp: u64,
        /// The state machine's response.
        view: M::View,
    },
    /// The membership change or leadership transfer took effect.
    Changed {
        /// The request's id.
        token: Token,
        /// The node that was added, removed or made leader.
        node: NodeId,
    },
    /// The request failed, or its outcome is unknown: see [`Refusal::is_definite`].
    Refused {
        /// The request's id.
        token: Token,
        /// The reason.
        refusal: Refusal,
    },
    /// An invalid message was dropped. The driver should log it.
    BadMessage {
        /// The sender, according to the message.
        from: NodeId,
        /// The violated rule.
        problem: BadMessage,
    },
    /// Data from the disk or a peer is inconsistent. The process must exit with this message.
    Fatal(String),
}

/// The log position of a mutation's result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decided {
    /// The index of the entry that produced the result.
    pub index: u64,
    /// The index at which the mutation took effect. For a retry that got the original response, this is an earlier
    /// entry. It is 0 for a rejection, or if it is no longer known.
    pub effect: u64,
    /// The lease clock of entry `index`, in milliseconds.
    pub stamp: u64,
}

/// One atomic write. Fields that are `None` or empty leave the disk unchanged.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Persist {
    /// The write's sequence number, never 0.
    pub ticket: u64,
    /// Replaces the snapshot, and the log according to `keeps_log`.
    pub snapshot: Option<SnapshotRecord>,
    /// This node took the snapshot, so the log is kept. A snapshot from the leader replaces all entries.
    pub keeps_log: bool,
    /// Replaces the hard state.
    pub hard_state: Option<eraftpb::HardState>,
    /// Entries to append. They replace all existing entries from the first one's index on.
    pub entries: Vec<eraftpb::Entry>,
    /// Entries up to this index are removed: they are in `snapshot` or in an earlier one.
    pub compact_to: Option<u64>,
    /// Whether the write must be durable before anything depends on it. If `false`, the driver may batch it with the
    /// next write.
    pub must_sync: bool,
}

/// A snapshot on disk or on the wire.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SnapshotRecord {
    /// The last log index that the snapshot covers.
    pub index: u64,
    /// The term of the entry at `index`.
    pub term: u64,
    /// Raft's configuration at that index.
    pub conf_state: eraftpb::ConfState,
    /// [`SnapshotData`], encoded with `postcard`. The log, the disk and messages share the buffer.
    /// Empty if `stored` is set.
    pub data: Bytes,
    /// Set if only the driver's store has the data.
    /// The driver adds the data to each message that carries this snapshot.
    pub stored: Option<Stored>,
}

/// The size of a snapshot's data in the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// The total size of all parts, in bytes.
    pub bytes: u64,
    /// The number of parts.
    pub parts: u32,
}

/// The payload of a snapshot. Decoding borrows the state machine's bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct SnapshotData<B = Vec<u8>> {
    /// The members.
    pub members: Members,
    /// The lease clock.
    pub stamp: u64,
    /// [`StateMachine::snapshot`].
    pub machine: B,
    /// The results of membership changes. Encoded last, and only from cluster level 1 onwards.
    #[serde(skip)]
    pub(super) history: ChangeHistory,
}

/// The state that a node recovers from disk at startup.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recovered {
    /// The newest snapshot. A founding member starts with a snapshot at index 1.
    pub snapshot: Option<SnapshotRecord>,
    /// The last written term, vote and commit index.
    pub hard_state: eraftpb::HardState,
    /// The entries after the snapshot, without gaps.
    pub entries: Vec<eraftpb::Entry>,
}

/// All members of the group, and the next unused id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    /// Sorted by id.
    pub nodes: Vec<Member>,
    /// The id of the next node to be added.
    pub next_id: NodeId,
}

impl Members {
    /// Whether this id belongs to a removed node. Ids are never reused.
    pub fn was_removed(&self, id: NodeId) -> bool {
        id < self.next_id && !self.nodes.iter().any(|member| member.id == id)
    }
}

/// One node of the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The Raft id.
    pub id: NodeId,
    /// The name that the node was started with, for example `n1`.
    pub name: String,
    /// The address that its peers connect to.
    pub address: String,
    /// `false` for a learner, which is still catching up.
    pub voter: bool,
}

/// Why a request failed in the consensus layer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This node is not the leader. Retry at `leader` if it is known.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader as far as this node knows.
        leader: Option<NodeId>,
    },
    /// This node is quarantined. Clients retry as if it were only not the leader.
    #[error("this node's state differs from the majority's, so it serves no clients")]
    Quarantined,
    /// Too many requests are in flight.
    #[error("too many requests are in flight")]
    Overloaded {
        /// The delay before a retry.
        retry_after: Duration,
    },
    /// Leadership was lost while the command was in the log: it may or may not be applied.
    #[error("leadership was lost before the outcome was known")]
    LeadershipLost,
    /// The request timed out. `in_flight`: the command is in the log and may still be applied.
    #[error("the request timed out")]
    Timeout {
        /// Whether the command may still take effect.
        in_flight: bool,
    },
    /// No leader could confirm the read in time.
    #[error("no leader confirmed the read in time")]
    ReadUnconfirmed,
    /// Another membership change is in progress.
    #[error("another membership change is in progress")]
    ChangeInProgress,
    /// The change is invalid: the name is unknown or already in use, or the node is the last voter or not a voter.
    #[error("{field}: {problem}")]
    BadChange {
        /// The invalid field of the request.
        field: &'static str,
        /// A message for the caller.
        problem: String,
    },
    /// This op id was used for another change.
    #[error("this op id was already used for a different membership change")]
    OpIdConflict,
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopping,
    /// The command requires a higher cluster level (format version).
    #[error(
        "this request needs cluster level {required}, and the cluster is at level {current}: \
         upgrade and start every node, without --hold-level"
    )]
    LevelTooLow {
        /// The cluster level (format version) that the command requires.
        required: Level,
        /// The current cluster level.
        current: Level,
    },
}

impl Refusal {
    /// Whether it is certain that the request has not changed anything and never will.
    pub fn is_definite(&self) -> bool {
        match self {
            Refusal::LeadershipLost => false,
            Refusal::Timeout { in_flight } => !in_flight,
            _ => true,
        }
    }

    /// The stable, machine-readable reason, as listed in the error table of `docs/reference/errors.md`.
    pub fn reason(&self) -> &'static str {
        match self {
            Refusal::NotLeader { .. } | Refusal::Quarantined => "NOT_LEADER",
            Refusal::Overloaded { .. } => "OVERLOADED",
            Refusal::LeadershipLost => "LEADERSHIP_LOST",
            Refusal::Timeout { .. } => "TIMEOUT",
            Refusal::ReadUnconfirmed => "READ_UNCONFIRMED",
            Refusal::ChangeInProgress => "CHANGE_IN_PROGRESS",
            Refusal::BadChange { .. } => "BAD_CHANGE",
            Refusal::OpIdConflict => "OP_ID_CONFLICT",
            Refusal::Stopping => "STOPPING",
            Refusal::LevelTooLow { .. } => "LEVEL_TOO_LOW",
        }
    }
}

/// A node's state, for status pages and tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// This node.
    pub id: NodeId,
    /// The node's Raft role.
    pub role: Role,
    /// Raft's term.
    pub term: u64,
    /// The leader, as far as this node knows.
    pub leader: Option<NodeId>,
    /// Last log index.
    pub last_index: u64,
    /// The last committed index that this node knows of.
    pub commit: u64,
    /// Last applied index.
    pub applied: u64,
    /// Index of the newest snapshot.
    pub snapshot: u64,
    /// The number of log entries in memory.
    pub log_entries: u64,
    /// The size of the log entries in memory, in bytes.
    pub log_bytes: u64,
    /// The lease clock as of the last applied entry, in milliseconds.
    pub stamp: u64,
    /// The current lease clock, if this node is the leader.
    pub clock: Option<u64>,
    /// Whether this node can serve requests. A leader must have applied the first entry of its term.
    /// A follower must be in contact with a leader in both directions, and keep up with its commits.
    pub ready: bool,
    /// The number of requests in flight on this node.
    pub in_flight: usize,
    /// Queued waiters on this node.
    pub waiters: usize,
    /// The cluster level, as of the last entry that this node applied.
    pub level: Level,
}

/// A node's role in the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A follower. It may not know a leader.
    Follower,
    /// A node in the pre-vote phase.
    PreCandidate,
    /// A candidate in an election.
    Candidate,
    /// The leader.
    Leader,
    /// A non-voting member.
    Learner,
}

/// The latest time for the next [`Input::Wake`].
pub type Deadline = Time;
