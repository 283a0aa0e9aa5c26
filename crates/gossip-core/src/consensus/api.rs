//! The interface between a Raft group and its driver.
//!
//! The contract: pass one [`Input`] with the current time, then take every [`Output`] until there is none, in order. An output that
//! carries `after: Some(ticket)` may leave the process only when the [`Persist`] of that ticket, and every earlier one, is
//! durable; the driver says so with [`Input::Persisted`]. Outputs without a ticket may leave at once.

use std::time::Duration;

use ::bytes::Bytes;
use raft::eraftpb;
use serde::{Deserialize, Serialize};

use super::done::Done;
use super::frozen::Frozen;
use super::incoming::BadMessage;
use super::machine::StateMachine;
use crate::ids::OpId;
use crate::level::Level;
use crate::time::Time;

/// A node's Raft id. It is never reused after the node is removed.
pub type NodeId = u64;

/// Identifies a request between driver and group. The driver never reuses one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// Numbers the writes of one process in order, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// What the driver tells the group.
#[derive(Debug)]
pub enum Input<M: StateMachine> {
    /// Only time has passed. Due when [`super::Group::deadline`] is reached.
    Wake,
    /// A message of another node of the group, as it was sent.
    Message(Box<eraftpb::Message>),
    /// Every write up to this one is durable.
    Persisted(Ticket),
    /// A mutation. Answered once by [`Output::Applied`] or [`Output::Refused`].
    Submit {
        /// Returned with the response.
        token: Token,
        /// What to apply.
        command: M::Command,
        /// How long to wait while the command is blocked. Zero: respond immediately.
        wait: Duration,
    },
    /// A read. Answered once by [`Output::Read`] or [`Output::Refused`].
    Query {
        /// Returned with the response.
        token: Token,
        /// What to read.
        query: M::Query,
        /// How fresh it must be.
        consistency: Consistency,
    },
    /// A change of the group. Answered once by [`Output::Changed`] or [`Output::Refused`].
    Change {
        /// Returned with the response.
        token: Token,
        /// What to change.
        change: Change,
        /// A retried addition or removal with the same op id gets the original response.
        op_id: Option<OpId>,
    },
    /// The caller has disconnected or timed out. The request is dropped if it is still queued, and gets
    /// [`Refusal::Timeout`] in any case. A command that is in the log may still be applied.
    Cancel(Token),
    /// Another node cannot be reached at the moment: stop pipelining to it.
    Unreachable(NodeId),
    /// Another node has announced the highest level that it supports.
    Level(NodeId, Level),
    /// A snapshot sent to this node arrived (`true`) or was lost (`false`).
    SnapshotSent(NodeId, bool),
    /// Another part of the snapshot for this node was sent. It restarts [`Config::snapshot_timeout`].
    SnapshotProgressed(NodeId),
    /// The result of [`Output::Encode`].
    Encoded(Box<SnapshotRecord>),
}

/// How fresh a read is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// Reflects every mutation answered before the read began (ReadIndex).
    Linearizable,
    /// The local state at once, however old.
    Stale,
}

/// A change of the group's members or leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a learner, which becomes a voter by itself once it has caught up. Answers with its new [`NodeId`].
    AddNode {
        /// Its name, unique in the group.
        name: String,
        /// Where the other nodes reach it.
        address: String,
    },
    /// Removes a node; a leader hands over first.
    RemoveNode {
        /// Its name.
        name: String,
    },
    /// Records a node's new address.
    MoveNode {
        /// Which one.
        node: NodeId,
        /// Where the other nodes reach it now.
        address: String,
    },
    /// Makes this voter the leader.
    TransferLeader {
        /// Its name; `None`: the voter that is furthest ahead.
        to: Option<String>,
    },
}

/// What the group tells the driver.
#[derive(Debug)]
pub enum Output<M: StateMachine> {
    /// Write this, in one atomic step, then send [`Input::Persisted`].
    Persist(Box<Persist>),
    /// Encode this snapshot in the background, then send [`Input::Encoded`]. Only with [`Config::driver_encodes`], and one at a time.
    Encode(Frozen),
    /// Send this to `message.to`. Loss, delay, duplication and reordering are tolerated.
    Send {
        /// The message.
        message: Box<eraftpb::Message>,
        /// Only when this write is durable.
        after: Option<Ticket>,
    },
    /// The mutation was committed and applied, at this node too.
    Applied {
        /// The request.
        token: Token,
        /// Where in the log it was decided.
        place: Decided,
        /// The state machine's answer.
        answer: M::Answer,
    },
    /// The read.
    Read {
        /// The request.
        token: Token,
        /// The log index whose state was read.
        applied: u64,
        /// The state machine's answer.
        view: M::View,
    },
    /// The membership change or leader took effect.
    Changed {
        /// The request.
        token: Token,
        /// The node that was added, removed or made leader.
        node: NodeId,
    },
    /// The request failed, or its outcome is unknown: see [`Refusal::is_definite`].
    Refused {
        /// The request.
        token: Token,
        /// Why.
        refusal: Refusal,
    },
    /// A message that no node of the group would have sent. It was dropped, and should be logged.
    BadMessage {
        /// Who claims to have sent it.
        from: NodeId,
        /// What is wrong with it.
        problem: BadMessage,
    },
    /// Data from the disk or a peer is inconsistent. The process must exit with this message.
    Fatal(String),
}

