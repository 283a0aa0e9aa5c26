//! Scenarios with one faulty node, and their effect on the healthy nodes.
//!
//! `gossip-bench` also uses this file.

use std::time::Duration;

use gossip_core::gossip::Event;
use gossip_core::gossip::membership::NodeId;

use super::net::{Net, Plan};

const SECOND: Duration = Duration::from_secs(1);

pub(crate) const FAULTY: NodeId = 2;

/// False suspicions and false deaths of healthy nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FalsePositives {
    /// How often a healthy node was suspected by a healthy one.
    pub(crate) suspicions: usize,
    /// How often a healthy node was declared dead by a healthy one.
    pub(crate) deaths: usize,
    /// How often a healthy node was suspected by a faulty one.
    pub(crate) suspicions_by_faulty: usize,
    /// How often a healthy node was declared dead by a faulty one.
    pub(crate) deaths_by_faulty: usize,
}

/// Counts the false positives about healthy nodes since the counters were last reset.
pub(crate) fn false_positives(net: &Net, is_healthy: impl Fn(NodeId) -> bool) -> FalsePositives {
    let mut false_positives = FalsePositives::default();
    for (_, by, event) in &net.events {
        let count = match event {
            Event::MemberSuspect(node) if is_healthy(*node) && is_healthy(*by) => &mut false_positives.suspicions,
            Event::MemberSuspect(node) if is_healthy(*node) => &mut false_positives.suspicions_by_faulty,
            Event::MemberDead(node) if is_healthy(*node) && is_healthy(*by) => &mut false_positives.deaths,
            Event::MemberDead(node) if is_healthy(*node) => &mut false_positives.deaths_by_faulty,
            _ => continue,
        };
        *count += 1;
    }
    false_positives
}

/// One node pauses for 4 s of every 6 s for two minutes. One more minute lets delayed effects appear.
pub(crate) fn stalling(nodes: u64, plan: Plan) -> FalsePositives {
    let mut net = Net::joined(nodes, plan);
    for _ in 0..20 {
        net.stall(FAULTY, 4 * SECOND);
        net.run(6 * SECOND);
    }
    net.run(60 * SECOND);
    false_positives(&net, |node| node != FAULTY)
}

/// Delays every message to and from one node by `longer` for two minutes.
pub(crate) fn slow(nodes: u64, plan: Plan, longer: Duration) -> FalsePositives {
    let mut net = Net::joined(nodes, plan);
    net.slow.insert(FAULTY, longer);
    net.run(120 * SECOND);
    false_positives(&net, |node| node != FAULTY)
}

/// The direction in which a node is partitioned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// The node cannot receive.
    Inbound,
    /// The node cannot send.
    Outbound,
}

/// The false positives during a three-minute one-way partition, and in the minute after it.
#[derive(Debug)]
pub(crate) struct OneWay {
    pub(crate) during: FalsePositives,
    pub(crate) healing: FalsePositives,
    pub(crate) net: Net,
}

/// Drops all messages to one node, or all from it, for three minutes, then allows one minute for recovery.
pub(crate) fn one_way(nodes: u64, plan: Plan, cut: Cut) -> OneWay {
    let mut net = Net::joined(nodes, plan);
    for id in (1..=nodes).filter(|id| *id != FAULTY) {
        net.cut.insert(if cut == Cut::Inbound { (id, FAULTY) } else { (FAULTY, id) });
    }
    net.run(180 * SECOND);
    let during = false_positives(&net, |node| node != FAULTY);
    net.cut.clear();
    net.reset_counters();
    net.run(60 * SECOND);
    OneWay { during, healing: false_positives(&net, |node| node != FAULTY), net }
}
