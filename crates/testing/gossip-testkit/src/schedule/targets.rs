//! The nodes and links that a step hits.

use std::collections::BTreeSet;

use super::{Action, Change, FaultTarget, PartitionShape, SlowNodes};

impl FaultTarget {
    /// The node's index. For the leader or a follower it is the fallback.
    pub fn node(self) -> usize {
        let (FaultTarget::Node(node) | FaultTarget::Leader(node) | FaultTarget::Follower(node)) = self;
        node
    }

    fn under(self, leader: Option<usize>) -> usize {
        match self {
            FaultTarget::Leader(node) => leader.unwrap_or(node),
            FaultTarget::Follower(node) if leader == Some(node) => usize::from(node == 0),
            FaultTarget::Follower(node) | FaultTarget::Node(node) => node,
        }
    }
}

impl Action {
    fn targets_mut(&mut self) -> Vec<&mut FaultTarget> {
        use {Action as A, PartitionShape as P};
        match self {
            A::StartPartition(P::Isolate(who) | P::Deaf(who) | P::Mute(who) | P::Bridge(who), _)
            | A::SlowSync(SlowNodes::One(who), _)
            | A::SlowDisk(SlowNodes::One(who), _)
            | A::Shrink(who)
            | A::DamageDisk(who, _)
            | A::StartClientFault(who, _) => vec![who],
            A::Kill(who) | A::PowerLoss(who) | A::Pause(who) | A::Upgrade(who) | A::Downgrade(who) => {
                who.iter_mut().collect()
            }
            A::Reconfigure(Change::Add { first, .. } | Change::Remove { first, .. } | Change::Wipe { first, .. }) => {
                vec![first]
            }
            A::Custom(step) => step.nodes.iter_mut().collect(),
            A::Skew(skews) => skews.iter_mut().map(|(who, _)| who).collect(),
            A::StartPartition(P::Halves(_) | P::Ring(_), _)
            | A::SlowSync(SlowNodes::All | SlowNodes::Followers, _)
            | A::SlowDisk(SlowNodes::All | SlowNodes::Followers, _)
            | A::PauseWorkers(_)
            | A::StopPartition
            | A::NarrowLinks(_)
            | A::WidenLinks
            | A::ArmPoint(_)
            | A::ReleasePoint
            | A::Start
            | A::StartFollowers
            | A::ResetSync
            | A::ResetDisk
            | A::Resume
            | A::ResumeWorkers
            | A::ResetClock
            | A::Grow
            | A::Reconfigure(Change::Replace)
            | A::StopClientFault => Vec::new(),
        }
    }

    /// Replaces each leader and follower by a node. `find_leader` is awaited only if the action has such a target.
    pub async fn resolve(&mut self, find_leader: impl Future<Output = Option<usize>>) {
        let mut unresolved = self.targets_mut();
        unresolved.retain(|who| !matches!(who, FaultTarget::Node(_)));
        if unresolved.is_empty() {
            return;
        }
        let leader = find_leader.await;
        for who in unresolved {
            *who = FaultTarget::Node(who.under(leader));
        }
        if let Action::Skew(skews) = self {
            // The skews are stored as a map, which has one entry for each node.
            let mut seen = BTreeSet::new();
            skews.retain(|(who, _)| seen.insert(who.node()));
        }
    }
}

impl PartitionShape {
    /// The links that are cut in a cluster of this size, as (from, to) pairs.
    pub fn links(&self, nodes: usize) -> BTreeSet<(usize, usize)> {
        let pairs = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
        pairs.filter(|&(from, to)| from != to && self.cuts(from, to)).collect()
    }

    fn cuts(&self, from: usize, to: usize) -> bool {
        match self {
            PartitionShape::Halves(side) => side.contains(&from) != side.contains(&to),
            PartitionShape::Isolate(who) => from == who.node() || to == who.node(),
            PartitionShape::Deaf(who) => to == who.node(),
            PartitionShape::Mute(who) => from == who.node(),
            PartitionShape::Bridge(who) => {
                let bridge = who.node();
                // The other nodes alternate between the two sides.
                let side = |node: usize| (node + usize::from(node > bridge)) % 2;
                from != bridge && to != bridge && side(from) != side(to)
            }
            PartitionShape::Ring(order) => {
                let mut neighbours = order.iter().zip(order.iter().cycle().skip(1));
                !neighbours.any(|(&a, &b)| (a, b) == (from, to) || (b, a) == (from, to))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;
    use crate::schedule::{Nemesis, Planner, Shape};

    #[test]
    fn each_node_of_a_ring_reaches_only_its_neighbours() {
        let cut = [(2, 4), (2, 1), (0, 1), (0, 3), (4, 3)].into_iter().flat_map(|(a, b)| [(a, b), (b, a)]);
        assert_eq!(PartitionShape::Ring(vec![2, 0, 4, 1, 3]).links(5), cut.collect());
    }

    #[tokio::test]
    async fn resolving_replaces_the_leader_or_a_follower_and_nothing_else() {
        let shape = Shape { nodes: 3, workers: 10, time_limit_ms: 120_000, lease_ms: 2_000 };
        for nemesis in Nemesis::matrix() {
            for step in Planner::default().build(nemesis, 1, shape).steps {
                for leader in [None, Some(1)] {
                    let mut expected = step.action.value();
                    for name in ["\"n1\"", "\"n2\"", "\"n3\""] {
                        expected = expected.replace(&format!("[:leader {name}]"), leader.map_or(name, |_| "\"n2\""));
                        let follower = if leader.is_some() && name == "\"n2\"" { "\"n1\"" } else { name };
                        expected = expected.replace(&format!("[:follower {name}]"), follower);
                    }
                    let mut action = step.action.clone();
                    action.resolve(ready(leader)).await;
                    assert_eq!(action.value(), expected);
                }
            }
        }
    }
}
