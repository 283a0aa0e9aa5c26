//! The time spans of faults.

use super::super::faults;
use crate::history::Op;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) what: String,
    /// The start time, in nanoseconds.
    pub(super) from: i64,
    pub(super) to: i64,
}

/// The faults of a history, sorted by start time. A fault that never ended lasts until the end of the history.
pub(super) fn faults(ops: &[Op]) -> Vec<Fault> {
    let last = ops.last().map_or(0, |op| op.time);
    let spans = faults::faults(ops).into_iter().map(|faults::Fault { op, end, .. }| Fault {
        what: label(op),
        from: op.time,
        to: end.map_or(last, |end| end.time),
    });
    spans.filter(|fault| fault.from < fault.to).collect()
}

fn label(op: &Op) -> String {
    if op.value.is_nil() { op.f.clone() } else { format!("{} {}", op.f, op.value) }
}
