//! Settings of the failure detector.

use std::time::Duration;

/// Settings of the failure detector. The same on every node of a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The interval between probes (SWIM's protocol period). Scaled by the local health multiplier.
    pub probe_interval: Duration,
    /// The timeout of a direct probe, after which indirect probes start. Shorter than the interval, and also scaled.
    pub probe_timeout: Duration,
    /// The number of peers that are asked to probe indirectly.
    pub indirect_probes: usize,
    /// Alpha: the shortest suspicion is `alpha * max(1, log10 n) * probe_interval`.
    pub suspicion_alpha: f64,
    /// Beta: the longest suspicion, without a confirmation, is `beta` times the shortest.
    pub suspicion_beta: f64,
    /// K: the number of confirmations that reduces the suspicion timeout from its maximum to its minimum.
    pub suspicion_confirmations: usize,
    /// The highest local health score. Intervals and timeouts are multiplied by at most `max_health + 1`.
    pub max_health: u32,
    /// The interval of dedicated gossip messages, in addition to piggybacking on probes.
    pub gossip_interval: Duration,
    /// The number of recipients in each gossip interval.
    pub gossip_fanout: usize,
    /// Lambda: each membership update is sent `lambda * ceil(log10(n + 1))` times by each node.
    pub retransmit: u32,
    /// The maximum number of membership updates piggybacked on one message.
    pub piggyback: usize,
    /// How long a dead or departed node stays in the member list, so that stale membership updates do not re-add it.
    pub memory: Duration,
}

impl Config {
    /// How long a probing node with the worst local health waits for indirect probes. The relaying nodes do not know
    /// its health, so they assume this.
    pub(super) fn max_indirect_wait(&self) -> Duration {
        self.probe_interval.saturating_sub(self.probe_timeout).saturating_mul(self.max_health + 1)
    }
}

impl Default for Config {
    /// The settings of the Lifeguard paper, with the LAN intervals of memberlist.
    fn default() -> Self {
        Config {
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            indirect_probes: 3,
            suspicion_alpha: 5.0,
            suspicion_beta: 6.0,
            suspicion_confirmations: 3,
            max_health: 8,
            gossip_interval: Duration::from_millis(200),
            gossip_fanout: 3,
            retransmit: 4,
            piggyback: 12,
            memory: Duration::from_secs(24 * 3600),
        }
    }
}
