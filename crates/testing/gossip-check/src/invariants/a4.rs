//! Invariant A4, readiness: a node is ready only while it can take part in commits and keeps up.
//!
//! A node that reports that it is ready must have applied every write that was acknowledged 3 s earlier, and a majority must have
//! run at some time since then. The bound grows by the measured stall of the machine. Reports just after the end of a pause or a
//! partition are exempt, because the node first reads the messages that were buffered for it.

use std::collections::BTreeSet;

use crate::availability::health::Health;
use crate::facts::Facts;
use crate::faults::spans::Span;
use crate::faults::{Effect, HEAL, stops};
use crate::findings::Tally;
use crate::history::{Op, Process, Value, name, seconds};

/// All times are in nanoseconds.
const BOUND: i64 = 3_000_000_000;
/// How long before and after the record of a fault's end a report is exempt.
const MARGIN: i64 = 500_000_000;

const HALTING: [Effect; 2] = [Effect::StopsNode, Effect::PausesNode];

/// `stall` returns for how long the machine stalled between two times.
pub(crate) fn check(facts: &Facts<'_>, nodes: usize, health: &Health<'_>, stall: &dyn Fn(i64, i64) -> i64) -> Tally {
    let mut tally = Tally::default();
    let repairs: Vec<&Op> = facts.ops.iter().filter(|op| op.process == Process::Nemesis && may_repair(op)).collect();
    for report in facts.calls.iter().filter(|call| call.f() == "publish" && call.ok()) {
        let is_ready = report.output("ready").is_some_and(Value::is_truthy);
        let (Some(node), Some(applied), true) = (report.output("node"), report.output_int("version"), is_ready) else {
            continue;
        };
        let (asked, end) = (report.time(), report.end_time().unwrap_or(i64::MAX));
        let stalled = stall(asked.saturating_sub(2 * BOUND), end);
        let (bound, margin) = (BOUND + stalled, MARGIN + stalled);
        let has_just_ended = |span: &Span<'_>| {
            span.fault.has(&[Effect::PausesNode, Effect::CutsLinks])
                && (asked.saturating_sub(margin)..=end.saturating_add(margin)).contains(&span.to)
        };
        if health.spans.iter().any(has_just_ended) {
            continue;
        }
        let since = asked.saturating_sub(bound);
        let needed = health.committed(since);
        let halted = halted(health, &repairs, since, end.saturating_add(margin));
        let problem = if applied < needed {
            Some(format!("it has applied only entry {applied}, and entry {needed} was acknowledged"))
        } else {
            (2 * halted.len() > nodes).then(|| format!("{} stopped running", Vec::from_iter(halted).join(", ")))
        };
        tally.add(problem.map(|problem| {
            let message = format!("node {} is ready, although {problem} more than {} ago", name(node), seconds(bound));
            facts.violation(message, [report.end()])
        }));
    }
    tally
}

fn may_repair(op: &Op) -> bool {
    op.f == HEAL || stops(&op.f, &HALTING)
}

/// The nodes that certainly did not run between two times. Unlike a span, that time begins at the fault's last record, and ends at
/// the first record of any repair.
fn halted<'h>(health: &'h Health<'_>, repairs: &[&Op], from: i64, to: i64) -> BTreeSet<&'h str> {
    let is_halted = |span: &&Span<'_>| {
        let repair = repairs.iter().find(|op| op.index > span.op.index);
        let is_certain = !span.op.has_failed() && !span.fault.has(&[Effect::RemovesNode]);
        span.fault.has(&HALTING) && is_certain && span.op.time <= from && repair.is_none_or(|op| op.time > to)
    };
    health.spans.iter().filter(is_halted).filter_map(|span| span.node.as_deref()).collect()
}
