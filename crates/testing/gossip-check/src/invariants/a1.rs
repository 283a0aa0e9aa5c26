//! Invariant A1, availability: while one majority of nodes is healthy and connected,
//! and clients are sending writes, one write is acknowledged within 3 s.
//!
//! Only time in which a write is pending counts, so idle and paused workers cause no violation.
//! A node is healthy again once it is seen to serve, and at the latest when invariant A2 requires that.
//! The bound grows by the measured stall of the machine. It includes one client timeout at a node
//! that does not respond, and grows by one timeout for each further such node.
//!
//! A node with a slow disk counts as healthy. The bound grows by the time that the majority's own disks cost,
//! so a slow minority adds nothing. A slow leader must also [hand over](handover).
//! On narrow links, the bound grows by the transfer time of the large writes in flight.

mod handover;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::allowances::{Allowance, Exemption};
use crate::availability::health::{Health, disables};
use crate::availability::majority::{self, Window};
use crate::availability::{Attempt, Outage, Writes};
use crate::bounds::{Bound, Faults};
use crate::facts::Facts;
use crate::facts::leaders::{Term, terms};
use crate::faults::Effect;
use crate::faults::spans::Span;
use crate::findings::{Tally, Violation};
use crate::history::{nanos, seconds};
use crate::periods::{Periods, Stall};
use crate::rules::Rule;

pub(crate) fn check(
    facts: &Facts<'_>,
    nodes: &[String],
    (writes, health): (&Writes<'_, '_>, &Health<'_>),
    stall: &Stall<'_>,
) -> Tally {
    let windows = windows(facts, nodes, health);
    let mut tally = Tally::default();
    let healthy: Periods = windows.iter().map(|window| (window.from, window.to.saturating_sub(1))).collect();
    for outage in writes.outages().into_iter().filter(|outage| healthy.overlap(outage.from, outage.to)) {
        if outage.length() <= nanos(Bound::Write.base()) {
            tally.add(Rule::Outage, None);
            continue;
        }
        let mut during = windows.iter().filter(|window| window.from <= outage.to && outage.from < window.to);
        let late = during.find_map(|window| {
            let part = outage.within(window);
            let bound = bound(Bound::Write, health, &window.majority, part) + stall(part.from, part.to);
            violation(facts, &window.majority, part, writes, bound)
        });
        tally.add(Rule::Outage, late);
    }
    handover::check(facts, nodes.len(), (writes, health), stall, &mut tally);
    tally
}

/// The longest part of an outage that lies within one of the [`windows`].
pub(crate) fn longest_healthy_outage(
    facts: &Facts<'_>,
    nodes: &[String],
    (writes, health): (&Writes<'_, '_>, &Health<'_>),
) -> Option<Outage> {
    let windows = windows(facts, nodes, health);
    let mut outages = writes.outages();
    outages.sort_by_key(|outage| Reverse(outage.length()));
    let mut longest: Option<Outage> = None;
    for outage in outages {
        if longest.is_some_and(|longest| outage.length() <= longest.length()) {
            break;
        }
        let parts = windows.iter().map(|window| outage.within(window)).filter(|part| part.from <= part.to);
        longest = parts.chain(longest).max_by_key(Outage::length);
    }
    longest
}

/// The periods in which a healthy majority has recovered from its faults, and clients can reach the leader.
pub(super) fn windows<'n>(facts: &Facts<'_>, nodes: &'n [String], health: &Health<'_>) -> Vec<Window<'n>> {
    let terms = terms(facts.ops);
    let mut disruptions = majority::disruptions(health);
    for disruption in &mut disruptions {
        disruption.until = disruption.until.max(recovered_from(disruption.span, health));
        disruption.affects_all = Exemption::HiddenLeader.applies_if(hides_leader(disruption.span, &terms));
    }
    majority::windows(nodes, &disruptions)
}

