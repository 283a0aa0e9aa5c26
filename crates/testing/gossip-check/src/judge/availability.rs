//! Measures availability, and checks invariants A1 to A5.

use super::{Check, Options, Validity, finish};
use crate::availability::health::Health;
use crate::availability::{Availability, Writes};
use crate::facts::Facts;
use crate::facts::healing::Healing;
use crate::findings::Tally;
use crate::history::{self, HistoryError};
use crate::invariants::Invariant::{A1, A2, A3, A4, A5};
use crate::invariants::{a1, a2, a3, a4, a5};

pub(super) fn check(facts: &Facts<'_>, options: &Options) -> Result<(Availability, Vec<Check>), HistoryError> {
    // `facts` omits the calls of runs with ambiguous names, which show availability like any others.
    let calls = history::calls(facts.ops)?;
    let (writes, health) = (Writes::new(&calls), Health::new(facts.ops, &calls));
    let measured = Availability::measure(&writes, &health);
    let unchecked =
        |why: &str| [A1, A2, A3, A4, A5].map(|id| finish(id, Tally::default(), false, Some(why.to_owned()))).into();
    let Some(nodes) = &options.availability_of else {
        // Earlier releases recorded no waits, and promised no availability.
        let has_waits = facts.calls.iter().any(|call| call.f() == "wait");
        let why = "needs more than the history: `analyze` checks a run's folder";
        return Ok((measured, if has_waits { unchecked(why) } else { Vec::new() }));
    };
    if facts.healing == Healing::Open {
        // The harness failed, so there may be faults that the history does not show.
        return Ok((measured, unchecked("the faults were not healed")));
    }
    let starvation = &options.starvation;
    let observed = (&writes, &health);
    let mut checks = vec![
        starvation.with_stalls(|stall| finish(A1, a1::check(facts, nodes, observed, stall), false, None)),
        starvation.with_stalls(|stall| finish(A2, a2::check(facts, nodes, &health, stall), false, None)),
        starvation.with_stalls(|stall| of_waits(a3::check(facts, nodes, &health, stall))),
        starvation.with_stalls(|stall| finish(A4, a4::check(facts, nodes, &health, stall), false, None)),
    ];
    if options.stable_leader {
        checks.push(of_leader(a5::check(facts, &health, &options.delays), options.required.contains(&A5)));
    }
    let longest_healthy_outage = a1::longest_healthy_outage(facts, nodes, observed);
    Ok((Availability { longest_healthy_outage, ..measured }, checks))
}

fn of_waits((tally, untested): (Tally, Vec<&str>)) -> Check {
    if untested.is_empty() {
        return finish(A3, tally, false, None);
    }
    let check =
        finish(A3, tally, true, Some(format!("waits for a {} are missing or keep failing", untested.join(" or a "))));
    Check { validity: Validity::merge([check.validity, Validity::Unknown]), ..check }
}

fn of_leader(a5::Outcome { tally, excused, has_long_transfer }: a5::Outcome, is_required: bool) -> Check {
    let doubt = if excused > 0 {
        Some(format!("elections that were not judged, because the machine was starved of CPU: {excused}"))
    } else if is_required && !has_long_transfer && tally.violations.is_empty() {
        Some("no large write was committed over narrow links".to_owned())
    } else {
        None
    };
    let at_best = if doubt.is_some() { Validity::Unknown } else { Validity::True };
    let check = finish(A5, tally, is_required, doubt);
    Check { validity: check.validity.max(at_best), ..check }
}
