//! Invariant A2, recovery: within 5 s after its fault ends, a node serves everything that was acknowledged before that end.
//!
//! The time counts only while no link is cut, no node is removed, and a majority is free of faults. It is extended by the
//! measured stall of the machine. A violation needs a probe that began after the bound and found the node silent, behind or
//! without a leader. A node that was removed is exempt, because it must first receive all data.

use crate::availability::health::{Health, impairs};
use crate::facts::Facts;
use crate::faults::Effect;
use crate::faults::spans::Span;
use crate::findings::Tally;
use crate::history::seconds;

/// In nanoseconds.
pub(super) const BOUND: i64 = 5_000_000_000;

/// `stall` returns for how long the machine stalled between two times.
pub(crate) fn check(facts: &Facts<'_>, nodes: usize, health: &Health<'_>, stall: &dyn Fn(i64, i64) -> i64) -> Tally {
    let mut tally = Tally::default();
    let faults: Vec<&Span<'_>> = health.spans.iter().filter(|span| impairs(span)).collect();
    for span in faults.iter().filter(|span| !span.fault.has(&[Effect::RemovesNode])) {
        let needed = health.committed(span.to);
        for probe in health.probes_after(span) {
            // The node's next fault has a check of its own.
            if faults.iter().any(|other| other.follows(span, probe.end)) {
                break;
            }
            if probe.index >= Some(needed) {
                tally.add(None);
                break;
            }
            let (from, asked) = (undisturbed_from(span, &faults, nodes, probe.end), probe.call.time());
            if from >= asked || asked - from <= BOUND + stall(from, probe.end) {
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
                seconds(BOUND + stall(from, probe.end))
            );
            let start = facts.ops.partition_point(|op| op.index < span.op.index);
            tally.add(Some(facts.violation(message, probe.call.completed_at.into_iter().chain([start]))));
            break;
        }
    }
    tally
}

/// The end of the last fault before `time` that can have delayed the recovery from `span`.
fn undisturbed_from(span: &Span<'_>, faults: &[&Span<'_>], nodes: usize, time: i64) -> i64 {
    let active: Vec<&&Span<'_>> = faults.iter().filter(|other| other.overlaps(span.to, time)).collect();
    let delays = |other: &Span<'_>| {
        let mut faulty: Vec<_> =
            active.iter().filter(|any| any.overlaps(other.to, other.to)).map(|any| &any.node).collect();
        faulty.sort_unstable();
        faulty.dedup();
        other.fault.has(&[Effect::CutsLinks, Effect::RemovesNode]) || 2 * faulty.len() >= nodes
    };
    active.iter().filter(|other| delays(other)).map(|other| other.to).fold(span.to, i64::max)
}
