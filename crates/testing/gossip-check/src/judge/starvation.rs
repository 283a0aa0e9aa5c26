//! Accounts for CPU starvation of the test machine. It can explain a missed deadline, but never a safety violation.

use std::ops::RangeInclusive;

use super::{Check, Validity};

/// What the harness measured, in nanoseconds of the history's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Starvation {
    /// The periods in which the machine was starved.
    pub periods: Vec<RangeInclusive<i64>>,
    /// The intervals in which the machine stalled. They do not overlap.
    pub stalls: Vec<RangeInclusive<i64>>,
}

impl Starvation {
    /// The maximum total duration of the phases after the faults: recovery, finishing the shards, and the final reads.
    pub const RECOVERY_NS: i64 = 180_000_000_000;

    /// If the machine was starved in the `window` before `time`, returns `missed` with that reason.
    pub fn explain(&self, missed: &str, time: i64, window: i64) -> Option<String> {
        let overlaps =
            |period: &RangeInclusive<i64>| *period.start() <= time && time.saturating_sub(window) <= *period.end();
        self.periods.iter().any(overlaps).then(|| format!("{missed}, but the machine was starved of CPU"))
    }

    /// For how long the machine stalled between two times.
    pub(super) fn stall(&self, from: i64, to: i64) -> i64 {
        self.stalls.iter().map(|stall| to.min(*stall.end()).saturating_sub(from.max(*stall.start())).max(0)).sum()
    }

    /// Removes the violations of a liveness check that starvation explains. The check is then never reported as valid.
    pub(super) fn excuse(&self, mut check: Check, window: i64) -> Check {
        let mut first = None;
        check.violations.retain(|violation| {
            let explained = self.explain(&violation.message, violation.time, window);
            let stands = explained.is_none();
            first = first.take().or(explained);
            stands
        });
        match first {
            Some(note) if check.violations.is_empty() => {
                Check { validity: Validity::Unknown, required: true, note: Some(note), ..check }
            }
            _ => check,
        }
    }
}
