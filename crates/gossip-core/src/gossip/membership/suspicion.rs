//! A suspicion's timeout and confirmations.

use std::collections::BTreeSet;
use std::time::Duration;

use super::config::Config;
use super::member::NodeId;
use crate::time::Time;

/// How long a suspicion with `confirmations` lasts in a cluster of `nodes` (Lifeguard, section IV.B):
/// `max(min, max - (max - min) * log(C + 1) / log(K + 1))` with `min = alpha * max(1, log10 n) * probe_interval` and
/// `max = beta * min`. K is at most `n - 2`: neither this node nor the suspect can confirm.
pub fn suspicion_timeout(config: &Config, nodes: usize, confirmations: usize) -> Duration {
    let scale = (nodes.max(1) as f64).log10().max(1.0);
    let min = config.probe_interval.mul_f64(config.suspicion_alpha * scale);
    let wanted = config.suspicion_confirmations.min(nodes.saturating_sub(2));
    if confirmations >= wanted {
        return min;
    }
    let max = min.mul_f64(config.suspicion_beta.max(1.0));
    let share = (confirmations as f64 + 1.0).ln() / (wanted as f64 + 1.0).ln();
    max - (max - min).mul_f64(share)
}

/// This node's suspicion of one peer.
#[derive(Clone, Debug)]
pub(super) struct Suspicion {
    started: Time,
    nodes: usize,
    first: NodeId,
    confirmed_by: BTreeSet<NodeId>,
    /// A peer has reported the node as dead, which counts as all confirmations.
    reported_dead: bool,
    deadline: Time,
}

impl Suspicion {
    pub(super) fn new(config: &Config, nodes: usize, by: NodeId, now: Time) -> Self {
        Suspicion {
            started: now,
            nodes,
            first: by,
            confirmed_by: BTreeSet::new(),
            reported_dead: false,
            deadline: now + suspicion_timeout(config, nodes, 0),
        }
    }

    pub(super) fn deadline(&self) -> Time {
        self.deadline
    }

    /// The number of independent confirmations.
    pub(super) fn confirmations(&self) -> usize {
        self.confirmed_by.len()
    }

    /// The originator to report when `sender` forwards this suspicion: `sender` if its own probe failed,
    /// otherwise the node that first raised it. Confirmations must be independent,
    /// so forwarding does not count as one (Lifeguard, section IV.B).
    pub(super) fn accuser(&self, sender: NodeId) -> NodeId {
        if self.confirmed_by.contains(&sender) { sender } else { self.first }
    }

    /// Records another node that suspects the peer, if that still shortens the timeout.
    /// Returns whether it was recorded.
    pub(super) fn confirm(&mut self, config: &Config, by: NodeId) -> bool {
        let counts = by != self.first
            && !self.reported_dead
            && self.confirmed_by.len() < config.suspicion_confirmations
            && self.confirmed_by.insert(by);
        if counts {
            self.deadline = self.started + suspicion_timeout(config, self.nodes, self.confirmed_by.len());
        }
        counts
    }

    /// Handles a report that the node is dead: the minimum timeout applies.
    pub(super) fn report_dead(&mut self, config: &Config) {
        self.reported_dead = true;
        self.deadline = self.started + suspicion_timeout(config, self.nodes, usize::MAX);
    }

    /// Extends the timeout by the time for which this node was paused.
    pub(super) fn delay(&mut self, by: Duration) {
        self.started = self.started + by;
        self.deadline = self.deadline + by;
    }
}
