//! A node's view of its cluster.

use std::collections::BTreeMap;
use std::str::FromStr;

use super::keys::{LEADER, LeaderHint};
use crate::gossip::membership::{MemberState, NodeId, Status};

/// A snapshot of one node's view of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// Every node that is known, this one included, by id.
    pub members: BTreeMap<NodeId, MemberView>,
}

/// One member in a [`View`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    pub address: String,
    pub state: MemberState,
    /// The member's metadata, by key.
    pub facts: BTreeMap<String, String>,
}

impl MemberView {
    /// The parsed value of a metadata entry. `None` if it is missing or invalid.
    pub fn fact<T: FromStr>(&self, key: &str) -> Option<T> {
        self.facts.get(key)?.parse().ok()
    }
}

impl View {
    /// The leader with the highest term, at least `least_term`, that any live node reports. Suspected leaders are
    /// skipped, because a crashed node is suspected long before it is declared dead. The result is only a hint.
    pub fn leader(&self, least_term: u64) -> Option<LeaderHint> {
        let live = self.members.values().filter(|member| member.state.status.is_live());
        let hints = live.filter_map(|member| member.fact::<LeaderHint>(LEADER));
        hints.filter(|hint| hint.term >= least_term && self.is_alive(hint.leader)).max()
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.state.status == Status::Alive)
    }
}
