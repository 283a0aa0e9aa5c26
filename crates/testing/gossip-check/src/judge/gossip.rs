//! Merges the parts of invariant G2 into one check.

use super::starvation::has_stalled_phase;
use super::{Check, Options, Validity};
use crate::allowances::Allowance;
use crate::facts::Facts;
use crate::guarantees::Invariant::G2;
use crate::invariants::g2;
use crate::periods::Stall;

pub(super) fn check(facts: &Facts<'_>, bounds: g2::Bounds, options: &Options, stall: &Stall<'_>) -> Check {
    let g2::Outcome { late, has_compared, backwards, mut false_deaths } = g2::check(facts, bounds, stall);

    let mut check = Check::new(G2, late, options.required.contains(&G2), None);
    // Unless G2 is required, consistent views make a history valid even if they show nothing about the speed.
    if check.count == 0 && !check.required && (has_compared || backwards.count > 0) {
        check.validity = Validity::True;
    }
    check.add_violations(backwards.violations);

    if options.forbid_false_deaths && false_deaths.count > 0 {
        let spreading = bounds.healthy + bounds.degraded.unwrap_or(bounds.healthy);
        let window = Allowance::Suspicion.nanos() + spreading;
        false_deaths.violations.retain(|(_, violation)| !has_stalled_phase(stall, violation.time, window));

        check.note = Some(format!(
            "false \"dead\" verdicts of the failure detector: {} in {} observations of reachable nodes",
            false_deaths.violations.len(),
            false_deaths.count
        ));
        check.add_violations(false_deaths.violations);
    }

    check.violations.sort_by_key(|violation| violation.time);
    check
}
