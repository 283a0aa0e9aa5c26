//! Local health: this node's estimate of whether it is slow itself.

use std::time::Duration;

/// The local health multiplier of Lifeguard (section IV.A). Probe intervals and timeouts are multiplied by `score + 1`,
/// so that a slow node gives its peers more time instead of suspecting them. 0 is healthy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Health {
    score: u32,
    worst: u32,
}

impl Health {
    pub(super) fn new(worst: u32) -> Self {
        Health { score: 0, worst }
    }

    pub(super) fn score(self) -> u32 {
        self.score
    }

    pub(super) fn decrease(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    pub(super) fn increase(&mut self, by: u32) {
        self.score = self.score.saturating_add(by).min(self.worst);
    }

    pub(super) fn scale(self, length: Duration) -> Duration {
        length.saturating_mul(self.score + 1)
    }
}
