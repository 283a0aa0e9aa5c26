//! Groups everything that failed by kind, so that a frequent symptom cannot hide a rare cause, nor the reverse.

use std::collections::HashMap;

use crate::facts::leaders::terms;
use crate::faults::spans::{Span, spans};
use crate::guarantees::Invariant;
use crate::history::{Op, seconds};
use crate::judge::{Source, Validity, Verdict, Violation};

/// A fault that ended at most this long before a violation's first op is shown with it, in nanoseconds.
const NEARBY: i64 = 2_000_000_000;
/// The maximum number of faults shown with a violation.
const MAX_FAULTS: usize = 6;

const CONSEQUENCES: &str = "further violations from that time on. The calls that they name may have been correct";

/// One kind of failure.
pub(super) struct Failure<'v> {
    /// For example `S1 Lease exclusivity`.
    pub(super) title: String,
    pub(super) count: usize,
    /// The message of the earliest instance.
    pub(super) message: &'v str,
    pub(super) earliest: Option<Instance<'v>>,
}

/// A violation in the history.
#[derive(Clone, Copy)]
pub(super) struct Instance<'v> {
    /// The position in [`Verdict::violations`].
    pub(super) number: usize,
    pub(super) id: Invariant,
    pub(super) violation: &'v Violation,
}

impl Failure<'_> {
    /// For example `S1 Lease exclusivity: 493 times, first at 3.217 s`.
    pub(super) fn heading(&self) -> String {
        let time = self.earliest.filter(|first| !first.violation.ops.is_empty()).map(|first| first.violation.time);
        match (self.count, time.map(seconds)) {
            (1, None) => self.title.clone(),
            (1, Some(time)) => format!("{}: once, at {time}", self.title),
            (count, None) => format!("{}: {count} times", self.title),
            (count, Some(time)) => format!("{}: {count} times, first at {time}", self.title),
        }
    }
}

/// Causes come first: lost writes, and then node failures, which explain missed deadlines. Violations follow by time,
/// and then the other checkers.
pub(super) fn failures(verdict: &Verdict) -> Vec<Failure<'_>> {
    let single = |title: String, message, earliest| Failure { title, count: 1, message, earliest };
    let of_nodes = verdict.diagnostics.system.iter().map(|line| single("Node failures".to_owned(), &line[..], None));

    let mut violations: Vec<_> = verdict.violations().enumerate().collect();
    violations.sort_by_key(|(_, (_, violation))| (violation.ops.is_empty(), violation.time));
    let violations = violations.into_iter().map(|(number, (id, violation))| {
        single(format!("{id} {}", id.title()), &violation.message, Some(Instance { number, id, violation }))
    });
    let (losses, violations): (Vec<_>, Vec<_>) = violations.partition(|failure| is_loss(verdict, failure));
    let (consequences, violations): (Vec<_>, Vec<_>) =
        violations.into_iter().partition(|failure| follows_from_loss(verdict, failure));
    let consequences = consequences.iter().map(|_| single("Consequences".to_owned(), CONSEQUENCES, None));

    let others = verdict.checkers.iter().filter(|checker| checker.source != Source::Model);
    let of_checkers = others
        .filter(|checker| checker.validity == Validity::False)
        .map(|checker| single(format!("Checker {}", checker.name), &checker.detail, None));

    let mut failures: Vec<Failure<'_>> = Vec::new();
    let mut positions: HashMap<(String, String), usize> = HashMap::new();
    for failure in losses.into_iter().chain(consequences).chain(of_nodes).chain(violations).chain(of_checkers) {
        let at = *positions.entry((failure.title.clone(), kind(failure.message))).or_insert(failures.len());
        match failures.get_mut(at) {
            Some(first) => first.count += 1,
            None => failures.push(failure),
        }
    }
    failures
}

fn is_loss(verdict: &Verdict, failure: &Failure<'_>) -> bool {
    verdict.rollbacks.iter().any(|rollback| rollback.loss.violation.message == failure.message)
}

