//! The metadata keys that each server publishes about itself.

use std::fmt;
use std::str::FromStr;

use crate::gossip::facts::Invalid;
use crate::gossip::membership::NodeId;

/// The node's Raft role: `leader`, `follower`, `candidate` or `learner`.
pub const ROLE: &str = "role";
/// The node's name.
pub const NAME: &str = "name";
/// The leader and term known to the node, as a [`LeaderHint`]. Empty if it knows no leader.
pub const LEADER: &str = "leader";
/// The node's last applied log index, in decimal.
pub const APPLIED: &str = "applied";
/// The binary's version, and its commit if known.
pub const BUILD: &str = "build";
/// The number of Active shards in the node's applied state, in decimal.
pub const ACTIVE_SHARDS: &str = "active-shards";
/// The number of those shards with a live lease as of the last applied entry, in decimal.
pub const LIVE_LEASES: &str = "live-leases";

/// A node's view of the current leader. Term and leader share one value, so that they are always updated together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaderHint {
    /// The Raft term. The hint with the highest term is the most recent.
    pub term: u64,
    /// The leader of that term.
    pub leader: NodeId,
}

impl fmt::Display for LeaderHint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.leader, self.term)
    }
}

impl FromStr for LeaderHint {
    type Err = Invalid;

    /// Parses `leader@term`.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let parts = text.split_once('@').and_then(|(leader, term)| Some((leader.parse().ok()?, term.parse().ok()?)));
        let (leader, term) = parts.ok_or(Invalid::new("leader", "must be two numbers, leader@term"))?;
        Ok(LeaderHint { term, leader })
    }
}