/// Where in the log a mutation was answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decided {
    /// The entry that decided this answer.
    pub index: u64,
    /// The entry in which the mutation took place: an earlier one when a repetition got the original response again. 0 of a refusal, and when
    /// it is not known any more.
    pub effect: u64,
    /// The lease clock of entry `index`, in milliseconds.
    pub stamp: u64,
}

/// One atomic write. Parts that are `None` or empty stay as they are on disk.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Persist {
    /// Its number, never 0.
    pub ticket: u64,
    /// Replaces the snapshot, and the log according to `keeps_log`.
    pub snapshot: Option<SnapshotRecord>,
    /// The snapshot is this node's own: the log stays. Otherwise it is a leader's, and all entries are removed.
    pub keeps_log: bool,
    /// Replaces the hard state.
    pub hard_state: Option<eraftpb::HardState>,
    /// Appended. They replace all entries from the first one's index on.
    pub entries: Vec<eraftpb::Entry>,
    /// Entries up to this index are removed: they are in `snapshot` or in an earlier one.
    pub compact_to: Option<u64>,
    /// Whether it must be durable before anything depends on it. `false`: the driver may batch it with the next one.
    pub must_sync: bool,
}

/// A snapshot on disk or on the wire.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SnapshotRecord {
    /// The last index it contains.
    pub index: u64,
    /// That entry's term.
    pub term: u64,
    /// Raft's configuration at that index.
    pub conf_state: eraftpb::ConfState,
    /// [`SnapshotData`] with `postcard`. Log, disk and messages share it. Empty if it is `stored`.
    pub data: Bytes,
    /// Only the driver's store has the data. The driver adds it to each message that carries this snapshot.
    pub stored: Option<Stored>,
}

/// The size of a snapshot's data in the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// Bytes of all parts.
    pub bytes: u64,
    /// The number of parts.
    pub parts: u32,
}

/// The payload of a snapshot. A reader borrows the machine's bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct SnapshotData<B = Vec<u8>> {
    /// Who is in the group.
    pub members: Members,
    /// The lease clock.
    pub stamp: u64,
    /// [`StateMachine::snapshot`].
    pub machine: B,
    /// The results of membership changes. Encoded last, and only from level 1 on.
    #[serde(skip)]
    pub(super) done: Done,
}

/// What a node finds on its disk at start.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recovered {
    /// The newest snapshot; a bootstrapped node has one at index 1 from its first moment on.
    pub snapshot: Option<SnapshotRecord>,
    /// As last written.
    pub hard_state: eraftpb::HardState,
    /// The entries after the snapshot, without a hole.
    pub entries: Vec<eraftpb::Entry>,
}

/// All members of the group, and the next unused id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    /// In order of their numbers.
    pub nodes: Vec<Member>,
    /// The number of the next node to join.
    pub next_id: NodeId,
}

/// One node of the group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The Raft id.
    pub id: NodeId,
    /// The name it was given at start, for example `n1`.
    pub name: String,
    /// Where the other nodes reach it.
    pub address: String,
    /// A learner until it has caught up.
    pub voter: bool,
}

/// Why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This node does not lead; ask `leader` if it is known.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader as far as this node knows.
        leader: Option<NodeId>,
    },
    /// Too many requests are in flight.
    #[error("too many requests are under way")]
    Overloaded {
        /// Try again after this.
        retry_after: Duration,
    },
    /// Leadership was lost while the command was in the log: it may or may not be applied.
    #[error("leadership was lost before the outcome was known")]
    LeadershipLost,
    /// The request timed out. `in_flight`: the command is in the log and may still be applied.
    #[error("no answer in time")]
    Timeout {
        /// Whether it may still take place.
        in_flight: bool,
    },
    /// No leader could confirm the read in time.
    #[error("no leader confirmed the read in time")]
    ReadUnconfirmed,
    /// A membership change is in flight; one at a time.
    #[error("a change of members is under way")]
    ChangeInProgress,
    /// The change is invalid: unknown name, taken name, last voter, not a voter.
    #[error("{field}: {problem}")]
    BadChange {
        /// Which field of the request.
        field: &'static str,
        /// What is wrong.
        problem: String,
    },
    /// This op id was used for another change.
    #[error("this op id was used for another change")]
    OpIdConflict,
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopping,
    /// The command needs a higher cluster level.
    #[error(
        "this request needs cluster level {required}, and the cluster is at level {current}: \
         upgrade and start every node, without --hold-level"
    )]
    LevelTooLow {
        /// The level that the command needs.
        required: Level,
        /// The cluster's level.
        current: Level,
    },
}