/// Once the log has gone back, even the nodes' applied indexes contradict earlier responses.
fn follows_from_loss(verdict: &Verdict, failure: &Failure<'_>) -> bool {
    let Some(first) = failure.earliest else { return false };
    verdict.rollbacks.iter().any(|rollback| rollback.since <= first.violation.time)
}

/// The words of a message without its data: numbers, names with digits, examples, and the values of a response.
fn kind(message: &str) -> String {
    let message =
        [", such as ", "; errors: "].iter().find_map(|list| message.split_once(list)).map_or(message, |(head, _)| head);
    let message =
        message.find(", but must be ").and_then(|_| message.split_once(" is ")).map_or(message, |(key, _)| key);
    let words = message.split(|c: char| c.is_whitespace() || "\",()[]{}".contains(c));
    words.filter(|word| !word.is_empty() && !word.contains(|c: char| c.is_ascii_digit())).collect::<Vec<_>>().join(" ")
}

/// The leader and the faults around a violation, one line each.
pub(super) fn circumstances(ops: &[Op], violation: &Violation) -> Vec<String> {
    let Some(first) = ops.iter().find(|op| violation.ops.contains(&op.index)) else { return Vec::new() };
    let (from, to) = (first.time.saturating_sub(NEARBY), violation.time);
    let terms = terms(ops);
    let leaders: Vec<String> = terms
        .iter()
        .filter(|term| term.from <= to && first.time <= term.to)
        .map(|term| format!("{} (term {})", term.leader, term.term))
        .collect();
    let mut lines = Vec::new();
    if !leaders.is_empty() {
        lines.push(format!("leader: {}", leaders[leaders.len().saturating_sub(3)..].join(", then ")));
    }
    let mut nearby = spans(ops);
    nearby.retain(|span| span.overlaps(from, to));
    let faults: Vec<String> = nearby.chunk_by(|a, b| a.op.index == b.op.index).map(describe).collect();
    let earlier = faults.len().saturating_sub(MAX_FAULTS);
    if faults.is_empty() {
        lines.push("no fault was active".to_owned());
    } else if earlier > 0 {
        lines.push(format!("faults: {earlier} more since the first of these operations"));
    }
    lines.extend(faults[earlier..].iter().map(|fault| format!("fault: {fault}")));
    lines
}

/// Describes the spans of one step, for example `kill ["n1"] from 1.500 s to 2.500 s`.
pub(super) fn describe(step: &[Span<'_>]) -> String {
    let Some(span) = step.first() else { return String::new() };
    let value = &span.op.value;
    let what = match (value.some("shape"), value.some("how")) {
        (Some(shape), Some(how)) => {
            let nodes: Vec<&str> = step.iter().filter_map(|span| span.node.as_deref()).collect();
            format!("{shape} {how} of {}", nodes.join(" "))
        }
        _ => value.to_string(),
    };
    let end = step.iter().map(|span| span.to).max().filter(|to| *to != i64::MAX);
    let end = end.map_or_else(|| "the end".to_owned(), seconds);
    format!("{} {what} from {} to {end}", span.title(), seconds(span.from))
}

#[cfg(test)]
mod tests {
    use super::kind;

    #[test]
    fn messages_that_differ_only_in_their_data_are_of_one_kind() {
        for (a, b) in [
            (
                "entry 7, claim in r1: :cursor is nil, but must be {:key \"ab\"}",
                "entry 9, claim in r2: :cursor is 1, but must be nil",
            ),
            ("scan-1: 2 missed, such as a, b", "scan-2: 1 missed, such as c"),
            (
                r#"n1.log:3: {"timestamp":"2026-01-01","message":"x"}"#,
                r#"n2.log:9: {"timestamp":"2026-01-02","message":"x"}"#,
            ),
        ] {
            assert_eq!(kind(a), kind(b));
        }
        for (a, b) in [
            ("entry 7, claim in r1: :fence is 1, but must be 2", "entry 7, claim in r1: :cursor is 1, but must be 2"),
            ("must be rejected with lease-held", "must be rejected with lease-expired"),
            (r#"n1.log:3: {"timestamp":"1","message":"x"}"#, r#"n1.log:3: {"timestamp":"1","message":"y"}"#),
        ] {
            assert_ne!(kind(a), kind(b));
        }
    }
}
