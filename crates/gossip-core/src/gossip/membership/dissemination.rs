//! The dissemination queue. Each membership update is piggybacked on a bounded number of messages.

use std::collections::{BTreeMap, BTreeSet};

use super::member::{Claim, NodeId};

/// How many times each node sends a membership update: `lambda * ceil(log10(n + 1))`. SWIM (section 4.1) requires a
/// multiple of log n; the base and rounding follow memberlist.
pub fn retransmit_limit(lambda: u32, nodes: usize) -> u32 {
    lambda * ((nodes as f64 + 1.0).log10().ceil() as u32)
}

/// The membership updates to disseminate, at most one per node. Updates with the fewest transmissions are sent first.
#[derive(Clone, Debug, Default)]
pub(super) struct DisseminationQueue {
    claims: BTreeMap<NodeId, (u32, Claim)>,
    order: BTreeSet<(u32, NodeId)>,
}

impl DisseminationQueue {
    /// Whether any queued membership update can be sent to a node. Updates about that node itself do not count.
    pub(super) fn is_for(&self, node: NodeId) -> bool {
        self.claims.len() > usize::from(self.holds(node))
    }

    pub(super) fn holds(&self, node: NodeId) -> bool {
        self.claims.contains_key(&node)
    }

    /// Queues a membership update, replacing any earlier one about the same node.
    pub(super) fn push(&mut self, claim: Claim) {
        self.remove(claim.node);
        self.order.insert((0, claim.node));
        self.claims.insert(claim.node, (0, claim));
    }

    pub(super) fn remove(&mut self, node: NodeId) {
        if let Some((sent, _)) = self.claims.remove(&node) {
            self.order.remove(&(sent, node));
        }
    }

    /// Returns up to `count` membership updates for one message, excluding any about `except`. Drops an update after
    /// `limit` transmissions.
    pub(super) fn take(&mut self, count: usize, limit: u32, except: Option<NodeId>) -> Vec<Claim> {
        let chosen: Vec<_> = self.order.iter().filter(|(_, node)| Some(*node) != except).take(count).copied().collect();
        let mut taken = Vec::with_capacity(chosen.len());
        for (sent, node) in chosen {
            self.order.remove(&(sent, node));
            let Some(entry) = self.claims.get_mut(&node) else { continue };
            taken.push(entry.1.clone());
            if sent + 1 >= limit {
                self.claims.remove(&node);
            } else {
                entry.0 = sent + 1;
                self.order.insert((sent + 1, node));
            }
        }
        taken
    }
}
