//! The folders that stay on machines outside the cluster, and the nodes that boot from them.

use std::collections::BTreeSet;

use crate::world::nodes::{self, Membership, Node};

/// The spare machines that still have a node's folder and flags.
#[derive(Debug, Default)]
pub(crate) struct OldFolders {
    machines: BTreeSet<usize>,
    /// The subset whose cluster was stopped, and that have not booted since.
    of_earlier_cluster: BTreeSet<usize>,
}

impl OldFolders {
    /// Stops a node, and leaves its folder on the machine.
    pub(super) fn retire(&mut self, node: usize) {
        nodes::kill(node);
        nodes::with(node, |node| node.membership = Membership::Spare);
        self.machines.insert(node);
        self.of_earlier_cluster.remove(&node);
    }

    pub(super) fn retire_cluster(&mut self) {
        let members = nodes::cluster();
        members.iter().for_each(|node| self.retire(*node));
        if let [only] = members[..] {
            // It would be a majority by itself. The manual forbids that start.
            self.machines.remove(&only);
        } else {
            self.of_earlier_cluster.extend(members);
        }
    }

    /// The machines that could boot an old node.
    pub(super) fn all(&self) -> Vec<usize> {
        spare(&self.machines)
    }

    pub(super) fn of_earlier_cluster(&self) -> Vec<usize> {
        spare(&self.of_earlier_cluster)
    }

    /// The machine's folder is replaced.
    pub(super) fn forget(&mut self, node: usize) {
        self.machines.remove(&node);
        self.of_earlier_cluster.remove(&node);
    }

    /// Only one runs at a time, because several could be a majority of their cluster.
    pub(super) fn boot(&mut self, node: usize) {
        self.stop();
        self.of_earlier_cluster.remove(&node);
        nodes::with(node, |node| node.membership = Membership::Old);
        nodes::with(node, Node::start);
    }

    pub(super) fn stop(&mut self) {
        running_old_node().into_iter().for_each(|node| self.retire(node));
    }
}

pub(super) fn running_old_node() -> Option<usize> {
    nodes::all().find(|node| nodes::with(*node, |node| node.membership == Membership::Old))
}

fn spare(machines: &BTreeSet<usize>) -> Vec<usize> {
    let is_spare = |node: &usize| nodes::with(*node, |node| node.membership == Membership::Spare);
    machines.iter().copied().filter(is_spare).collect()
}
