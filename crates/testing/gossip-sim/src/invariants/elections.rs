//! Checks that each term has at most one leader.

use std::collections::BTreeMap;

use gossip_core::consensus::NodeId;

use super::{Checked, Rule, ensure};

/// The leader of each term.
#[derive(Debug, Default)]
pub struct Elections {
    leaders: BTreeMap<u64, NodeId>,
}

impl Elections {
    /// Records that `node` is the leader in `term`.
    ///
    /// # Errors
    /// Another node was the leader in that term.
    pub fn leads(&mut self, node: NodeId, term: u64) -> Checked {
        let first = *self.leaders.entry(term).or_insert(node);
        ensure(first == node, Rule::LeaderPerTerm, || format!("nodes {first} and {node} both lead in term {term}"))
    }

    /// The number of terms that had a leader.
    pub fn count(&self) -> usize {
        self.leaders.len()
    }
}
