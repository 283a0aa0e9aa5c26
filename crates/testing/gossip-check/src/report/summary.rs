//! The contents of a report, derived from the verdict's findings. The text and the HTML only format them.

use super::anomalies::{Anomaly, Role, anomalies, distinct};
use super::properties::{Row, linearizability, table};
use crate::guarantees::Invariant;
use crate::history::{Op, OpType, seconds};
use crate::judge::{Checker, Doubt, Validity, Verdict};

/// The number of node failures, and of other anomalies, that the text report shows.
pub(super) const MAX_SHOWN: usize = 3;

pub(super) struct Summary<'v> {
    pub(super) anomalies: Vec<Anomaly<'v>>,
    /// The rows that every report has.
    pub(super) main_rows: Vec<Row>,
    /// The run's other checks.
    pub(super) other_rows: Vec<Row>,
    pub(super) checkers: Vec<Checker>,
    /// The lines under `Linearizability`.
    pub(super) headline: Vec<String>,
}

impl<'v> Summary<'v> {
    pub(super) fn new(verdict: &'v Verdict, ops: &[Op]) -> Self {
        let anomalies = anomalies(verdict, ops);
        let [mut main_rows, mut other_rows] = table(verdict);
        for row in main_rows.iter_mut().chain(&mut other_rows) {
            add_anomaly_count(row, &anomalies);
        }
        let headline = headline(verdict, &anomalies);
        Summary { anomalies, main_rows, other_rows, checkers: verdict.all_checkers(), headline }
    }

    pub(super) fn has_node_failure(&self) -> bool {
        self.anomalies.iter().any(|anomaly| anomaly.role == Role::NodeFailure)
    }

    /// The title and the lines of the section that says why a run did not pass. It follows the header.
    pub(super) fn cause(&self, verdict: &Verdict) -> Option<(&'static str, Vec<String>)> {
        if self.has_node_failure() {
            let failures = self.anomalies.iter().filter(|anomaly| anomaly.role == Role::NodeFailure).take(MAX_SHOWN);
            let messages = failures.flat_map(|anomaly| &anomaly.findings).map(|finding| finding.message.to_owned());
            return Some(("Node failures", messages.collect()));
        }
        let first = match self.anomalies.first().and_then(|anomaly| anomaly.findings.first()) {
            Some(finding) => {
                format!("{} failed: {}", finding.id().map_or(finding.checker, |id| id.id()), finding.message)
            }
            None => [Doubt::Unexplained, Doubt::TooLittleEvidence]
                .into_iter()
                .flat_map(|kind| verdict.doubts(kind))
                .next()?,
        };
        Some(("First finding", vec![first]))
    }

    /// Says how many anomalies may only be consequences, if there are any.
    pub(super) fn consequences(&self) -> Option<String> {
        let count = self.anomalies.iter().filter(|anomaly| anomaly.role == Role::Consequence).count();
        let anomalies = count_of_anomalies(count);
        (count > 0).then(|| format!("After the loss, the calls of {anomalies} may have been correct."))
    }
}

fn headline(verdict: &Verdict, anomalies: &[Anomaly<'_>]) -> Vec<String> {
    let (validity, checkers) = decision(verdict);
    let own = anomalies.iter().filter(|anomaly| anomaly.violates(Invariant::L)).count();
    let others = anomalies.len() - own;

    let answer = validity.answer();
    let mut lines = vec![format!("Valid history: {answer}     Checker: {}     Anomalies: {own}", checkers.join(", "))];
    lines.extend((others > 0).then(|| format!("Other checks found {}.", count_of_anomalies(others))));
    lines
}

/// Whether the history is linearizable, and the checkers that say so.
pub(super) fn decision(verdict: &Verdict) -> (Validity, Vec<String>) {
    let validity = linearizability(verdict).status.unwrap_or(Validity::Unknown);
    let refuting =
        distinct(verdict.findings().filter(|found| found.refutes_linearizability).map(|found| found.checker));
    let says_so = |checker: &Checker| match validity {
        Validity::False => checker.validity == validity && refuting.contains(&checker.name.as_str()),
        Validity::True | Validity::Unknown => checker.validity == validity && checker.guarantee == Some(Invariant::L),
    };
    (validity, distinct(verdict.all_checkers().into_iter().filter(says_so).map(|checker| checker.name)))
}

/// A frequent anomaly may take all excerpts, so each failed row says how many it has.
fn add_anomaly_count(row: &mut Row, anomalies: &[Anomaly<'_>]) {
    if row.status != Some(Validity::False) {
        return;
    }
    let is_of_row = |anomaly: &&Anomaly<'_>| row.property.invariants.iter().any(|&id| anomaly.violates(id));
    let own: Vec<&Anomaly<'_>> = anomalies.iter().filter(is_of_row).collect();
    let first = own.iter().filter_map(|anomaly| anomaly.time).min();
    let first = first.map(|time| format!(", from {}", seconds(time))).unwrap_or_default();
    row.anomalies = format!("{}{first}", count_of_anomalies(own.len()));
}

pub(super) fn count_of_anomalies(count: usize) -> String {
    if count == 1 { "1 anomaly".to_owned() } else { format!("{count} anomalies") }
}

/// Counts client operations: total, ok, failed and indeterminate.
pub(super) fn counts(ops: &[Op]) -> [usize; 4] {
    let of = |typ| ops.iter().filter(|op| op.is_client() && op.typ == typ).count();
    let all = of(OpType::Invoke);
    let ok = of(OpType::Ok);
    let fail = of(OpType::Fail);
    [all, ok, fail, all.saturating_sub(ok + fail)]
}
