//! When to replace the connection to an endpoint whose node cannot serve.

use std::time::Duration;

use tokio::time::Instant;

use super::FIRST_PAUSE;

#[derive(Clone, Copy, Debug)]
pub(super) struct Failing {
    last_failure: Instant,
    reconnect_at: Instant,
    pause: Duration,
}

impl Failing {
    /// The pause between new connections doubles up to this limit, so that handshakes do not add to an overload.
    pub(super) const LONGEST_PAUSE: Duration = Duration::from_secs(4);

    pub(super) fn new(tolerance: Duration) -> Self {
        let now = Instant::now();
        Failing { last_failure: now, reconnect_at: now + tolerance, pause: FIRST_PAUSE }
    }

    /// Records a failure, and returns whether a new connection is due.
    pub(super) fn is_due(&mut self, tolerance: Duration) -> bool {
        if self.last_failure.elapsed() > Self::LONGEST_PAUSE {
            *self = Failing::new(tolerance);
        }
        self.last_failure = Instant::now();
        let is_due = self.reconnect_at <= self.last_failure;
        if is_due {
            self.pause = (self.pause * 2).min(Self::LONGEST_PAUSE);
            self.reconnect_at = self.last_failure + self.pause;
        }
        is_due
    }
}
