//! Accounts for the CPU time that other programs took from the test. That can explain a missed deadline, but never a
//! safety violation.

use std::ops::RangeInclusive;

use super::{Check, Doubt, Validity};

/// The most by which a stall extends a bound in a run that passes.
const MAX_STALL_NS: i64 = 3_000_000_000;

/// Returns for how long the machine stalled between two times.
type Stall<'a> = dyn Fn(i64, i64) -> i64 + 'a;

/// What the harness measured, in nanoseconds of the history's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Starvation {
    /// The periods in which the machine was starved, for runs of earlier releases. They measured no stalls.
    pub periods: Vec<RangeInclusive<i64>>,
    /// The intervals in which the machine stalled, in order. They do not overlap.
    pub stalls: Vec<RangeInclusive<i64>>,
}

impl Starvation {
    /// The maximum total duration of the phases after the faults: recovery, finishing the shards, and the final reads.
    pub const RECOVERY_NS: i64 = 180_000_000_000;

    /// The shortest of those phases, in which gossip converges.
    pub(super) const CONVERGENCE_NS: i64 = 15_000_000_000;

    /// If starvation in the `window` before `time` can explain a missed deadline, returns `missed` with that reason.
    ///
    /// The machine must have stalled for a quarter of the window, or of a shorter phase at its end.
    /// The deadlines have a larger margin.
    pub fn explain(&self, missed: &str, time: i64, window: i64) -> Option<String> {
        let overlaps =
            |period: &RangeInclusive<i64>| *period.start() <= time && time.saturating_sub(window) <= *period.end();
        let mut phases = [Self::CONVERGENCE_NS, Self::RECOVERY_NS / 3, window].into_iter();
        let stalled = phases.any(|phase| phase <= window && self.stall(time.saturating_sub(phase), time) > phase / 4);
        (stalled || self.periods.iter().any(overlaps)).then(|| starved(missed))
    }

    /// For how long the machine stalled between two times.
    pub(super) fn stall(&self, from: i64, to: i64) -> i64 {
        let later = &self.stalls[self.stalls.partition_point(|stall| *stall.end() < from)..];
        let overlapping = later.iter().take_while(|stall| *stall.start() <= to);
        overlapping.map(|stall| to.min(*stall.end()).saturating_sub(from.max(*stall.start())).max(0)).sum()
    }

    /// Runs a check that extends its bounds by the stall between two times.
    /// If it passes only because of a stall of more than [`MAX_STALL_NS`], its result is unknown:
    /// the service may have stalled too.
    pub(super) fn with_stalls(&self, check: impl Fn(&Stall<'_>) -> Check) -> Check {
        let strict = check(&|from, to| self.stall(from, to).min(MAX_STALL_NS));
        let Some(first) = strict.violations.first() else { return strict };
        let mut lenient = check(&|from, to| self.stall(from, to));
        if lenient.violations.is_empty() {
            lenient.add_doubt(Doubt::TooLittleEvidence, starved(&first.message));
        }
        lenient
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
        if let Some(note) = first.filter(|_| check.violations.is_empty()) {
            check.validity = Validity::Unknown;
            check.add_doubt(Doubt::TooLittleEvidence, note);
        }
        check
    }
}

pub(super) fn starved(missed: &str) -> String {
    format!("{missed}, but the machine was starved of CPU")
}
