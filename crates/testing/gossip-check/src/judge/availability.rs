//! Measures availability, and checks invariants A1 to A5 and the errors of calls.

use super::{Check, Doubt, Options, Validity};
use crate::availability::health::Health;
use crate::availability::{Availability, Writes};
use crate::facts::Facts;
use crate::facts::healing::Healing;
use crate::findings::Tally;
use crate::guarantees::Invariant::{A1, A2, A3, A4, A5, Errors};
use crate::history::{self, Call, HistoryError};
use crate::invariants::{a1, a2, a3, a4, a5, errors};
use crate::rules::Rule;

pub(super) fn check(
    facts: &Facts<'_>,
    options: &Options,
    is_replayed: bool,
) -> Result<(Availability, Vec<Check>), HistoryError> {
    // `facts` omits the calls of runs with ambiguous names, which show availability like any others.
    let calls = history::calls(facts.ops)?;
    let writes = Writes::new(&calls);
    let health = Health::new(facts.ops, &calls, options.extra_election_timeout);
    let measured = Availability::measure(&writes, &health);
    let errors = check_errors(&calls, &health, options, is_replayed);

    let unchecked = |why: &str| {
        let checks = [A1, A2, A3, A4, A5].map(|id| Check::new(id, Tally::default(), false, Some(why.to_owned())));
        checks.into_iter().chain(errors.clone()).collect()
    };
    let Some(nodes) = &options.availability_of else {
        // Only the history of a whole run has waits. Any other history gets no rows for availability.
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
        starvation.judge(|stall| Check::new(A1, a1::check(facts, nodes, observed, stall), false, None)),
        starvation.judge(|stall| Check::new(A2, a2::check(facts, nodes, &health, stall), false, None)),
        starvation.judge(|stall| check_waits(a3::check(facts, nodes, &health, stall))),
        starvation.judge(|stall| Check::new(A4, a4::check(facts, nodes, &health, stall), false, None)),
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

    let mut check = options.starvation.judge(|stall| {
        let mut tally = Tally::default();
        if options.checks_call_kinds {
            errors::never_decided(calls, health, stall, &mut tally);
        }
        if is_replayed {
            errors::without_position(calls, &mut tally);
        }
        // Only the history of a whole run has every fault.
        if options.availability_of.is_some() {
            errors::transport_errors(calls, health, stall, &mut tally);
            errors::lasting_errors(calls, health, stall, &mut tally);
        }
        Check::new(Errors, tally, true, None)
    });

    // An error violates no guarantee of the service.
    let unexplained: Vec<String> = check.violations.drain(..).map(|error| error.message).collect();
    if !unexplained.is_empty() {
        check.add_doubt(Doubt::Unexplained, unexplained.join("; "));
    }
    (!check.failed.is_empty()).then_some(Check { validity: Validity::Unknown, count: 0, ..check })
}

fn check_waits(a3::Outcome { tally, untested, failing }: a3::Outcome) -> Check {
    let mut check = Check::new(A3, tally, false, None);
    if !untested.is_empty() {
        let note = format!("waits for a {} are missing", untested.join(" or a "));
        check.fail_with_doubt(Rule::UntestedWaits, Doubt::TooLittleEvidence, note);
    }
    if !failing.is_empty() {
        let note = format!("waits for a {} keep failing", failing.join(" or a "));
        check.fail_with_doubt(Rule::FailingWaits, Doubt::Unexplained, note);
    }
    check
}

fn check_leader(a5::Outcome { tally, excused, has_long_transfer }: a5::Outcome, is_required: bool) -> Check {
    let mut check = Check::new(A5, tally, is_required, None);
    if excused > 0 {
        let note = format!("elections that were not judged, because the machine was starved of CPU: {excused}");
        check.fail_with_doubt(Rule::UnjudgedElection, Doubt::TooLittleEvidence, note);
    } else if is_required && !has_long_transfer && check.violations.is_empty() {
        let note = "no large write was committed over narrow links".to_owned();
        check.fail_with_doubt(Rule::NoLongTransfer, Doubt::TooLittleEvidence, note);
    }

    // Any busy machine delays threads, so a doubt affects the verdict only if the run is meant to test A5.
    Check { required: is_required, ..check }
}
