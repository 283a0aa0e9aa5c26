//! The lines that show an anomaly: its calls, and the faults around them, in time order.

use std::fmt::Write as _;

use super::anomalies::Anomaly;
use super::failing_trace;
use crate::facts::leaders::terms;
use crate::faults::spans::{Span, spans};
use crate::history::{Op, Value, name, seconds};
use crate::judge::Verdict;

/// A fault that ended at most this long before an excerpt's first op is shown with it, in nanoseconds.
const NEARBY: i64 = 2_000_000_000;
/// The number of successive leaders that an excerpt names.
const MAX_LEADERS: usize = 3;

#[derive(Default)]
pub(super) struct Excerpt {
    /// Empty if the anomaly names no call.
    pub(super) lines: Vec<Line>,
    /// The leaders, and remarks on the lines. May be empty.
    pub(super) note: String,
}

pub(super) struct Line {
    /// In nanoseconds.
    pub(super) time: i64,
    pub(super) text: String,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The op with this index.
    Op(u64),
    OffendingOp(u64),
    /// The start of a fault that was still active at the excerpt's end.
    ActiveFault,
    /// The start or the end of any other fault.
    PastFault,
}

impl Excerpt {
    pub(super) fn of(anomaly: &Anomaly<'_>, verdict: &Verdict, ops: &[Op]) -> Self {
        let Some((id, violation)) = anomaly.violation() else { return Excerpt::default() };
        let trace = failing_trace(ops, verdict, id, violation);
        let times = trace.ops.iter().map(|op| op.time);
        let Some((from, to)) = times.clone().min().zip(times.max()) else { return Excerpt::default() };

        let line = |op: &&Op| {
            let is_offending = anomaly.offending == Some(op.index);
            let kind = if is_offending { Kind::OffendingOp(op.index) } else { Kind::Op(op.index) };
            Line { time: op.time, text: op_line(op), kind }
        };
        let mut lines = fault_lines(ops, from.saturating_sub(NEARBY), to);

        let mut notes = Vec::from_iter(leaders(ops, from, to));
        if lines.is_empty() {
            notes.push("no fault was active".to_owned());
        }
        if !trace.fails_alone {
            notes.push("these calls fail only with the rest of the history".to_owned());
        }

        lines.extend(trace.ops.iter().map(line));
        lines.sort_by_key(|line| line.time);
        Excerpt { lines, note: notes.join("; ") }
    }
}

/// A line for the start of each fault that was active between two times, and one for its end if that came in time.
fn fault_lines(ops: &[Op], from: i64, to: i64) -> Vec<Line> {
    let mut spans = spans(ops);
    spans.retain(|span| span.overlaps(from, to));

    let mut lines = Vec::new();
    for step in spans.chunk_by(|a, b| a.op.index == b.op.index) {
        let line = |time, event: &str, kind| Line {
            time,
            text: format!("{:>9} NEMESIS: {event} {}", seconds(time), fault_name(step)),
            kind,
        };
        let start = step[0].from;
        match end_of(step).filter(|end| *end <= to) {
            Some(end) => lines.extend([line(start, "begin", Kind::PastFault), line(end, "end", Kind::PastFault)]),
            None => lines.push(line(start, "begin", Kind::ActiveFault)),
        }
    }
    lines
}

/// Describes the spans of one step, for example `kill ["n1"] from 1.500 s to 2.500 s`.
pub(super) fn describe(step: &[Span<'_>]) -> String {
    let Some(span) = step.first() else { return String::new() };
    let end = end_of(step).map_or_else(|| "the end".to_owned(), seconds);
    format!("{} from {} to {end}", fault_name(step), seconds(span.from))
}

fn fault_name(step: &[Span<'_>]) -> String {
    let Some(span) = step.first() else { return String::new() };
    let value = &span.op.value;
    let what = match (value.some("shape"), value.some("how")) {
        (Some(shape), Some(how)) => {
            let nodes: Vec<&str> = step.iter().filter_map(|span| span.node.as_deref()).collect();
            format!("{shape} {how} of {}", nodes.join(" "))
        }
        _ => value.to_string(),
    };
    format!("{} {what}", span.title())
}

/// When a step's fault ended on its last node, if it did.
fn end_of(step: &[Span<'_>]) -> Option<i64> {
    step.iter().map(|span| span.to).max().filter(|to| *to != i64::MAX)
}

/// The last leaders between two times, if the history records them.
fn leaders(ops: &[Op], from: i64, to: i64) -> Option<String> {
    let leaders: Vec<String> = terms(ops)
        .iter()
        .filter(|term| term.from <= to && from <= term.to)
        .map(|term| format!("{} (term {})", term.leader, term.term))
        .collect();
    let last = &leaders[leaders.len().saturating_sub(MAX_LEADERS)..];
    (!last.is_empty()).then(|| format!("leader: {}", last.join(", then ")))
}

/// Formats a client's op for a trace:
/// time, operation, target, worker, main fields, log position and the node that answered.
fn op_line(op: &Op) -> String {
    let mut line = format!("{:>9} {:<7} {}", seconds(op.time), format!(":{}", op.typ.name()), op.f);
    let target = ["shard", "run", "node", "scan"].iter().find_map(|key| op.value.some(key));
    for target in target.into_iter().chain(op.value.some("worker")) {
        let _ = write!(line, " {}", name(target));
    }
    for key in ["element", "fence", "cursor", "at", "status", "version", "leader"] {
        if let Some(value) = op.value.some(key) {
            let _ = write!(line, " {key}={value}");
        }
    }

    let milliseconds = 1e3;
    let nanoseconds = 1e9;
    for (key, per_second) in [("granted", milliseconds), ("deadline", milliseconds), ("believed-until", nanoseconds)] {
        if let Some(time) = op.value.get(key).and_then(Value::as_i64) {
            let _ = write!(line, " {key}={:.3}s", time as f64 / per_second);
        }
    }
    if let Some(error) = &op.error {
        let _ = write!(line, " {error}");
    }

    let log = |key| op.ext.get("log")?.get(key)?.as_i64();
    let origin = [
        op.ext.get("node").filter(|node| !node.is_nil()).map(|node| format!("node {}", name(node))),
        log("index").map(|index| format!("entry {index}")),
        log("effect")
            .filter(|first| *first != 0 && Some(*first) != log("index"))
            .map(|first| format!("repeats {first}")),
        log("clock").map(|clock| format!("lease clock {:.3}s", clock as f64 / milliseconds)),
    ];
    let origin: Vec<String> = origin.into_iter().flatten().collect();
    if !origin.is_empty() {
        let _ = write!(line, " ({})", origin.join(", "));
    }
    line
}
