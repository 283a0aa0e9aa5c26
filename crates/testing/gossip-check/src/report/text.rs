//! The text report, which has the same format for simulator, local and Jepsen runs.

use std::fmt::Write as _;

use super::availability::{longest_outage, recoveries};
use super::failures::{Failure, Instance, circumstances, failures};
use super::properties::properties;
use super::trace::EXCERPT_NOTE;
use super::{RunInfo, failing_trace};
use crate::guarantees::Invariant;
use crate::history::{Op, OpType, Value, name, seconds};
use crate::judge::{Checker, Validity, Verdict, Violation};

/// The widths of the header's first two columns.
const HEAD: [usize; 2] = [20, 23];

/// Widths of the columns of the table, without the lines between them.
const TABLE: [usize; 3] = [36, 13, 9];

/// The number of kinds of violation whose operations are shown.
const MAX_TRACES: usize = 3;

/// The whole report, ending in a line break.
pub fn text(run: &RunInfo, verdict: &Verdict, ops: &[Op]) -> String {
    let mut lines = head(run, verdict, ops);
    let [_, ok, fail, info] = counts(ops);
    lines.push(format!("Calls: {ok} succeeded, {fail} were rejected or failed, {info} have an unknown outcome"));
    lines.extend(run.origin().map(|(label, value)| format!("{label}: {value}")));
    let failures = failures(verdict);
    lines.extend(what_failed(&failures, ops));
    lines.extend(traces(&failures, verdict, ops));
    lines.extend(linearizability(verdict));
    lines.extend(checkers(&verdict.checkers));
    lines.extend(table(verdict));
    lines.push(longest_outage(&verdict.availability));
    lines.extend(recoveries(&verdict.availability).iter().map(|line| format!("  {line}")));
    if !run.stored {
        lines.extend(all_violations(verdict));
    }
    lines.push("Reproduction:".to_owned());
    lines.push(format!("  {}", run.repro));
    for (title, messages) in verdict.remarks() {
        lines.extend([String::new(), format!("{title}:")]);
        lines.extend(messages.iter().map(|line| format!("  {line}")));
    }
    lines.extend([String::new(), format!("Verdict: {}", conclusion(verdict))]);
    lines.iter().fold(String::new(), |mut text, line| {
        text.push_str(line.trim_end());
        text.push('\n');
        text
    })
}

/// The verdict, and for an unknown one its kind.
fn conclusion(verdict: &Verdict) -> &'static str {
    match verdict.validity {
        Validity::Unknown if verdict.may_be_repeated() => "UNKNOWN (too little evidence; the run may be repeated)",
        Validity::Unknown => "UNKNOWN (something is unexplained; a repeat does not clear it)",
        other => other.word(),
    }
}

/// Counts client operations: total, ok, failed and indeterminate.
pub(super) fn counts(ops: &[Op]) -> [usize; 4] {
    let of = |typ| ops.iter().filter(|op| op.is_client() && op.typ == typ).count();
    let all = of(OpType::Invoke);
    let ok = of(OpType::Ok);
    let fail = of(OpType::Fail);
    [all, ok, fail, all.saturating_sub(ok + fail)]
}

fn head(run: &RunInfo, verdict: &Verdict, ops: &[Op]) -> Vec<String> {
    let [a, b] = HEAD;
    let title = format!("{} — {}", run.title, run.workload);
    let [all, ok, fail, info] = counts(ops);
    let nodes = format!("Nodes: {}", run.nodes.len());
    let duration = format!("Duration: {:.1}s", run.duration_s);
    let operations = format!("Operations: {all} ({ok}/{fail}/{info})");
    let result = format!("Result: {}", verdict.validity.word());
    let seed = format!("Seed: {}", run.seed);
    let rule = "═".repeat(title.chars().count());
    if run.nodes.is_empty() {
        // A history file on its own has no run settings to print.
        return vec![title, rule, format!("{}{operations}", column(&duration, a)), result];
    }
    vec![
        title,
        rule,
        format!("{}{}Concurrency: {}", column(&nodes, a), column(&duration, b), run.concurrency),
        format!("{}Nemesis: {}", column(&operations, a + b), run.nemesis),
        format!("{}{}Schedule: {}", column(&result, a), column(&seed, b), run.schedule_digest),
    ]
}

