//! Client options.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::{Clock, SharedClock, SystemClock};

/// The default drift margin. A holder treats its lease as shorter by this fraction, because clocks
/// run at different rates.
pub const DRIFT_MARGIN: f64 = 0.1;

/// A suitable value for [`Client::with_stall_limit`](crate::Client::with_stall_limit): five minutes.
pub const STALL_LIMIT: Duration = Duration::from_secs(5 * 60);

/// A longer time has the same effect, but would overflow clocks and gRPC's timeouts.
pub(crate) const LONGEST_TIME: Duration = Duration::from_hours(100 * 365 * 24);

/// A client's settings. The defaults suit a worker.
#[derive(Clone, Debug)]
pub struct Options {
    /// The namespace for runs. Default: `default`.
    pub tenant: String,
    /// The time limit for a call, including retries but not queueing. Default: 10 s.
    pub deadline: Duration,
    /// The time limit for one attempt, not including queueing. The client then tries another node, but still accepts
    /// a late response. Membership changes and leadership transfers use the whole deadline instead. Default: 1 s.
    pub attempt: Duration,
    /// The time limit for connecting, capped at three quarters of `attempt`. Default: 1 s.
    pub connect: Duration,
    /// The maximum number of retries. With 0, each call is sent once. Default: as many as the deadline allows.
    pub retries: u32,
    /// The fraction by which the holder shortens its lease to allow for clock drift, from 0 to 1.
    /// Default: [`DRIFT_MARGIN`].
    pub drift_margin: f64,
    /// The clock used to track lease expiry. Default: the system clock.
    pub clock: SharedClock,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            tenant: "default".into(),
            deadline: Duration::from_secs(10),
            attempt: Duration::from_secs(1),
            connect: Duration::from_secs(1),
            retries: u32::MAX,
            drift_margin: DRIFT_MARGIN,
            clock: Arc::new(SystemClock),
        }
    }
}

impl Options {
    /// The default options with this tenant.
    pub fn tenant(tenant: impl Into<String>) -> Self {
        Options { tenant: tenant.into(), ..Options::default() }
    }

    /// Replaces the clock.
    #[must_use]
    pub fn clock(self, clock: impl Clock + 'static) -> Self {
        Options { clock: Arc::new(clock), ..self }
    }

    /// The same options, with times that clocks and sockets accept.
    pub(crate) fn limited(self) -> Self {
        let deadline = self.deadline.min(LONGEST_TIME);
        let attempt = self.attempt.min(LONGEST_TIME);
        // A connection must fail before its attempt does. Only then is it certain that nothing was sent.
        let connect = self.connect.min(attempt.mul_f64(0.75));
        Options { deadline, attempt, connect, ..self }
    }
}
