//! The monotonic clock that a worker uses to track lease expiry.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use tokio::runtime::Handle;

/// A time on the monotonic clock that a holder uses for its leases, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment(u64);

// A lease keeps running while a laptop sleeps, so the holder's clock must keep running too.
#[cfg(any(target_os = "linux", target_os = "android"))]
const CLOCK: ClockId = ClockId::CLOCK_BOOTTIME;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const CLOCK: ClockId = ClockId::CLOCK_MONOTONIC;

impl Moment {
    /// The current time on the system clock, which keeps running while the machine is suspended.
    pub fn now() -> Self {
        let now = clock_gettime(CLOCK).expect("every supported system has this clock");
        Moment(now.tv_sec() as u64 * 1_000_000_000 + now.tv_nsec() as u64)
    }

    /// Creates a moment from nanoseconds since the clock's zero.
    pub const fn from_nanos(nanos: u64) -> Self {
        Moment(nanos)
    }

    /// Nanoseconds since the clock's zero. For the system clock, that is boot time.
    pub fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns this moment plus `by`.
    #[must_use]
    pub fn after(self, by: Duration) -> Self {
        Moment(self.0.saturating_add(nanos(by)))
    }

    /// Returns this moment minus `by`, saturating at the clock's zero.
    #[must_use]
    pub fn before(self, by: Duration) -> Self {
        Moment(self.0.saturating_sub(nanos(by)))
    }

    /// The latest multiple of `step` that is not after this moment.
    pub(crate) fn round_down(self, step: Duration) -> Self {
        Moment(self.0 - self.0 % nanos(step).max(1))
    }

    /// The time elapsed since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: Moment) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// A client's source of time. Implement it for tests and fault injection.
pub trait Clock: Send + Sync + fmt::Debug {
    /// The current time. It must never decrease.
    fn now(&self) -> Moment;
}

/// The system's clock: [`Moment::now`].
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Moment {
        Moment::now()
    }
}

/// A shared clock.
pub(crate) type SharedClock = Arc<dyn Clock>;

/// Reads a clock in the context of one runtime. A test's clock may use tokio's time, which differs between runtimes.
#[derive(Debug)]
pub(crate) struct RuntimeClock {
    pub(crate) clock: SharedClock,
    pub(crate) runtime: Handle,
}

impl Clock for RuntimeClock {
    fn now(&self) -> Moment {
        // Entering a runtime would panic while a thread exits.
        let _entered = Handle::try_current().is_ok().then(|| self.runtime.enter());
        self.clock.now()
    }
}

/// Returns the time until which a holder may rely on a lease. The lease is measured from when the request was `sent`,
/// and is shortened by the fraction `drift_margin`.
pub fn believed_until(sent: Moment, lease: Duration, drift_margin: f64) -> Moment {
    sent.after(without_margin(lease, drift_margin))
}

/// The part of a lease that its holder may rely on.
pub(crate) fn without_margin(lease: Duration, drift_margin: f64) -> Duration {
    lease.mul_f64(1.0 - drift_margin.clamp(0.0, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holder_stops_early_by_the_drift_margin() {
        let sent = Moment(5_000_000_000);
        assert_eq!(believed_until(sent, Duration::from_secs(10), 0.1), Moment(14_000_000_000));
        assert_eq!(believed_until(sent, Duration::from_secs(10), 2.0), sent);
    }

    #[test]
    fn moments_order_and_saturate() {
        let now = Moment::now();
        let later = now.after(Duration::from_secs(60));
        assert!(later > now && later.since(now) == Duration::from_secs(60));
        assert_eq!(now.since(later), Duration::ZERO);
        assert_eq!(Moment(5).before(Duration::from_secs(1)), Moment(0));
        assert_eq!(now.after(Duration::MAX), Moment(u64::MAX));
    }
}
