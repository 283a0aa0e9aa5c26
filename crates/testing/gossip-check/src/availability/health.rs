//! When each node was seen to serve after a fault, and how much time its slow disk can have cost.

use std::collections::HashMap;

use super::is_acknowledged_write;
use crate::facts::is_fresh;
use crate::faults::Effect;
use crate::faults::spans::{Span, spans};
use crate::history::{Call, Name, Op, Value, name};

/// A longer time between two probes says too little about a recovery, in nanoseconds.
const LONGEST_GAP: i64 = 5_000_000_000;

/// A call that shows the state of one node.
pub(crate) struct Probe<'a> {
    pub(crate) call: Call<'a>,
    pub(crate) end: i64,
    /// The log index up to which the node served. `None` if it did not respond, or knew no leader.
    pub(crate) index: Option<i64>,
}

pub(crate) struct Health<'a> {
    pub(crate) spans: Vec<Span<'a>>,
    /// Each node's probes, in order of invocation.
    probes: HashMap<Name<'a>, Vec<Probe<'a>>>,
    /// For the time of each acknowledgement, the highest log index acknowledged until then.
    committed: Vec<(i64, i64)>,
}

impl<'a> Health<'a> {
    pub(crate) fn new(ops: &'a [Op], calls: &[Call<'a>]) -> Self {
        let mut probes: HashMap<Name<'a>, Vec<Probe<'a>>> = HashMap::new();
        for (node, probe) in calls.iter().filter_map(probe) {
            probes.entry(node).or_default().push(probe);
        }
        let acknowledged = calls.iter().filter(|call| is_acknowledged_write(call)).filter_map(|call| call.completion);
        let index = |op: &Op| op.ext.get("log").and_then(|log| log.get("index")?.as_i64()).unwrap_or(0);
        let mut committed: Vec<(i64, i64)> = acknowledged.map(|op| (op.time, index(op))).collect();
        committed.sort_unstable();
        let mut highest = 0;
        for (_, index) in &mut committed {
            highest = highest.max(*index);
            *index = highest;
        }
        Health { spans: spans(ops), probes, committed }
    }

    /// The probes of the span's node that began after its end.
    pub(crate) fn probes_after(&self, span: &Span<'a>) -> &[Probe<'a>] {
        let probes = span.node.as_ref().and_then(|node| self.probes.get(node)).map_or(&[][..], Vec::as_slice);
        &probes[probes.partition_point(|probe| probe.call.time() < span.to)..]
    }

    /// Whether no node had a fault between these times.
    pub(crate) fn is_undisturbed(&self, from: i64, to: i64) -> bool {
        !self.spans.iter().any(|span| impairs(span) && span.overlaps(from, to))
    }

    /// The highest log index that was acknowledged at this time.
    pub(crate) fn committed(&self, time: i64) -> i64 {
        self.committed[..self.committed.partition_point(|(at, _)| *at <= time)].last().map_or(0, |(_, index)| *index)
    }

    /// When the span's node was first seen to serve everything that was acknowledged before the fault ended.
    pub(crate) fn serves_again(&self, span: &Span<'a>) -> Option<i64> {
        let needed = self.committed(span.to);
        self.probes_after(span).iter().find(|probe| probe.index >= Some(needed)).map(|probe| probe.end)
    }

    /// The time between `from` and `to` that a sequence of `syncs` syncs can have lost on the slowest disk of these nodes.
    pub(crate) fn disk_time(&self, nodes: &[&str], syncs: i64, from: i64, to: i64) -> i64 {
        let lost = |span: &Span<'_>| {
            let delay = span.sync_delay()?;
            // A sync that is in progress outlasts the fault.
            let slow_for = span.to.saturating_add(delay).min(to).saturating_sub(span.from.max(from));
            Some(slow_for.clamp(0, syncs * delay))
        };
        let of_node =
            |node: &&str| self.spans.iter().filter(|span| span.node.as_deref() == Some(node)).filter_map(lost).sum();
        nodes.iter().map(of_node).max().unwrap_or(0)
    }

    /// The time from the span's end until its node served again. `None` if the node had another fault first, or was not probed
    /// for a long time.
    pub(super) fn recovery_time(&self, span: &Span<'a>) -> Option<i64> {
        let serves = self.serves_again(span)?;
        let ends = self.probes_after(span).iter().map(|probe| probe.end);
        let last_probe = ends.take_while(|end| *end != serves).last().unwrap_or(span.to);
        let is_disturbed = self.spans.iter().any(|other| impairs(other) && other.follows(span, serves));
        (!is_disturbed && serves.saturating_sub(last_probe) < LONGEST_GAP).then(|| serves.saturating_sub(span.to))
    }
}

/// Whether the fault can keep its node from serving. Clock skew and duplicated requests cannot.
pub(crate) fn impairs(span: &Span<'_>) -> bool {
    let duplicates = span.op.value.get("how").and_then(Value::name) == Some("duplicate");
    span.node.is_some() && span.fault.effects() != [Effect::SkewsClocks] && !duplicates
}

/// Whether the fault suspends a bound for its node. A slow disk only extends the bound, by [`Health::disk_time`].
pub(crate) fn disables(span: &Span<'_>) -> bool {
    impairs(span) && span.sync_delay().is_none()
}

fn probe<'a>(call: &Call<'a>) -> Option<(Name<'a>, Probe<'a>)> {
    let op = call.completion?;
    let asked = call.output("node");
    let (node, index) = match call.f() {
        "publish" if call.ok() => {
            let has_no_leader = op.value.get("leader").is_some_and(Value::is_nil);
            (asked, call.output_int("version").filter(|_| !has_no_leader))
        }
        "publish" | "read-view" if !call.ok() => (asked, None),
        "read-run" | "read-shard" if call.ok() && is_fresh(call) => (op.ext.get("node").or(asked), Some(i64::MAX)),
        _ if is_acknowledged_write(call) => (op.ext.get("node"), Some(i64::MAX)),
        _ => return None,
    };
    Some((name(node.filter(|node| !node.is_nil())?), Probe { call: *call, end: op.time, index }))
}

/// Every smallest majority of the nodes.
pub(crate) fn majorities(nodes: &[String]) -> Vec<Vec<&str>> {
    let size = nodes.len() / 2 + 1;
    let mut subsets: Vec<Vec<&str>> = vec![Vec::new()];
    for node in nodes {
        let with_node =
            subsets.iter().filter(|subset| subset.len() < size).map(|subset| [&subset[..], &[node.as_str()]].concat());
        subsets.extend(with_node.collect::<Vec<_>>());
    }
    subsets.retain(|subset| subset.len() == size);
    subsets
}
