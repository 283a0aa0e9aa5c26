//! Invariant A4, readiness: a node is ready only while it can take part in commits and keeps up.
//!
//! A node that reports that it is ready must have applied every write that was acknowledged 3 s earlier,
//! and a majority must have run at some time since then. The bound grows by the measured stall of the machine.
//! Reports just after the end of a pause or a partition are exempt,
//! because the node first reads the messages that were buffered for it.

use std::collections::BTreeSet;

use crate::allowances::{Allowance, Exemption};
use crate::availability::health::Health;
use crate::availability::majority;
use crate::bounds::Bound;
use crate::facts::Facts;
use crate::faults::spans::Span;
use crate::faults::{Effect, HEAL, stops};
use crate::findings::Tally;
use crate::history::{Op, Process, Value, name, nanos, seconds};
use crate::periods::{Periods, Stall};
use crate::rules::Rule;

pub(crate) fn check(facts: &Facts<'_>, nodes: &[String], health: &Health<'_>, stall: &Stall<'_>) -> Tally {
    let mut tally = Tally::default();
    let faults: Vec<(&Span<'_>, i64)> = health.spans.iter().map(|span| (span, repair_start(facts.ops, span))).collect();
    let buffers = |span: &Span<'_>| {
        Exemption::Interruption.applies_if(span.has(&[Effect::PausesNode, Effect::InterruptsNode, Effect::CutsLinks]))
    };
    let ending: Periods =
        faults.iter().filter(|(span, _)| buffers(span)).map(|(span, repair)| (span.to.min(*repair), span.to)).collect();
    let mut upcoming = faults.iter().filter(|(span, _)| halts(span)).peekable();
    let mut halting = Vec::new();
    let disruptions = majority::disruptions(health);

    let usual_margin = Allowance::BufferedMessages.nanos();
    let margin_reach = usual_margin * Allowance::StallReach.amount();
    let bound_reach = nanos(Bound::Readiness.base()) * Allowance::StallReach.amount();

    for report in facts.calls.iter().filter(|call| call.f() == "publish" && call.ok()) {
        let is_ready = report.output("ready") == Some(&Value::Bool(true));
        let (Some(node), Some(applied), true) = (report.output("node"), report.output_int("version"), is_ready) else {
            continue;
        };

        let (asked, answered) = (report.time(), report.end_time().unwrap_or(i64::MAX));
        let margin = usual_margin + stall(asked.saturating_sub(margin_reach), answered.saturating_add(margin_reach));
        let (before, after) = (asked.saturating_sub(margin), answered.saturating_add(margin));
        if ending.overlap(before, after) {
            continue;
        }

        let bound = health.usual(Bound::Readiness) + stall(asked.saturating_sub(bound_reach), answered);
        let since = asked.saturating_sub(bound);
        let needed = health.committed(since);
        halting.extend(std::iter::from_fn(|| upcoming.next_if(|(span, _)| span.from <= asked)));
        halting.retain(|(_, repair): &&(&Span<'_>, i64)| asked < *repair);
        let halted = halting.iter().filter(|(span, repair)| span.op.time <= since && after < *repair);
        let halted: BTreeSet<&str> = halted.filter_map(|(span, _)| span.node.as_deref()).collect();

        let problem = if applied < needed {
            Some(format!("it has applied only entry {applied}, and entry {needed} was acknowledged"))
        } else if halted.is_empty() {
            None
        } else {
            // While the voters change, the cluster certainly lacks a majority only if most of all nodes have stopped.
            let voters = majority::voters(nodes, &disruptions, since, after).unwrap_or_else(|| nodes.to_vec());
            let running = voters.iter().filter(|voter| !halted.contains(voter.as_str())).count();
            let lacks_majority = running <= voters.len() / 2;
            lacks_majority.then(|| format!("{} stopped running", Vec::from_iter(halted).join(", ")))
        };
        let violation = problem.map(|problem| {
            let message = format!("node {} is ready, although {problem} more than {} ago", name(node), seconds(bound));
            let unapplied = acknowledgement(facts.ops, needed).filter(|_| applied < needed);
            facts.violation(message, unapplied.into_iter().chain([report.end()]))
        });
        let rule = if applied < needed { Rule::ReadyWhileBehind } else { Rule::ReadyWithoutMajority };
        tally.add(rule, violation);
    }
    tally
}

/// The position of the first response that reported this log entry.
fn acknowledgement(ops: &[Op], entry: i64) -> Option<usize> {
    ops.iter().position(|op| op.ext.get("log").and_then(|log| log.get("index")?.as_i64()) == Some(entry))
}

/// Whether the fault certainly keeps a member from running.
fn halts(span: &Span<'_>) -> bool {
    let is_certain = !span.op.has_failed() && !span.has(&[Effect::RemovesNode]);
    is_certain && span.has(&[Effect::StopsNode, Effect::PausesNode])
}

/// The time of the first record that may have ended the fault. The span lasts until a repair is complete.
fn repair_start(ops: &[Op], span: &Span<'_>) -> i64 {
    if span.has(&[Effect::InterruptsNode]) {
        return span.from;
    }
    let later = &ops[ops.partition_point(|op| op.index <= span.op.index)..];
    let may_end = |op: &&Op| {
        let starts_nodes = halts(span) && stops(&op.f, &[Effect::StopsNode]);
        op.process == Process::Nemesis && (op.f == HEAL || op.f == span.fault.stop() || starts_nodes)
    };
    later.iter().find(may_end).map_or(i64::MAX, |op| op.time)
}
