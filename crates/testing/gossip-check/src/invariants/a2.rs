//! Invariant A2, recovery: within 5 s after its fault ends,
//! a node serves everything that was acknowledged before that end.
//!
//! The time counts only while no link is cut, the members are known, and a [`majority`] is healthy. It is extended by
//! the measured stall of the machine. A violation needs a probe that began after the bound
//! and found the node silent, behind or without a leader. A node that was removed is exempt,
//! because it must first receive all data.
//! While no node has a fault, none may stay unready for longer than the bound.
//!
//! A slow disk does not stop the time.
//! The bound grows by what the node's own disk and those of the fastest majority cost.
//! On narrow links, it grows by the transfer time of the large writes that the node may lack.

use std::time::Duration;

use crate::allowances::Exemption;
use crate::availability::health::{Health, disables, impairs};
use crate::availability::majority::{self, Window};
use crate::bounds::{Bound, Faults};
use crate::facts::Facts;
use crate::faults::Effect;
use crate::faults::spans::Span;
use crate::findings::{Tally, Violation};
use crate::history::{Call, Value, nanos, seconds};
use crate::periods::Stall;
use crate::rules::Rule;

pub(crate) fn check(facts: &Facts<'_>, nodes: &[String], health: &Health<'_>, stall: &Stall<'_>) -> Tally {
    let mut tally = Tally::default();
    let faults: Vec<&Span<'_>> = health.spans.iter().filter(|span| disables(span)).collect();
    let windows = majority::windows(nodes, &majority::disruptions(health));

    let is_exempt = |span: &Span<'_>| Exemption::RemovedNode.applies_if(span.has(&[Effect::RemovesNode]));
    for span in health.spans.iter().filter(|span| impairs(span) && !is_exempt(span)) {
        let needed = health.committed(span.to);
        for probe in health.probes_after(span) {
            if Exemption::NextFault.applies_if(faults.iter().any(|other| other.follows(span, probe.end))) {
                break;
            }
            if probe.index >= Some(needed) {
                tally.add(Rule::LateRecovery, None);
                break;
            }

            let (from, asked) = (undisturbed_from(span, &faults, &windows, probe.end), probe.call.time());
            if from >= asked {
                continue;
            }
            let slowness = Faults {
                disk_time: &|syncs| disk_time(span, health, &windows, syncs, from, probe.end),
                transfer_time: health.transfer_time(span.from, from, probe.end),
                ..health.no_faults()
            };
            let bound = nanos(Bound::Recovery.under(&slowness)) + stall(from, probe.end);
            if asked - from <= bound {
                continue;
            }

            let state = match probe.index {
                Some(index) => format!("has applied only entry {index} of {needed}"),
                None if probe.call.ok() => "knows no leader".to_owned(),
                None => "does not respond".to_owned(),
            };
            let message = format!(
                "{} after its fault ended, node {} {state} (bound {})",
                seconds(asked - span.to),
                span.node.as_deref().unwrap_or_default(),
                seconds(bound)
            );
            let start = facts.ops.partition_point(|op| op.index < span.op.index);
            tally.add(
                Rule::LateRecovery,
                Some(facts.violation(message, probe.call.completed_at.into_iter().chain([start]))),
            );
            break;
        }
    }

    for node in nodes {
        tally.report(Rule::StaysUnready, stays_unready(facts, node, health, stall));
    }
    tally
}

/// The first time at which this node had reported for longer than the bound that it is not ready,
/// although no node had a fault.
fn stays_unready(facts: &Facts<'_>, node: &str, health: &Health<'_>, stall: &Stall<'_>) -> Option<Violation> {
    let is_own = |call: &&Call<'_>| call.f() == "publish" && call.output("node").and_then(Value::name) == Some(node);
    let mut first: Option<&Call<'_>> = None;
    for report in facts.calls.iter().filter(is_own).filter(|call| call.ok()) {
        if report.output("ready").is_none_or(|ready| *ready == Value::Bool(true)) {
            first = None;
            continue;
        }
        first.take_if(|first| !health.is_undisturbed(first.time(), report.time()));
        let since = first.get_or_insert(report);
        let lasted = report.time().saturating_sub(since.time());
        let bound = health.usual(Bound::Recovery) + stall(since.time(), report.time());
        if lasted > bound {
            let (lasted, bound) = (seconds(lasted), seconds(bound));
            let message =
                format!("node {node} has not been ready for {lasted} (bound {bound}), although no node has a fault");
            return Some(facts.violation(message, [since.end(), report.end()]));
        }
    }
    None
}

/// The time that slow disks can have cost the recovery from `span`: on its node, and on the fastest healthy majority.
fn disk_time(span: &Span<'_>, health: &Health<'_>, windows: &[Window<'_>], syncs: u32, from: i64, to: i64) -> Duration {
    let of = |nodes: &[&str]| health.disk_time(nodes, syncs, from, to);
    let of_window = |window: &Window<'_>| of(&window.majority);
    let fastest = windows.iter().filter(|window| window.from <= from && to < window.to).map(of_window).min();
    // If the majority changed meanwhile, any disk may have been needed.
    let majority = fastest.or_else(|| windows.iter().map(of_window).max()).unwrap_or_default();
    majority.max(of(span.node.as_deref().as_slice()))
}

/// The end of the last fault before `time` that can have delayed the recovery from `span`.
fn undisturbed_from(span: &Span<'_>, faults: &[&Span<'_>], windows: &[Window<'_>], time: i64) -> i64 {
    let active = faults.iter().filter(|other| other.overlaps(span.to, time));
    let delaying = active
        .filter(|other| Exemption::BlockedRecovery.applies_if(other.has(&[Effect::CutsLinks, Effect::RemovesNode])));
    // A node that has left the cluster delays nothing.
    let end = |other: &&Span<'_>| {
        other.outside().filter(|period| period.contains(&time)).map_or(other.to, |period| period.start)
    };
    let ends = delaying.map(end);
    ends.fold(span.to.max(majority::healthy_since(windows, time)), i64::max)
}
