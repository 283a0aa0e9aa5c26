//! Merges the parts of invariant G2 into one check.

use super::{Check, Options, Validity};
use crate::facts::Facts;
use crate::findings::Tally;
use crate::guarantees::Invariant;
use crate::invariants::g2;

pub(super) fn check(facts: &Facts<'_>, bounds: g2::Bounds, options: &Options) -> Check {
    let g2::Outcome { late, has_compared, backwards, false_deaths } = g2::check(facts, bounds, &|_, _| 0);
    let to_check = |late: Tally| Check::new(Invariant::G2, late, options.required.contains(&Invariant::G2), None);
    // Stalls only extend the bound, so they matter only if it was missed.
    let late = if late.violations.is_empty() {
        to_check(late)
    } else {
        options.starvation.with_stalls(|stall| to_check(g2::check(facts, bounds, stall).late))
    };

    let window = bounds.healthy + bounds.degraded.unwrap_or(bounds.healthy);
    let mut check = options.starvation.excuse(late, window);
    // Unless G2 is required, consistent views make a history valid even if they show nothing about the speed.
    if check.count == 0 && !check.required && (has_compared || backwards.count > 0) {
        check.validity = Validity::True;
    }
    check.violations.extend(backwards.violations);

    if options.forbid_false_deaths && false_deaths.count > 0 {
        let summary = format!(
            "false \"dead\" verdicts of the failure detector: {} in {} observations of reachable nodes",
            false_deaths.violations.len(),
            false_deaths.count
        );
        let deaths = Check::new(Invariant::G2, false_deaths, true, None);
        let deaths = options.starvation.excuse(deaths, window + g2::LONGEST_SUSPICION_NS);
        check.validity = Validity::merge([check.validity, deaths.validity]);
        check.required |= deaths.validity == Validity::Unknown;
        check.violations.extend(deaths.violations);
        let notes: Vec<String> = [check.note.take(), deaths.note, Some(summary)].into_iter().flatten().collect();
        check.note = Some(notes.join("; "));
    }

    if !check.violations.is_empty() {
        check.validity = Validity::False;
        check.violations.sort_by_key(|violation| violation.time);
    }
    check
}
