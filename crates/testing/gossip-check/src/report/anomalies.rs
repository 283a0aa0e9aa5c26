//! Groups the findings into anomalies. One offending call is one anomaly, however many checkers report it.

use std::collections::HashMap;

use crate::guarantees::Invariant;
use crate::history::{Op, calls, seconds};
use crate::judge::{Finding, Subject, Verdict, Violation};

/// The findings about one call, or a single finding that names no call.
pub(super) struct Anomaly<'v> {
    /// Never empty. The most specific comes first.
    pub(super) findings: Vec<Finding<'v>>,
    pub(super) role: Role,
    /// The index of the offending call's last op.
    pub(super) offending: Option<u64>,
    /// The time of that op or of the violation, in nanoseconds, if it is known.
    pub(super) time: Option<i64>,
}

/// An anomaly's place in a report. Causes come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// A node exited or logged an error, which may explain missed deadlines.
    NodeFailure,
    /// Acknowledged log entries were lost.
    Loss,
    Independent,
    /// It follows a loss. Once the log has gone back, even correct responses contradict earlier ones.
    Consequence,
}

impl<'v> Anomaly<'v> {
    pub(super) fn violates(&self, id: Invariant) -> bool {
        self.findings.iter().any(|finding| finding.violates(id))
    }

    /// The violation whose calls make the excerpt.
    pub(super) fn violation(&self) -> Option<(Invariant, &'v Violation)> {
        let first = self.findings.first()?;
        first.id().zip(first.violation())
    }

    /// For example `Anomaly 1 of 7 at 3.217 s, found by replay, Knossos`.
    pub(super) fn heading(&self, position: usize, total: usize) -> String {
        let time = self.time.map(|time| format!(" at {}", seconds(time))).unwrap_or_default();
        let checkers = distinct(self.findings.iter().map(|finding| finding.checker)).join(", ");
        format!("Anomaly {} of {total}{time}, found by {checkers}", position + 1)
    }
}

/// All anomalies of a run, by role and then by time.
pub(super) fn anomalies<'v>(verdict: &'v Verdict, ops: &[Op]) -> Vec<Anomaly<'v>> {
    // One checker may blame a call's invocation, and another its completion.
    let calls = calls(ops).unwrap_or_default();
    let completions: HashMap<u64, &Op> =
        calls.iter().filter_map(|call| Some((call.invoke.index, call.completion?))).collect();

    let mut anomalies: Vec<Anomaly<'v>> = Vec::new();
    let mut position_of_op: HashMap<u64, usize> = HashMap::new();
    for finding in verdict.findings() {
        let (offending, time) = place(&finding, &completions);
        let role = role(verdict, &finding);
        let position = offending.map_or(anomalies.len(), |op| *position_of_op.entry(op).or_insert(anomalies.len()));
        match anomalies.get_mut(position) {
            Some(anomaly) => {
                anomaly.findings.push(finding);
                anomaly.role = anomaly.role.min(role);
            }
            None => anomalies.push(Anomaly { findings: vec![finding], role, offending, time }),
        }
    }

    for anomaly in &mut anomalies {
        // A named guarantee says more than L, and the model's message says what the response should have been.
        anomaly.findings.sort_by_key(|finding| {
            (role(verdict, finding), finding.id() == Some(Invariant::L), !finding.refutes_linearizability)
        });
    }
    anomalies.sort_by_key(|anomaly| (anomaly.role, anomaly.time.is_none(), anomaly.time));
    anomalies
}

/// The last op of the call that a finding blames, and the finding's time.
fn place(finding: &Finding<'_>, completions: &HashMap<u64, &Op>) -> (Option<u64>, Option<i64>) {
    let Some(Violation { ops, time, .. }) = finding.violation() else { return (None, None) };
    let Some(blamed) = ops.last() else { return (None, (*time > 0).then_some(*time)) };
    match completions.get(blamed) {
        Some(completion) => (Some(completion.index), Some(completion.time)),
        None => (Some(*blamed), Some(*time)),
    }
}

fn role(verdict: &Verdict, finding: &Finding<'_>) -> Role {
    let violation = match finding.subject {
        Subject::Violation { violation, .. } => violation,
        Subject::Node => return Role::NodeFailure,
        Subject::Checker => return Role::Independent,
    };
    if verdict.rollbacks.iter().any(|rollback| rollback.loss.violation.message == violation.message) {
        Role::Loss
    } else if verdict.rollbacks.iter().any(|rollback| rollback.since <= violation.time) {
        Role::Consequence
    } else {
        Role::Independent
    }
}

/// The items in their order, without repetitions.
pub(super) fn distinct<T: PartialEq>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut distinct = Vec::new();
    for item in items {
        if !distinct.contains(&item) {
            distinct.push(item);
        }
    }
    distinct
}
