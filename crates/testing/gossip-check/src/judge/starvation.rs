//! The one rule for a test machine from which other programs took CPU time.
//!
//! A time bound grows by the measured stall. A period counts as stalled entirely if more than a quarter of it was.
//! A run passes only if it needs at most 3 s of that. A miss that needs more is too little evidence,
//! because the service may have stalled too. Checks of safety take no stall into account.

use std::ops::RangeInclusive;

use super::{Check, Doubt};
use crate::allowances::Allowance;
use crate::periods::{Stall, is_stalled};
use crate::rules::Rule;

/// What the harness measured, in nanoseconds of the history's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Starvation {
    /// The intervals in which the machine stalled, in order. They do not overlap.
    pub stalls: Vec<RangeInclusive<i64>>,
}

impl Starvation {
    /// Runs a check that extends its bounds by the stall.
    pub(super) fn judge(&self, check: impl Fn(&Stall<'_>) -> Check) -> Check {
        let strict = check(&|from, to| self.measured(from, to).min(Allowance::Stall.nanos()));
        let Some(miss) = strict.violations.first() else { return strict };

        let mut lenient = check(&|from, to| self.counted(from, to));
        if lenient.violations.is_empty() {
            lenient.fail_with_doubt(Rule::Starved, Doubt::TooLittleEvidence, starved(&miss.message));
        }
        lenient
    }

    /// Applies the rule to a deadline that a tier checks by itself, and that was missed at `time`.
    /// If starvation explains that, returns `missed` with the reason.
    pub fn explain(&self, missed: &str, time: i64) -> Option<String> {
        let stall = |from, to| self.counted(from, to);
        has_stalled_phase(&stall, time, Allowance::AllPhases.nanos()).then(|| starved(missed))
    }

    /// For how long the machine stalled between two times.
    fn measured(&self, from: i64, to: i64) -> i64 {
        let later = &self.stalls[self.stalls.partition_point(|stall| *stall.end() < from)..];
        let overlapping = later.iter().take_while(|stall| *stall.start() <= to);
        overlapping.map(|stall| to.min(*stall.end()).saturating_sub(from.max(*stall.start())).max(0)).sum()
    }

    /// How much of the time between two moments counts as stalled.
    fn counted(&self, from: i64, to: i64) -> i64 {
        let length = to.saturating_sub(from).max(0);
        let measured = self.measured(from, to);

        let exceeds_share = measured.saturating_mul(100) > length.saturating_mul(Allowance::StalledShare.amount());
        if exceeds_share { length } else { measured }
    }
}

/// Whether the `window` before `time` is stalled, or a shorter phase at its end.
/// A history does not show in which phase a deadline was missed.
pub(crate) fn has_stalled_phase(stall: &Stall<'_>, time: i64, window: i64) -> bool {
    let phases = [Allowance::ConvergencePhase.nanos(), Allowance::LongestPhase.nanos(), window];
    phases.into_iter().any(|phase| phase <= window && is_stalled(stall, time.saturating_sub(phase), time))
}

fn starved(missed: &str) -> String {
    format!("{missed}, but the machine was starved of CPU")
}
