//! When a majority was healthy, which is the condition of A1 to A4 in every tier.
//!
//! A majority is healthy while each of its nodes votes, has no fault that disables it, and reaches all the others.
//! A tier describes each [`Moment`] from its own record of the faults.

use std::collections::BTreeMap;

/// A set of nodes, with one bit for each index.
pub type Nodes = u32;

/// The set of these indexes.
pub fn set_of(indexes: impl IntoIterator<Item = usize>) -> Nodes {
    indexes.into_iter().fold(0, |nodes, index| nodes | 1 << index)
}

/// The indexes in a set, in ascending order.
pub fn indexes(nodes: Nodes) -> impl Iterator<Item = usize> {
    (0..nodes.bit_width() as usize).filter(move |index| nodes >> index & 1 == 1)
}

/// The cluster at one time.
#[derive(Clone, Copy, Debug)]
pub struct Moment<'a> {
    /// The number of members, with or without a vote.
    pub members: usize,
    /// The members that vote, and have no fault that disables them.
    pub healthy_voters: Nodes,
    /// For each node, those that it cannot reach. Either direction disconnects two nodes.
    pub unreachable: &'a [Nodes],
}

impl Moment<'_> {
    /// The smallest majorities that are healthy.
    pub fn healthy_majorities(self) -> impl Iterator<Item = Nodes> {
        self.healthy_sets(self.members / 2 + 1)
    }

    fn healthy_sets(self, size: usize) -> impl Iterator<Item = Nodes> {
        let is_healthy = move |set: Nodes| set & self.healthy_voters == set;
        let is_connected = move |set: Nodes| indexes(set).all(|node| self.unreachable[node] & set == 0);
        let sets = (0..=self.healthy_voters).filter(move |set| set.count_ones() as usize == size);
        sets.filter(move |set| is_healthy(*set) && is_connected(*set))
    }
}

/// A period in which one majority was healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window<T> {
    pub majority: Nodes,
    pub from: T,
    pub to: T,
}

/// Since when each majority has been healthy. `T` is the tier's time.
#[derive(Clone, Debug)]
pub struct Majorities<T> {
    nodes: usize,
    since: BTreeMap<Nodes, T>,
}

impl<T: Copy> Majorities<T> {
    /// For a cluster with at most this many members.
    pub fn new(nodes: usize) -> Self {
        Majorities { nodes, since: BTreeMap::new() }
    }

    /// Adds the next moment, and returns the windows that it ends.
    ///
    /// While the cluster is smaller than usual, a majority of its usual size still counts. Its window therefore lasts
    /// through the change.
    pub fn record(&mut self, now: T, moment: Moment<'_>) -> Vec<Window<T>> {
        let mut earlier = std::mem::take(&mut self.since);
        let sizes = moment.members / 2 + 1..=self.nodes / 2 + 1;
        for majority in sizes.flat_map(|size| moment.healthy_sets(size)) {
            self.since.insert(majority, earlier.remove(&majority).unwrap_or(now));
        }
        earlier.into_iter().map(|(majority, from)| Window { majority, from, to: now }).collect()
    }

    /// The majorities that are healthy now, each with the start of its window.
    pub fn healthy(&self) -> impl Iterator<Item = (Nodes, T)> {
        self.since.iter().map(|(majority, since)| (*majority, *since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moment(members: usize, healthy_voters: Nodes, unreachable: &[Nodes]) -> Moment<'_> {
        Moment { members, healthy_voters, unreachable }
    }

    #[test]
    fn a_majority_needs_healthy_voters_that_reach_each_other() {
        let healthy = |moment: Moment<'_>| Vec::from_iter(moment.healthy_majorities());
        assert_eq!(healthy(moment(3, 0b111, &[0; 3])), [0b011, 0b101, 0b110]);
        assert_eq!(healthy(moment(3, 0b111, &[0b010, 0, 0])), [0b101, 0b110]);
        assert_eq!(healthy(moment(3, 0b101, &[0; 3])), [0b101]);
        assert_eq!(healthy(moment(4, 0b0101, &[0; 4])), []);
    }

    #[test]
    fn a_window_lasts_while_the_cluster_shrinks_and_ends_with_a_fault() {
        let mut majorities = Majorities::new(5);
        assert_eq!(majorities.record(1, moment(5, 0b111, &[0; 5])), []);
        assert_eq!(majorities.record(2, moment(3, 0b111, &[0; 5])), []);

        let ended = majorities.record(3, moment(3, 0b011, &[0; 5]));
        assert!(ended.contains(&Window { majority: 0b111, from: 1, to: 3 }), "{ended:?}");
        assert_eq!(Vec::from_iter(majorities.healthy()), [(0b011, 2)]);
    }
}
