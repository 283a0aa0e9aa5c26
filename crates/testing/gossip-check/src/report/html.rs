//! The report as a self-contained HTML page: the verdict, a lease timeline for each shard, violation traces with the
//! nodes' logs, and latency and throughput plots.

mod faults;
mod plots;
#[cfg(test)]
mod tests;
mod timeline;

use std::collections::{BTreeSet, HashSet};
use std::fmt::Write as _;

use super::text::{counts, op_line, status_word};
use super::trace::EXCERPT_NOTE;
use super::{RunInfo, failing_trace};
use crate::facts::Facts;
use crate::history::{HistoryError, Op};
use crate::judge::{Verdict, Violation};
use timeline::TimelineInput;

/// The number of violations shown with a trace. The rest are only listed.
const MAX_TRACES: usize = 10;
/// How long before and after a violation log lines are shown, in nanoseconds.
const LOG_MARGIN: i64 = 1_000_000_000;
/// The maximum number of log lines per node and violation.
const MAX_LOG_LINES: usize = 60;

/// One node's log.
#[derive(Debug, Clone, Default)]
pub struct NodeLog {
    pub node: String,
    /// Each line with its time in nanoseconds of the history's clock, ascending.
    pub lines: Vec<(i64, String)>,
}

type Found<'v> = Vec<(&'static str, &'v Violation)>;

/// Renders the page.
///
/// # Errors
///
/// The history is ill-formed.
pub fn html(run: &RunInfo, verdict: &Verdict, ops: &[Op], logs: &[NodeLog]) -> Result<String, HistoryError> {
    let facts = Facts::new(ops, Some(verdict.rates_are_sane))?;
    let faults = faults::faults(ops);
    let violations: Found<'_> = verdict.violations().collect();
    let input = TimelineInput { facts: &facts, faults: &faults, violations: &violations };
    let mut page = head(run, verdict, ops);
    page.push_str(&checkers(verdict));
    page.push_str(&remarks(verdict));
    page.push_str(&checks(verdict, &violations));
    page.push_str(
        "<h2>Leases</h2>\n<p class=soft>Colors identify workers, numbers are fences, and shaded areas are faults. Grant \
         times are on the lease clock, mapped to real time using the responses.</p>\n",
    );
    page.push_str(&timeline::timelines(&input));
    page.push_str(&articles(&violations, verdict, ops, logs));
    for (title, plot) in
        [("Latency", plots::latency(&facts.calls, &faults)), ("Rate", plots::rate(&facts.calls, &faults))]
    {
        let plot = plot.unwrap_or_else(|| "<p class=soft>No call received a response.</p>".to_owned());
        let _ = writeln!(page, "<h2>{title}</h2>\n{plot}");
    }
    let _ = writeln!(page, "<h2>Reproduction</h2>\n<pre>{}</pre>\n</body>\n</html>", escape(&run.repro));
    Ok(page)
}

fn head(run: &RunInfo, verdict: &Verdict, ops: &[Op]) -> String {
    let title = escape(&format!("{} — {}", run.title, run.workload));
    let word = verdict.validity.word();
    let [all, ok, fail, info] = counts(ops);
    let rows = [
        ("Nodes", run.nodes.join(", ")),
        ("Duration", format!("{:.1} s", run.duration_s)),
        ("Concurrency", run.concurrency.to_string()),
        ("Operations", format!("{all}: {ok} ok, {fail} fail, {info} info")),
        ("Nemesis", run.nemesis.clone()),
        ("Seed", run.seed.to_string()),
        ("Schedule", run.schedule_digest.clone()),
    ];
    let mut out = format!(
        "<!doctype html>\n<html lang=en>\n<head>\n<meta charset=utf-8>\n\
         <meta name=viewport content=\"width=device-width\">\n<title>{word}: {title}</title>\n<style>\n{}</style>\n\
         </head>\n<body>\n<h1>{title}</h1>\n<p class={word}>{word}</p>\n<table>\n",
        include_str!("html/page.css")
    );
    for (name, value) in rows {
        let _ = writeln!(out, "<tr><th>{name}<td>{}", escape(&value));
    }
    out.push_str("</table>\n");
    out
}

fn checkers(verdict: &Verdict) -> String {
    if verdict.checkers.is_empty() {
        return String::new();
    }
    let mut out = "<h2>Checkers</h2>\n<table>\n".to_owned();
    for checker in &verdict.checkers {
        let word = checker.validity.word();
        let _ =
            writeln!(out, "<tr><th>{}<td class={word}>{word}<td>{}", escape(&checker.name), escape(&checker.detail));
    }
    out + "</table>\n"
}

