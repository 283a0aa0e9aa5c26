//! The report as a self-contained HTML page: what failed, a picture of the run, the checks,
//! violation traces with the nodes' logs, a lease timeline for each shard, and latency and throughput plots.

mod overview;
mod plots;
mod scale;
#[cfg(test)]
mod tests;
mod timeline;

use std::fmt::Write as _;

use super::availability::longest_outage;
use super::failures::{Failure, Instance, circumstances, failures};
use super::properties::properties;
use super::text::{counts, op_line};
use super::trace::EXCERPT_NOTE;
use super::{RunInfo, failing_trace};
use crate::availability::{Availability, Recovery};
use crate::facts::Facts;
use crate::faults::spans::spans;
use crate::guarantees::Invariant;
use crate::history::{Op, seconds};
use crate::judge::{Verdict, Violation};
use crate::periods::Periods;
use timeline::TimelineInput;

/// The number of kinds of violation that are shown with a trace.
const MAX_TRACES: usize = 20;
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

type Found<'v> = Vec<(Invariant, &'v Violation)>;

/// Renders the page. Of an ill-formed history, it shows the part before the first wrong op.
pub fn html(run: &RunInfo, verdict: &Verdict, ops: &[Op], logs: &[NodeLog]) -> String {
    let facts = match Facts::new(ops, Some(verdict.rates_are_sane)) {
        Ok(facts) => facts,
        // Show the part of an ill-formed history that precedes the error.
        Err(error) => return html(run, verdict, &ops[..ops.partition_point(|op| Some(op.index) < error.index)], logs),
    };

    let spans = spans(ops);
    let faults: Periods = spans.iter().map(|span| (span.from, span.to)).collect();
    let faults = faults.as_slice();
    let violations: Found<'_> = verdict.violations().collect();
    let failures = failures(verdict);
    let input = TimelineInput { facts: &facts, faults, violations: &violations };

    let mut page = head(run, verdict, ops);
    page.push_str(&what_failed(&failures, ops));
    page.push_str(&overview::overview(&run.nodes, verdict, &facts, &spans));
    page.push_str(&availability(&verdict.availability));
    page.push_str(&checks(verdict));
    page.push_str(&checkers(verdict));
    page.push_str(&articles(&failures, verdict, ops, logs));
    page.push_str(&remarks(verdict));

    page.push_str(
        "<h2>Leases</h2>\n<p class=soft>Colors identify workers, numbers are fences, shaded areas are faults, and triangles are \
         violations. Grant times are on the lease clock, mapped to real time using the responses.</p>\n",
    );
    page.push_str(&timeline::timelines(&input));
    for (title, plot) in
        [("Latency", plots::latency(&facts.calls, faults)), ("Rate", plots::rate(&facts.calls, faults))]
    {
        let plot = plot.unwrap_or_else(|| "<p class=soft>No call received a response.</p>".to_owned());
        let _ = writeln!(page, "<h2>{title}</h2>\n{plot}");
    }

    let _ = writeln!(page, "<h2>Reproduction</h2>\n<pre>{}</pre>\n</body>\n</html>", escape(&run.repro));
    page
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
         </head>\n<body>\n<h1><span class={word}>{word}</span> {title}</h1>\n<p class=settings>\n",
        include_str!("html/page.css")
    );
    for (name, value) in rows.into_iter().chain(run.origin()) {
        let _ = writeln!(out, "<span><small>{name}</small> {}</span>", escape(&value));
    }
    out.push_str("</p>\n");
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

fn what_failed(failures: &[Failure<'_>], ops: &[Op]) -> String {
    if failures.is_empty() {
        return String::new();
    }
    let mut out = "<h2>What failed</h2>\n<ul class=failures>\n".to_owned();
    for failure in failures {
        let heading = escape(&failure.heading());
        let _ = match failure.earliest {
            Some(Instance { number, .. }) => {
                write!(out, "<li><a class=FAIL href=\"#violation-{number}\">{heading}</a>")
            }
            None => write!(out, "<li><span class=FAIL>{heading}</span>"),
        };
        let around = failure.earliest.map(|first| circumstances(ops, first.violation)).unwrap_or_default();
        let _ = writeln!(out, "<br>{}<br><small>{}</small>", escape(failure.message), escape(&around.join("; ")));
    }
    out + "</ul>\n"
}

fn availability(availability: &Availability) -> String {
    let mut out = format!("<p>{}.</p>\n", longest_outage(availability));
    if availability.recoveries.is_empty() {
        return out;
    }
    out.push_str(
        "<details><summary>Recovery after each fault</summary>\n<table>\n\
         <tr><th>Start<th>Fault<th>Nodes<th>Longest outage<th>From its end until the nodes were seen to serve\n",
    );
    for Recovery { fault, nodes, from, outage, time } in &availability.recoveries {
        let (from, nodes, outage) = (seconds(*from), escape(&nodes.join(", ")), seconds(*outage));
        let fault = escape(fault);
        let time = time.map(seconds).unwrap_or_default();
        let _ = writeln!(out, "<tr><td class=n>{from}<td>{fault}<td>{nodes}<td class=n>{outage}<td class=n>{time}");
    }
    out + "</table>\n</details>\n"
}

fn checks(verdict: &Verdict) -> String {
    let mut out = "<h2>Invariants</h2>\n<table>\n<tr><th>Invariant<th>Status<th>Checks<th>Note\n".to_owned();
    for rows in properties(verdict) {
        out.push_str("<tbody>\n");
        for row in rows {
            let word = row.word();
            let _ = write!(out, "<tr><td>{}<td class=\"{word}\">{word}", row.property.title());
            let _ = writeln!(out, "<td class=n>{}<td><small>{}</small>", row.count, escape(&row.note));
        }
    }
    out + "</table>\n"
}

/// The verdict's doubts and measurements.
fn remarks(verdict: &Verdict) -> String {
    let mut out = String::new();
    for (title, lines) in verdict.remarks() {
        let lines: String = lines.iter().map(|line| format!("<li>{}\n", escape(line))).collect();
        let _ = writeln!(out, "<h2>{title}</h2>\n<ul>\n{lines}</ul>");
    }
    out
}

/// Renders the earliest violation of each kind with its trace. The others go into a collapsed list.
fn articles(failures: &[Failure<'_>], verdict: &Verdict, ops: &[Op], logs: &[NodeLog]) -> String {
    let traced: Vec<Instance<'_>> = failures.iter().filter_map(|failure| failure.earliest).take(MAX_TRACES).collect();
    if traced.is_empty() {
        return String::new();
    }
    let mut out = "<h2>Violations</h2>\n".to_owned();
    for &Instance { number, id, violation } in &traced {
        out.push_str(&article(number, id, violation, verdict, ops, logs));
    }
    let others: Vec<_> =
        verdict.violations().enumerate().filter(|(n, _)| traced.iter().all(|t| t.number != *n)).collect();
    if !others.is_empty() {
        let _ =
            writeln!(out, "<details><summary>{} further violations of the kinds above</summary>\n<ul>", others.len());
        for (n, (id, Violation { message, ops, time })) in others {
            let (message, time) = (escape(message), seconds(*time));
            let _ = writeln!(out, "<li id=violation-{n}><b>{id}</b> {message} <small>at {time}, ops {ops:?}</small>");
        }
        out.push_str("</ul>\n</details>\n");
    }
    out
}

fn article(n: usize, id: Invariant, violation: &Violation, verdict: &Verdict, ops: &[Op], logs: &[NodeLog]) -> String {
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
    maud::Render::render(text).into_string()
}