/// Pads text to a column, and leaves a gap even if it is too long.
fn column(text: &str, width: usize) -> String {
    format!("{:<width$}", format!("{text}  "))
}

fn linearizability(verdict: &Verdict) -> Vec<String> {
    let checker = verdict.own_checker().name;
    let valid = verdict.linearizability().validity.answer();
    vec![
        String::new(),
        "Linearizability:".to_owned(),
        format!("  Valid history: {valid}     Checker: {checker}     Anomalies: {}", verdict.anomalies()),
    ]
}

fn checkers(checkers: &[Checker]) -> Vec<String> {
    let row = |Checker { name, validity, detail, .. }: &Checker| format!("  {name:<15}{:<9}{detail}", validity.word());
    let title = checkers.first().map(|_| "Checkers:".to_owned());
    title.into_iter().chain(checkers.iter().map(row)).collect()
}

fn table(verdict: &Verdict) -> Vec<String> {
    let [name, status, count] = TABLE;
    let rule = |left: &str, middle: &str, right: &str| {
        format!("{left}{}{right}", TABLE.map(|width| "─".repeat(width)).join(middle))
    };
    let line = |a: &str, b: &str, c: &str| {
        format!(
            "│ {a:<a_width$}│ {b:<b_width$}│{c:>c_width$} │",
            a_width = name - 1,
            b_width = status - 1,
            c_width = count - 1
        )
    };
    let mut lines = vec!["Invariant checks:".to_owned(), rule("┌", "┬", "┐"), line("Invariant", "Status", "Checks")];
    for rows in properties(verdict).iter().filter(|rows| !rows.is_empty()) {
        lines.push(rule("├", "┼", "┤"));
        for row in rows {
            lines.push(format!("{} {}", line(&row.property.title(), row.word(), &row.count.to_string()), row.note));
        }
    }
    lines.push(rule("└", "┴", "┘"));
    lines
}

fn what_failed(failures: &[Failure<'_>], ops: &[Op]) -> Vec<String> {
    let mut lines = Vec::new();
    for failure in failures {
        lines.push(format!("  {}", failure.heading()));
        lines.push(format!("    {}", failure.message));
        let around = failure.earliest.iter().flat_map(|first| circumstances(ops, first.violation));
        lines.extend(around.map(|line| format!("      {line}")));
    }
    if !lines.is_empty() {
        lines.splice(..0, [String::new(), "What failed:".to_owned()]);
    }
    lines
}

fn traces(failures: &[Failure<'_>], verdict: &Verdict, ops: &[Op]) -> Vec<String> {
    let mut lines = Vec::new();
    let earliest = failures.iter().filter_map(|failure| failure.earliest);
    for Instance { id, violation, .. } in earliest.filter(|first| !first.violation.ops.is_empty()).take(MAX_TRACES) {
        lines.push(String::new());
        let trace = failing_trace(ops, verdict, id, violation);
        for op in trace.ops {
            lines.push(format!("  {}", op_line(op)));
            if violation.ops.last() == Some(&op.index) {
                lines.push(format!("    ↑ VIOLATION {id}: {}", violation.message));
            }
        }
        lines.extend((!trace.fails_alone).then(|| format!("  {EXCERPT_NOTE}")));
    }
    if !lines.is_empty() {
        lines.insert(1, "Failing operations:".to_owned());
    }
    lines
}

/// For a history that has no `results.edn` beside its report.
fn all_violations(verdict: &Verdict) -> Vec<String> {
    let line = |(id, violation): (Invariant, &Violation)| {
        let at = violation.ops.last().map_or_else(String::new, |op| format!(" at op {op}"));
        format!("  {id}{at}: {}", violation.message)
    };
    let title = verdict.violations().next().map(|_| "All violations:".to_owned());
    title.into_iter().chain(verdict.violations().map(line)).collect()
}

/// Formats a client's op for a trace:
/// time, operation, target, worker, main fields, log position and the node that answered.
pub(super) fn op_line(op: &Op) -> String {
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

    let (milliseconds, nanoseconds) = (1e3, 1e9);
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
