//! The report as a self-contained HTML page: the checks, the anomalies with the nodes' logs, links to the run's files,
//! a picture of the run, a lease timeline for each shard, and latency and throughput plots.

mod files;
mod overview;
mod plots;
mod scale;
#[cfg(test)]
mod tests;
mod timeline;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::RunInfo;
use super::anomalies::Anomaly;
use super::availability::longest_outage;
use super::excerpt::{Excerpt, Kind};
use super::summary::{Summary, counts};
use crate::availability::{Availability, Recovery};
use crate::facts::Facts;
use crate::faults::spans::spans;
use crate::guarantees::Invariant;
use crate::history::{Op, seconds};
use crate::judge::{Checker, Finding, Subject, Verdict, Violation};
use crate::periods::Periods;
pub use files::url_path;
use timeline::TimelineInput;

/// The number of anomalies that are shown with an excerpt, besides the first of each invariant.
const MAX_EXCERPTS: usize = 10;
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
    let summary = Summary::new(verdict, ops);
    let input = TimelineInput { facts: &facts, faults, violations: &violations };

    let mut page = head(run, verdict, ops);
    page.extend(summary.cause(verdict).map(|(title, causes)| list(title, &causes)));
    let _ = writeln!(page, "<h2>Linearizability</h2>\n<pre>{}\n</pre>", escape(&summary.headline.join("\n")));
    page.push_str(&checks(&summary));
    page.push_str(&overview::overview(&run.nodes, verdict, &facts, &spans));
    page.push_str(&anomalies(&summary, verdict, ops, logs));
    page.push_str(&checkers(&summary.checkers));
    page.extend(verdict.titled_doubts().map(|(title, lines)| list(title, &lines)));
    page.extend(run.folder.iter().map(|folder| files::links(folder.as_ref())));
    page.push_str(&availability(&verdict.availability));
    page.push_str(&list("Notes", &verdict.diagnostics.notes));
    page.push_str(&list("Measured", &verdict.diagnostics.measurements));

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
    let folder = run.folder.clone().map(|folder| ("Folder", folder));
    for (name, value) in rows.into_iter().chain(run.origin()).chain(folder) {
        let _ = writeln!(out, "<span><small>{name}</small> {}</span>", escape(&value));
    }
    out.push_str("</p>\n");
    out
}

fn checkers(checkers: &[Checker]) -> String {
    let mut out = "<h2>Checkers</h2>\n<table>\n".to_owned();
    for checker in checkers {
        let word = checker.validity.word();
        let _ =
            writeln!(out, "<tr><th>{}<td class={word}>{word}<td>{}", escape(&checker.name), escape(&checker.detail));
    }
    out + "</table>\n"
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

fn checks(summary: &Summary<'_>) -> String {
    let mut out = "<h2>Invariants</h2>\n<table>\n<tr><th>Invariant<th>Status<th>Checks<th>Note\n".to_owned();
    for rows in [&summary.main_rows, &summary.other_rows] {
        out.push_str("<tbody>\n");
        for row in rows {
            let word = row.word();
            let _ = write!(out, "<tr><td>{}<td class=\"{word}\">{word}", row.property.title());
            let _ = write!(out, "<td class=n>{}<td>", row.count);
            if !row.anomalies.is_empty() {
                let _ = write!(out, "<a href=\"#anomalies\">{}</a> ", row.anomalies);
            }
            let _ = writeln!(out, "<small>{}</small>", escape(&row.note));
        }
    }
    out + "</table>\n"
}

/// A heading with its entries. Without entries there is no heading.
fn list(title: &str, entries: &[String]) -> String {
    if entries.is_empty() {
        return String::new();
    }
    let entries: String = entries.iter().map(|entry| format!("<li>{}\n", escape(entry))).collect();
    format!("<h2>{title}</h2>\n<ul>\n{entries}</ul>\n")
}

/// The earliest anomalies have an excerpt. So does the first of each invariant, so that a frequent symptom cannot hide
/// a rare cause. The others go into a collapsed list.
fn anomalies(summary: &Summary<'_>, verdict: &Verdict, ops: &[Op], logs: &[NodeLog]) -> String {
    if summary.anomalies.is_empty() {
        return String::new();
    }
    let mut out = "<h2 id=anomalies>Failing operations</h2>\n".to_owned();
    out.extend(summary.consequences().map(|line| format!("<p>{line}</p>\n")));

    let mut seen_ids = BTreeSet::new();
    let mut others = Vec::new();
    for (position, anomaly) in summary.anomalies.iter().enumerate() {
        let known = seen_ids.len();
        seen_ids.extend(anomaly.findings.iter().map(Finding::id));
        let heading = escape(&anomaly.heading(position, summary.anomalies.len()));
        let findings = findings(anomaly);
        if position < MAX_EXCERPTS || seen_ids.len() > known {
            let excerpt = excerpt(&Excerpt::of(anomaly, verdict, ops), logs);
            let _ = writeln!(out, "<article>\n<h3>{heading}</h3>\n{findings}{excerpt}</article>");
        } else {
            others.push(format!("<p>{heading}</p>\n{findings}"));
        }
    }

    if !others.is_empty() {
        let _ = writeln!(out, "<details><summary>{} more</summary>\n{}</details>", others.len(), others.concat());
    }
    out
}

/// Lists each checker's message for an anomaly. The pictures link to these entries.
fn findings(anomaly: &Anomaly<'_>) -> String {
    let mut out = "<ul class=findings>\n".to_owned();
    for finding in &anomaly.findings {
        let message = escape(finding.message);
        let checker = escape(finding.checker);
        let _ = match finding.subject {
            Subject::Violation { number, id, violation: Violation { ops, .. } } => {
                writeln!(out, "<li id=violation-{number}><b>{id}</b> {message} <small>{checker}, ops {ops:?}</small>")
            }
            Subject::Node | Subject::Checker => writeln!(out, "<li>{message} <small>{checker}</small>"),
        };
    }
    out + "</ul>\n"
}

fn excerpt(excerpt: &Excerpt, logs: &[NodeLog]) -> String {
    let of_ops = excerpt.lines.iter().filter(|line| matches!(line.kind, Kind::Op(_) | Kind::OffendingOp(_)));
    let times = of_ops.map(|line| line.time);
    let Some((from, to)) = times.clone().min().zip(times.max()) else { return String::new() };

    let mut out = "<pre>".to_owned();
    for line in &excerpt.lines {
        let text = escape(&line.text);
        let _ = match line.kind {
            Kind::Op(index) => writeln!(out, "{index:>7}  {text}"),
            Kind::OffendingOp(index) => writeln!(out, "{index:>7}  <mark>{text}</mark>"),
            Kind::ActiveFault | Kind::PastFault => writeln!(out, "{:>7}  <b>{text}</b>", ""),
        };
    }
    let _ = writeln!(out, "</pre>\n<p class=soft>{}</p>", escape(&excerpt.note));
    out + &logged(logs, from.saturating_sub(LOG_MARGIN), to.saturating_add(LOG_MARGIN))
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
    maud::html! { (text) }.into_string()
}
