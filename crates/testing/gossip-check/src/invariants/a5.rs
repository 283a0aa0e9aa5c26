//! Invariant A5, a stable leader: neither load nor uniformly narrow links cause an election.
//!
//! Two consecutive reports of a node must have the same term if no other fault was active between them, or in the 5 s
//! before. Clock skew and duplicated requests do not count as faults. Every custom step does, because it may request a
//! transfer. An election is not judged if the machine delayed a thread shortly before: it may have delayed the leader.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use crate::allowances::{Allowance, Exemption};
use crate::availability::health::{Health, impairs};
use crate::bounds::Bound;
use crate::facts::Facts;
use crate::faults::Fault;
use crate::faults::spans::Span;
use crate::findings::{Tally, Violation};
use crate::history::{Call, Name, name, seconds};
use crate::periods::Periods;
use crate::rules::Rule;

#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) tally: Tally,
    /// The elections that followed a delay of the machine.
    pub(crate) excused: usize,
    /// Whether terms were compared at the end of a long transfer.
    pub(crate) has_long_transfer: bool,
}

/// The term that a node reported.
#[derive(Clone, Copy)]
struct Report<'f, 'a> {
    call: &'f Call<'a>,
    term: i64,
}

pub(crate) fn check(facts: &Facts<'_>, health: &Health<'_>, delays: &[RangeInclusive<i64>]) -> Outcome {
    let delays: Periods = delays.iter().cloned().map(RangeInclusive::into_inner).collect();
    let unsettled: Periods = health.spans.iter().filter_map(|span| unsettled_by(span, health)).collect();
    let transfer_ends = long_transfer_ends(health);
    let mut outcome = Outcome::default();
    let mut previous: HashMap<Name<'_>, Report<'_, '_>> = HashMap::new();
    let mut highest = 0;
    let after_delay = Allowance::AfterDelay.nanos() + health.extra_election_time();

    for call in facts.calls.iter().filter(|call| call.f() == "publish" && call.ok()) {
        let Some((node, term)) = call.output("node").zip(call.output_int("term")) else { continue };
        let report = Report { call, term };
        let is_new_term = term > highest;
        highest = highest.max(term);
        let Some(earlier) = previous.insert(name(node), report) else { continue };
        let from = earlier.call.time();
        let to = call.end_time().unwrap_or(i64::MAX);
        if any_between(&unsettled, from, to) {
            continue;
        }
        if is_new_term && any_between(&delays, from.saturating_sub(after_delay), to) {
            outcome.excused += 1;
        } else if is_new_term {
            outcome.tally.add(Rule::Election, Some(violation(facts, health, earlier, report)));
        } else if earlier.term == highest && call.output("leader").is_some_and(|leader| !leader.is_nil()) {
            outcome.tally.add(Rule::Election, None);
            outcome.has_long_transfer |= transfer_ends.iter().any(|end| (from..=to).contains(end));
        }
    }
    outcome
}

fn any_between(periods: &Periods, from: i64, to: i64) -> bool {
    periods.overlap(from, to.saturating_add(Allowance::Recording.nanos()))
}

/// The period in which this fault can explain an election.
fn unsettled_by(span: &Span<'_>, health: &Health<'_>) -> Option<(i64, i64)> {
    let affects_nodes = impairs(span) || span.fault == Fault::Custom;
    let unsettles = Exemption::UnsettlingFault.applies_if(affects_nodes && span.link_rate().is_none());

    // A sync that is in progress outlasts the fault.
    let end = health.votes_from(span).saturating_add(span.sync_delay().unwrap_or(0));
    let settling = health.usual(Bound::Settling) + Allowance::Reconnection.nanos();
    unsettles.then(|| (span.from, end.saturating_add(settling)))
}

/// When each committed write stopped occupying narrow links, if it did so for a long time.
fn long_transfer_ends(health: &Health<'_>) -> Vec<i64> {
    let mut ends = Vec::new();
    for span in health.spans.iter().filter(|span| span.link_rate().is_some()) {
        for write in health.large_writes.iter().filter(|write| write.ok()) {
            let end = span.to.min(write.end_time().unwrap_or(i64::MAX));
            if end.saturating_sub(span.from.max(write.time())) >= Allowance::LongTransfer.nanos() {
                ends.push(end);
            }
        }
    }
    ends
}

fn violation(facts: &Facts<'_>, health: &Health<'_>, earlier: Report<'_, '_>, later: Report<'_, '_>) -> Violation {
    let from = earlier.call.time();
    let to = later.call.time();
    let conditions = match health.spans.iter().filter(|span| span.overlaps(from, to)).find_map(Span::link_rate) {
        Some(rate) => format!("all links were equally narrow ({} KiB/s), and there was no other fault", rate >> 10),
        None => "no node had a fault".to_owned(),
    };
    let message = format!(
        "the term rose from {} to {} between {} and {}, although {conditions}",
        earlier.term,
        later.term,
        seconds(from),
        seconds(to)
    );
    facts.violation(message, [earlier.call.end(), later.call.end()])
}
