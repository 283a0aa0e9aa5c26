//! The text report, which has the same format for simulator, local and Jepsen runs.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::trace::EXCERPT_NOTE;
use super::{RunInfo, failing_trace};
use crate::history::{Op, OpType, Process, Value};
use crate::judge::{Check, Checker, Linearizability, Validity, Verdict};

/// The widths of the header's first two columns.
const HEAD: [usize; 2] = [20, 23];

/// Widths of the columns of the table, without the lines between them.
const TABLE: [usize; 3] = [30, 8, 8];

/// The whole report, ending in a line break.
pub fn text(run: &RunInfo, verdict: &Verdict, ops: &[Op]) -> String {
    let mut lines = head(run, verdict, ops);
    if let Some(found) = &verdict.linearizability {
        lines.extend(linearizability(found, verdict.anomalies()));
    }
    lines.extend(checkers(&verdict.checkers));
    lines.extend(table(&verdict.checks));
    lines.extend(trace(verdict, ops));
    lines.extend(others(verdict, run.stored));
    lines.extend(notes(verdict));
    lines.push("Reproduction:".to_owned());
    lines.push(format!("  {}", run.repro));
    for (title, messages) in verdict.diagnostics.sections() {
        lines.extend([String::new(), format!("{title}:")]);
        lines.extend(messages.iter().map(|line| format!("  {line}")));
    }
    lines.iter().fold(String::new(), |mut text, line| {
        text.push_str(line.trim_end());
        text.push('\n');
        text
    })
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

fn linearizability(found: &Linearizability, anomalies: usize) -> Vec<String> {
    let valid = match found.validity {
        Validity::True => "yes",
        Validity::Unknown => "unknown",
        Validity::False => "no",
    };
    vec![
        String::new(),
        "Linearizability:".to_owned(),
        format!("  Valid history: {valid}     Checker: {}     Anomalies: {anomalies}", found.checker),
    ]
}

fn checkers(checkers: &[Checker]) -> Vec<String> {
    let row = |Checker { name, validity, detail }: &Checker| format!("  {name:<15}{:<9}{detail}", validity.word());
    let title = checkers.first().map(|_| "Checkers:".to_owned());
    title.into_iter().chain(checkers.iter().map(row)).collect()
}

fn table(checks: &[Check]) -> Vec<String> {
    let [name, status, count] = TABLE;
    let rule = |left: &str, middle: &str, right: &str| {
        format!("{left}{}{right}", TABLE.map(|width| "─".repeat(width)).join(middle))
    };
    let row = |a: &str, b: &str, c: &str| {
        format!(
            "│ {a:<a_width$}│ {b:<b_width$}│{c:>c_width$} │",
            a_width = name - 1,
            b_width = status - 1,
            c_width = count - 1
        )
    };
    let mut lines = vec!["Invariant checks:".to_owned(), rule("┌", "┬", "┐"), row("Invariant", "Status", "Checks")];
    lines.push(rule("├", "┼", "┤"));
    for check in checks {
        let title = format!("{} ({})", check.name, check.id);
        lines.push(row(&title, status_word(check), &check.count.to_string()));
    }
    lines.push(rule("└", "┴", "┘"));
    lines
}

/// A check that made no comparisons is shown as `UNKN` if it was required, and as `-` otherwise.
pub(super) fn status_word(check: &Check) -> &'static str {
    match check.validity {
        Validity::True => "PASS",
        Validity::False => "FAIL",
        Validity::Unknown if check.required => "UNKN",
        Validity::Unknown => "-",
    }
}

fn trace(verdict: &Verdict, ops: &[Op]) -> Vec<String> {
    let Some((id, violation)) = verdict.violations().next() else {
        return Vec::new();
    };
    let mut lines = vec!["Failing operations:".to_owned()];
    let trace = failing_trace(ops, verdict, id, violation);
    for op in trace.ops {
        let mut line = format!("  {}", op_line(op));
        if violation.ops.last() == Some(&op.index) {
            let _ = write!(line, "   ← VIOLATION {id}: {}", violation.message);
        }
        lines.push(line);
    }
    if violation.ops.is_empty() {
        lines.push(format!("  VIOLATION {id}: {}", violation.message));
    } else if !trace.fails_alone {
        lines.push(format!("  {EXCERPT_NOTE}"));
    }
    lines
}

/// Lists the violations other than the one shown with a trace. If they are also in `results.edn`, lists only one per invariant.
fn others(verdict: &Verdict, stored: bool) -> Vec<String> {
    let mut violations = verdict.violations();
    let mut named: BTreeSet<&str> = violations.next().map(|(id, _)| id).into_iter().collect();
    let mut lines = Vec::new();
    let mut more = 0;
    for (id, violation) in violations {
        if named.insert(id) || !stored {
            let at = violation.ops.last().map_or_else(String::new, |op| format!(" at op {op}"));
            lines.push(format!("  {id}{at}: {}", violation.message));
        } else {
            more += 1;
        }
    }
    if more > 0 {
        lines.push(format!("  ({more} more in results.edn)"));
    }
    if !lines.is_empty() {
        lines.insert(0, "Other violations:".to_owned());
    }
    lines
}

fn notes(verdict: &Verdict) -> Vec<String> {
    let of_checks =
        verdict.checks.iter().filter_map(|c| Some(format!("  {} ({}): {}", c.name, c.id, c.note.as_ref()?)));
    let found = verdict.linearizability.iter();
    let of_search = found.filter_map(|l| Some(format!("  Linearizability: {}", l.note.as_ref()?)));
    let unmet = verdict.checks.iter().filter(|c| c.required && c.validity == Validity::Unknown && c.note.is_none());
    let of_unmet = unmet.map(|c| format!("  {} ({}): required, but there was nothing to check", c.name, c.id));
    let of_all = verdict.reason.iter().map(|reason| format!("  {reason}"));
    let notes: Vec<String> = of_all.chain(of_checks).chain(of_search).chain(of_unmet).collect();
    if notes.is_empty() { notes } else { std::iter::once("Notes:".to_owned()).chain(notes).collect() }
}

/// Formats an op for a trace: time, operation, target, worker and main fields.
pub(super) fn op_line(op: &Op) -> String {
    let mut line = format!("t={:.1}s ", op.time as f64 / 1e9);
    if op.process == Process::Nemesis {
        let _ = write!(line, "NEMESIS {}", op.f);
        if !op.value.is_nil() {
            let _ = write!(line, " {}", op.value);
        }
    } else {
        let _ = write!(line, "{:<7} {}", format!(":{}", op.typ.name()), op.f);
        let plain = |value: &Value| value.name().map_or_else(|| value.to_string(), str::to_owned);
        for target in ["shard", "run", "node", "scan"]
            .iter()
            .find_map(|key| op.value.some(key))
            .into_iter()
            .chain(op.value.some("worker"))
        {
            let _ = write!(line, " {}", plain(target));
        }
        for key in ["fence", "cursor", "at", "status", "granted", "deadline"] {
            if let Some(value) = op.value.some(key) {
                let _ = write!(line, " {key}={value}");
            }
        }
    }
    if let Some(error) = &op.error {
        let _ = write!(line, " {error}");
    }
    line
}