fn checks(verdict: &Verdict, violations: &Found<'_>) -> String {
    let mut out = "<h2>Invariants</h2>\n<table>\n<tr><th>Invariant<th>Status<th>Checks<th>Violations\n".to_owned();
    let mut row = |name: &str, id: &str, word: &str, count: &str, note: Option<&str>| {
        let note = note.map(|n| format!("<br><small>{}</small>", escape(n))).unwrap_or_default();
        let found = violations.iter().filter(|(of, _)| *of == id).count();
        let link = violations.iter().position(|(of, _)| *of == id);
        let found = link.map_or_else(String::new, |n| format!("<a href=\"#violation-{n}\">{found}</a>"));
        let _ =
            writeln!(out, "<tr><td>{name} ({id}){note}<td class={word}>{word}<td class=n>{count}<td class=n>{found}");
    };
    for check in &verdict.checks {
        row(check.name, check.id.id(), status_word(check), &check.count.to_string(), check.note.as_deref());
    }
    if let Some(found) = &verdict.linearizability {
        let note = found.note.as_deref();
        row("Linearizability", "L", found.validity.word(), &escape(&found.checker), note);
    }
    out.push_str("</table>\n");
    out
}

/// The verdict's reason, problems and measurements.
fn remarks(verdict: &Verdict) -> String {
    let mut out = verdict.reason.iter().fold(String::new(), |out, reason| out + "<p>" + &escape(reason) + "</p>\n");
    for (title, lines) in verdict.diagnostics.sections() {
        let lines: String = lines.iter().map(|line| format!("<li>{}\n", escape(line))).collect();
        let _ = writeln!(out, "<h2>{title}</h2>\n<ul>\n{lines}</ul>");
    }
    out
}

/// Renders the violations. A few get traces, starting with one per invariant; the rest go into a collapsed list.
fn articles(violations: &Found<'_>, verdict: &Verdict, ops: &[Op], logs: &[NodeLog]) -> String {
    if violations.is_empty() {
        return String::new();
    }
    let mut ids = HashSet::new();
    let (first, again): (Vec<usize>, Vec<usize>) = (0..violations.len()).partition(|&n| ids.insert(violations[n].0));
    let traced: BTreeSet<usize> = first.into_iter().chain(again).take(MAX_TRACES).collect();
    let mut out = "<h2>Violations</h2>\n".to_owned();
    for &n in &traced {
        let (id, violation) = violations[n];
        out.push_str(&article(n, id, violation, verdict, ops, logs));
    }
    if traced.len() < violations.len() {
        let _ = writeln!(out, "<details><summary>{} more</summary>\n<ul>", violations.len() - traced.len());
        for (n, (id, violation)) in violations.iter().enumerate().filter(|(n, _)| !traced.contains(n)) {
            let message = escape(&violation.message);
            let _ = writeln!(out, "<li id=violation-{n}><b>{id}</b> {message} <small>ops {:?}</small>", violation.ops);
        }
        out.push_str("</ul>\n</details>\n");
    }
    out
}

fn article(n: usize, id: &str, violation: &Violation, verdict: &Verdict, ops: &[Op], logs: &[NodeLog]) -> String {
    let mut out = format!("<article id=violation-{n}>\n<p><b>{id}</b> {}</p>\n", escape(&violation.message));
    let offending = violation.ops.last();
    let trace = failing_trace(ops, verdict, id, violation);
    out.push_str("<pre>");
    for op in &trace.ops {
        let line = escape(&op_line(op));
        let marked = if offending == Some(&op.index) { format!("<mark>{line}</mark>") } else { line };
        let _ = writeln!(out, "{:>7}  {marked}", op.index);
    }
    out.push_str("</pre>\n");
    if !trace.fails_alone {
        let _ = writeln!(out, "<p>{EXCERPT_NOTE}</p>");
    }
    let times = trace.ops.iter().map(|op| op.time);
    if let (Some(from), Some(to)) = (times.clone().min(), times.max()) {
        out.push_str(&logged(logs, from.saturating_sub(LOG_MARGIN), to.saturating_add(LOG_MARGIN)));
    }
    out.push_str("</article>\n");
    out
}

/// Each node's log lines in a time span. Only the last lines are kept, because they are nearest to the offending op.
fn logged(logs: &[NodeLog], from: i64, to: i64) -> String {
    let mut out = String::new();
    for log in logs {
        let lines: Vec<&(i64, String)> = log.lines.iter().filter(|(at, _)| (from..=to).contains(at)).collect();
        if lines.is_empty() {
            continue;
        }
        let _ = write!(
            out,
            "<details><summary>{} logged <small>{} lines</small></summary><pre>",
            escape(&log.node),
            lines.len()
        );
        for (at, line) in lines.iter().skip(lines.len().saturating_sub(MAX_LOG_LINES)) {
            let _ = writeln!(out, "{:>9.3}s  {}", nanos(*at), escape(line));
        }
        out.push_str("</pre></details>\n");
    }
    out
}

/// Converts nanoseconds to seconds.
fn nanos(ns: i64) -> f64 {
    ns as f64 / 1e9
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
