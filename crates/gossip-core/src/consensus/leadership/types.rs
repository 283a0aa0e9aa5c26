//! The inputs and outputs of the policy, and its one comparison.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::consensus::contacts::Contacts;
use crate::consensus::ids::{NodeId, Ticket};
use crate::time::Time;

/// A leader is clearly slower than another node if it takes this many times as long. Equal nodes differ by up to a
/// factor of two, because an entry may have to wait for the previous sync.
const SLOWDOWN: u32 = 3;

/// A shorter commit is never slow, because its delay may be due to scheduling.
const NOISE: Duration = Duration::from_millis(25);

/// A leader is slow if commits are delayed for longer than this.
pub(super) const SLOW: Duration = Duration::from_millis(600);

/// A response may take this many measured round trips, because the latency may be rising.
pub(super) const ROUND_TRIPS: u32 = 2;

/// How long a leader may take for a commit that would take another node `alternative`.
pub(super) fn tolerated(alternative: Duration) -> Duration {
    NOISE.max(alternative.saturating_mul(SLOWDOWN))
}

/// Doubles `time` this often. Limits grow in this way while changing the leader does not help.
pub(super) fn doubled(time: Duration, count: u32) -> Duration {
    time.saturating_mul(2_u32.saturating_pow(count))
}

/// Why the leader changed. Nodes send a cause as its position in this list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The leader was asked to hand over, for example because it stops.
    #[default]
    Requested,
    /// The leader's disk delayed its commits.
    SlowDisk,
    /// The leader's entries did not become durable on a majority in time.
    SlowReplication,
    /// Round trips to the leader were slow.
    SlowLinks,
    /// This node has known no leader since it started.
    Start,
    /// The leader's messages did not arrive.
    SilentLeader,
    /// The followers' responses did not arrive.
    NoMajority,
    /// Another node started an election, and only that node knows why.
    Election,
}

impl Cause {
    /// All causes, in order.
    pub const ALL: [Cause; 8] = [
        Cause::Requested,
        Cause::SlowDisk,
        Cause::SlowReplication,
        Cause::SlowLinks,
        Cause::Start,
        Cause::SilentLeader,
        Cause::NoMajority,
        Cause::Election,
    ];

    /// The name in logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Requested => "requested",
            Cause::SlowDisk => "slow-disk",
            Cause::SlowReplication => "slow-replication",
            Cause::SlowLinks => "slow-links",
            Cause::Start => "start",
            Cause::SilentLeader => "silent-leader",
            Cause::NoMajority => "no-majority",
            Cause::Election => "election",
        }
    }
}

impl std::fmt::Display for Cause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Cause::Requested => "a transfer was requested",
            Cause::SlowDisk => "its disk is much slower than those of a majority",
            Cause::SlowReplication => "its entries did not reach the disks of a majority in time",
            Cause::SlowLinks => "its links are much slower than those between the other nodes",
            Cause::Start => "this node has just started",
            Cause::SilentLeader => "it sent nothing within the election timeout",
            Cause::NoMajority => "no majority responded within the election timeout",
            Cause::Election => "another node started an election",
        })
    }
}

/// The node's settings. Only planted bugs clear the flags.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// The shortest election timeout.
    pub(crate) election_timeout: Duration,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) replaces_slow_leader: bool,
    pub(crate) compares_with_peers: bool,
    pub(crate) adapts_timeout: bool,
}

/// Raft's state on this node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct View<'a> {
    pub(crate) now: Time,
    pub(crate) id: NodeId,
    pub(crate) voters: &'a [NodeId],
    pub(crate) contacts: &'a Contacts,
    pub(crate) term: u64,
    pub(crate) leader: Option<NodeId>,
    /// The term and the index of the last entry.
    pub(crate) log_end: (u64, u64),
    pub(crate) persisted: u64,
    pub(crate) committed: u64,
    /// The node to which this leader is handing over.
    pub(crate) transferee: Option<NodeId>,
    /// Whether committed entries wait for a further sync, because one of them changes the members.
    pub(crate) holds_entries: bool,
}

impl View<'_> {
    pub(super) fn leads(&self) -> bool {
        self.leader == Some(self.id)
    }

    /// The time since the last observation that measured this peer.
    pub(super) fn silence(&self, peer: NodeId) -> Duration {
        self.now - self.contacts.get(peer).measurement
    }

    /// How many other voters form a majority with this node.
    pub(super) fn peers_needed(&self) -> usize {
        self.voters.len() / 2
    }

    /// Given a cost for each peer, the highest one in the cheapest majority. `None` if the peers are too few.
    pub(super) fn majority_cost<T: Ord + Copy>(&self, costs: impl Iterator<Item = T>) -> Option<T> {
        let mut costs: Vec<T> = costs.collect();
        costs.sort_unstable();
        costs.get(self.peers_needed().checked_sub(1)?).copied()
    }
}

/// How long commits are delayed under a leader, and by what.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Delay {
    pub(crate) time: Duration,
    pub(crate) cause: Cause,
}

/// The response to a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pong {
    /// The time in the ping.
    pub(super) sent: Time,
    pub(super) term: u64,
    pub(super) log_end: (u64, u64),
    pub(super) is_writing: bool,
    /// How long the sender's syncs take.
    pub(super) sync: Duration,
    /// Whether the sender has no leader, or a slow one.
    pub(super) wants_change: bool,
}

/// An input of the policy. An `echo` is the latest time of this node that the peer has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Observation {
    Tick,
    /// The indexes in the view may have advanced. Ticks are too coarse to time a write.
    Progress,
    WriteStarted(Ticket),
    WriteFinished(Ticket),
    Heartbeat {
        from: NodeId,
        echo: Option<Time>,
        delay: Delay,
    },
    HeartbeatResponse {
        from: NodeId,
        echo: Option<Time>,
    },
    Acknowledged {
        from: NodeId,
        index: u64,
    },
    /// A follower needs this many bytes to get the awaited entry.
    Backlog {
        peer: NodeId,
        bytes: u64,
    },
    Disconnected(NodeId),
    Ping {
        from: NodeId,
        sent: Time,
    },
    Pong {
        from: NodeId,
        pong: Pong,
    },
    /// Leadership begins to move from or to this node.
    Transfer(Cause),
    /// A node asks for votes regardless of the current leader.
    ForcedElection,
}

impl Observation {
    /// The peer whose link this observation measures. The caller records that contact first.
    pub(crate) fn measured_peer(&self) -> Option<NodeId> {
        match *self {
            Self::Heartbeat { from, .. } | Self::HeartbeatResponse { from, .. } | Self::Pong { from, .. } => Some(from),
            _ => None,
        }
    }
}

/// An output of the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Transfer leadership to the best successor.
    HandOver(Cause),
    /// Start an election as the target of a transfer does.
    TakeOver(Cause),
    /// Ping the other voters.
    Ping,
    Pong {
        to: NodeId,
        pong: Pong,
    },
}
