//! The leader's lease clock.

use std::time::Duration;

use crate::ids::Stamp;
use crate::time::Time;

/// The leader's lease clock. It continues from the last applied timestamp, at the rate of the leader's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaseClock {
    base: Stamp,
    since: Time,
    last: Stamp,
}

impl LeaseClock {
    /// Continues from `applied`, the newest timestamp in the log.
    pub(super) fn take_over(applied: Stamp, now: Time) -> Self {
        LeaseClock { base: applied, since: now, last: applied }
    }

    /// The timestamp for a new proposal. It never decreases.
    pub(super) fn stamp(&mut self, now: Time) -> Stamp {
        self.last = self.last.max(self.read(now));
        self.last
    }

    /// The current value.
    pub(super) fn read(&self, now: Time) -> Stamp {
        let elapsed = u64::try_from((now - self.since).as_millis()).unwrap_or(u64::MAX);
        self.base.after(elapsed)
    }

    /// The local time at which the clock reaches `stamp`.
    pub(super) fn when(&self, stamp: Stamp) -> Time {
        self.since + Duration::from_millis(stamp.since(self.base))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continues_from_the_last_applied_timestamp() {
        let mut clock = LeaseClock::take_over(Stamp(700), Time::from_millis(50));
        assert_eq!(clock.stamp(Time::from_millis(50)), Stamp(700));
        assert_eq!(clock.stamp(Time::from_millis(80)), Stamp(730));
        assert_eq!(clock.when(Stamp(730)), Time::from_millis(80));
    }

    #[test]
    fn never_decreases() {
        let mut clock = LeaseClock::take_over(Stamp(10), Time::from_millis(100));
        assert_eq!(clock.stamp(Time::from_millis(200)), Stamp(110));
        assert_eq!(clock.stamp(Time::from_millis(150)), Stamp(110));
    }
}