fn recovered_from(span: &Span<'_>, health: &Health<'_>) -> i64 {
    let serves = health.serves_again(span).unwrap_or(i64::MAX);
    let faults = Faults {
        disk_time: &|syncs| health.disk_time(span.node.as_deref().as_slice(), syncs, span.to, serves),
        transfer_time: health.transfer_time(span.from, span.to, serves),
        ..health.no_faults()
    };
    let due = span.to.saturating_add(nanos(Bound::Recovery.under(&faults)));
    serves.min(due)
}

/// Whether the other nodes redirect clients to a leader that they cannot reach.
fn hides_leader(span: &Span<'_>, terms: &[Term<'_>]) -> bool {
    let leads = |term: &Term<'_>| {
        let earliest_start = term.from.saturating_sub(Allowance::LeaderReport.nanos());
        span.node.as_ref() == Some(&term.leader) && span.overlaps(earliest_start, term.to)
    };
    span.has(&[Effect::DisruptsClients]) && (terms.is_empty() || terms.iter().any(leads))
}

/// The bound of a write or a wait, under the faults of this part of its delay. In nanoseconds.
pub(super) fn bound(of: Bound, health: &Health<'_>, majority: &[&str], part: Outage) -> i64 {
    let silencing = [Effect::PausesNode, Effect::InterruptsNode, Effect::CutsLinks, Effect::DisruptsClients];
    let faults = || health.spans.iter().filter(|span| disables(span));
    let active = faults().filter(|span| span.overlaps(part.from, part.to));
    let silent: BTreeSet<_> = active.filter(|span| span.has(&silencing)).map(|span| &span.node).collect();

    let recently = part.from.saturating_sub(health.usual(Bound::Recovery));
    let has_recent_fault = faults().any(|span| span.overlaps(recently, part.to));

    nanos(of.under(&Faults {
        silent_nodes: silent.len(),
        may_elect: Exemption::PossibleElection.applies_if(has_recent_fault),
        disk_time: &|syncs| health.disk_time(majority, syncs, part.from, part.to),
        transfer_time: health.transfer_time(part.from, part.from, part.to),
        ..health.no_faults()
    }))
}

/// For how long between `from` and `to` clients were sending these writes, which are sorted by their start.
fn sending_time(attempts: &[&Attempt<'_, '_>], from: i64, to: i64) -> i64 {
    let (mut sending, mut until) = (0, from);
    for attempt in attempts {
        let end = attempt.to.saturating_add(Allowance::RetryPause.nanos()).min(to);
        sending += (end - until.max(attempt.from)).max(0);
        until = until.max(end);
    }
    sending
}

fn violation(
    facts: &Facts<'_>,
    majority: &[&str],
    part: Outage,
    writes: &Writes<'_, '_>,
    bound: i64,
) -> Option<Violation> {
    if part.length() <= bound {
        return None;
    }

    let pending: Vec<&Attempt<'_, '_>> =
        writes.attempts.iter().filter(|attempt| attempt.from < part.to && part.from < attempt.to).collect();
    if sending_time(&pending, part.from, part.to) <= bound {
        return None;
    }

    let mut errors: BTreeMap<String, usize> = BTreeMap::new();
    for reason in pending.iter().filter(|attempt| attempt.to < part.to).filter_map(|attempt| attempt.call.reason()) {
        *errors.entry(reason).or_default() += 1;
    }
    let errors: Vec<String> = errors.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
    let message = format!(
        "no write was acknowledged for {} from {} (bound {}), although {} were connected and had no fault; errors: {}",
        seconds(part.length()),
        seconds(part.from),
        seconds(bound),
        majority.join(", "),
        if errors.is_empty() { "none".to_owned() } else { errors.join(", ") }
    );

    let last = pending.iter().rfind(|attempt| attempt.to < part.to).or(pending.last());
    let shown = pending.first().into_iter().chain(last).filter_map(|attempt| attempt.call.completed_at);
    Some(facts.violation(message, shown))
}
