//! Measures availability, and checks invariants A1 to A5 and the errors of calls.

use super::starvation::starved;
use super::{Check, Doubt, Options, Validity};
use crate::availability::health::Health;
use crate::availability::{Availability, Writes};
use crate::facts::Facts;
use crate::facts::healing::Healing;
use crate::findings::Tally;
use crate::guarantees::Invariant::{A1, A2, A3, A4, A5, Errors};
use crate::history::{self, Call, HistoryError};
use crate::invariants::{a1, a2, a3, a4, a5, errors};

pub(super) fn check(
    facts: &Facts<'_>,
    options: &Options,
    is_replayed: bool,
) -> Result<(Availability, Vec<Check>), HistoryError> {
    // `facts` omits the calls of runs with ambiguous names, which show availability like any others.
    let calls = history::calls(facts.ops)?;
    let writes = Writes::new(&calls);
    let health = Health::new(facts.ops, &calls, options.election_time_ns);
    let measured = Availability::measure(&writes, &health);
    let errors = check_errors(&calls, &health, options, is_replayed);

    let unchecked = |why: &str| {
        let checks = [A1, A2, A3, A4, A5].map(|id| Check::new(id, Tally::default(), false, Some(why.to_owned())));
        checks.into_iter().chain(errors.clone()).collect()
    };
    let Some(nodes) = &options.availability_of else {
        // Earlier releases recorded no waits, and promised no availability.
        let has_waits = facts.calls.iter().any(|call| call.f() == "wait");
        let why = "needs more than the history: `analyze` checks a run's folder";
        return Ok((measured, if has_waits { unchecked(why) } else { Vec::from_iter(errors) }));
    };
    if facts.healing == Healing::Open {
        // The harness failed, so there may be faults that the history does not show.
        return Ok((measured, unchecked("the faults were not healed")));
    }

    let starvation = &options.starvation;
    let observed = (&writes, &health);
    let mut checks = vec![
        starvation.with_stalls(|stall| Check::new(A1, a1::check(facts, nodes, observed, stall), false, None)),
        starvation.with_stalls(|stall| Check::new(A2, a2::check(facts, nodes, &health, stall), false, None)),
        starvation.with_stalls(|stall| check_waits(a3::check(facts, nodes, &health, stall))),
        starvation.with_stalls(|stall| Check::new(A4, a4::check(facts, nodes, &health, stall), false, None)),
    ];
    if options.stable_leader {
        checks.push(check_leader(a5::check(facts, &health, &options.delays), options.required.contains(&A5)));
    }
    checks.extend(errors);

    let longest_healthy_outage = a1::longest_healthy_outage(facts, nodes, observed);
    Ok((Availability { longest_healthy_outage, ..measured }, checks))
}

/// `None` if every error has a cause.
fn check_errors(calls: &[Call<'_>], health: &Health<'_>, options: &Options, is_replayed: bool) -> Option<Check> {
    if !options.checks_errors {
        return None;
    }
    let mut unexplained = Vec::new();
    if options.checks_call_kinds {
        unexplained.extend(errors::never_decided(calls, health));
    }
    if is_replayed {
        unexplained.extend(errors::without_position(calls));
    }
    let mut during_stalls = Vec::new();
    // Only the history of a whole run has every fault.
    if options.availability_of.is_some() {
        unexplained.extend(errors::without_fault(calls, health, &|from, to| options.starvation.stall(from, to)));
        during_stalls = errors::without_fault(calls, health, &|_, _| 0);
    }
    let mut check = Check::new(Errors, Tally::default(), true, None);
    if unexplained.is_empty() {
        check.add_doubt(Doubt::TooLittleEvidence, starved(during_stalls.first()?));
    } else {
        check.add_doubt(Doubt::Unexplained, unexplained.join("; "));
    }
    Some(check)
}

fn check_waits(a3::Outcome { tally, untested, failing }: a3::Outcome) -> Check {
    let mut check = Check::new(A3, tally, false, None);
    if !untested.is_empty() {
        check.add_doubt(Doubt::TooLittleEvidence, format!("waits for a {} are missing", untested.join(" or a ")));
    }
    if !failing.is_empty() {
        check.add_doubt(Doubt::Unexplained, format!("waits for a {} keep failing", failing.join(" or a ")));
    }
    check
}

fn check_leader(a5::Outcome { tally, excused, has_long_transfer }: a5::Outcome, is_required: bool) -> Check {
    let doubt = if excused > 0 {
        Some(format!("elections that were not judged, because the machine was starved of CPU: {excused}"))
    } else if is_required && !has_long_transfer && tally.violations.is_empty() {
        Some("no large write was committed over narrow links".to_owned())
    } else {
        None
    };
    let at_best = if doubt.is_some() { Validity::Unknown } else { Validity::True };
    let check = Check::new(A5, tally, is_required, doubt);
    Check { validity: check.validity.max(at_best), ..check }
}