impl Refusal {
    /// Whether it is certain that nothing was and will be changed.
    pub fn is_definite(&self) -> bool {
        match self {
            Refusal::LeadershipLost => false,
            Refusal::Timeout { in_flight } => !in_flight,
            _ => true,
        }
    }

    /// The machine-readable reason: stable, in the error table of `docs/reference.md`.
    pub fn reason(&self) -> &'static str {
        match self {
            Refusal::NotLeader { .. } => "NOT_LEADER",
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

/// The group's settings. The defaults suit three nodes on a busy two-core machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Raft's unit of time.
    pub tick: Duration,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: usize,
    /// A follower that hears nothing for this many to twice this many ticks campaigns.
    pub election_ticks: usize,
    /// Requests in flight (in the log or waiting for it) before a new one is refused.
    pub max_in_flight: usize,
    /// Queued waiters, over all keys, before a new one is refused.
    pub max_waiters: usize,
    /// Entries applied after the newest snapshot before a new one is made, if they have a quarter of its bytes.
    pub snapshot_entries: u64,
    /// Bytes of entries applied after the newest snapshot before a new one is made, however few entries they are; at least the
    /// bytes of that snapshot, so that writing snapshots never costs much more than writing the log.
    pub snapshot_bytes: u64,
    /// The driver encodes snapshots while the group goes on. Otherwise the group blocks while it encodes.
    pub driver_encodes: bool,
    /// Entries kept behind the snapshot for followers that are a little behind.
    pub keep_entries: u64,
    /// Bytes of entries kept behind it at most.
    pub keep_bytes: u64,
    /// While a follower catches up from a snapshot, the leader postpones its next one until the log has grown by this many bytes.
    pub catch_up_bytes: u64,
    /// Bytes of entries in the log that no majority has yet, before a new request is refused.
    pub max_uncommitted_bytes: u64,
    /// Bytes of entries in one message.
    pub max_message_bytes: u64,
    /// Append messages to one follower in flight at once.
    pub max_inflight_messages: usize,
    /// A snapshot that neither arrived nor was reported lost is sent again after this.
    pub snapshot_timeout: Duration,
    /// A linearizable read that no leader confirmed is refused after this.
    pub read_timeout: Duration,
    /// The seed of the election jitter: different on each node.
    pub seed: u64,
    /// The highest level that this node can read.
    pub knows: Level,
    /// The highest level that it agrees to. An operator can set it lower than `knows`.
    pub raise_to: Level,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            tick: Duration::from_millis(20),
            heartbeat_ticks: 2,
            election_ticks: 10,
            max_in_flight: 4096,
            max_waiters: 65_536,
            snapshot_entries: 50_000,
            snapshot_bytes: 64 << 20,
            driver_encodes: false,
            keep_entries: 10_000,
            keep_bytes: 16 << 20,
            catch_up_bytes: 0,
            max_uncommitted_bytes: 64 << 20,
            max_message_bytes: 1 << 20,
            max_inflight_messages: 256,
            snapshot_timeout: Duration::from_secs(30),
            read_timeout: Duration::from_secs(5),
            seed: 0,
            knows: Level::NEWEST,
            raise_to: Level::NEWEST,
        }
    }
}

/// A node's state, for status pages and tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// This node.
    pub id: NodeId,
    /// Its role.
    pub role: Role,
    /// Raft's term.
    pub term: u64,
    /// The leader it knows.
    pub leader: Option<NodeId>,
    /// Last log index.
    pub last_index: u64,
    /// Last committed index it knows.
    pub commit: u64,
    /// Last applied index.
    pub applied: u64,
    /// Index of the newest snapshot.
    pub snapshot: u64,
    /// Entries of the log in memory, and their bytes.
    pub log_entries: u64,
    /// See `log_entries`.
    pub log_bytes: u64,
    /// The lease clock as of the last applied entry, in milliseconds.
    pub stamp: u64,
    /// What the lease clock shows now, if this node leads.
    pub clock: Option<u64>,
    /// Whether it can serve: it leads and may stamp, or knows a leader and has applied what it has heard to be committed, but for
    /// what is on its way.
    pub ready: bool,
    /// Requests in flight here.
    pub in_flight: usize,
    /// Queued waiters on this node.
    pub waiters: usize,
    /// The cluster's level, as applied here.
    pub level: Level,
}

/// A node's role in the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Follows, or knows no leader.
    Follower,
    /// Asks whether an election could be won.
    PreCandidate,
    /// Campaigns.
    Candidate,
    /// Leads.
    Leader,
    /// Has no vote (yet).
    Learner,
}

/// When the group next wants [`Input::Wake`] at the latest.
pub type Deadline = Time;
