//! The part of the text report that shows the earliest anomalies.

use super::lines::wrap;
use crate::guarantees::Invariant;
use crate::history::Op;
use crate::judge::{Finding, Verdict};
use crate::report::anomalies::{Anomaly, Role, distinct};
use crate::report::excerpt::{Excerpt, Kind, Line};
use crate::report::summary::{MAX_SHOWN, Summary, count_of_anomalies};

/// The lines that are kept free for the section's title and its end.
const MARGIN: usize = 3;
/// The lines that a long excerpt keeps at its start, which often has the cause.
const KEPT_FIRST: usize = 6;
/// The lines that it keeps at its end.
const KEPT_LAST: usize = 10;
/// Aligns the continuation of an excerpt's line with the operation's name.
const OP_INDENT: usize = 20;

/// `Failing operations`, if there are any. Without the HTML, a list of all violations follows.
/// The first anomaly is always shown, and others as far as `room` lines allow.
pub(super) fn sections(
    summary: &Summary<'_>,
    verdict: &Verdict,
    ops: &[Op],
    has_html: bool,
    room: usize,
) -> Vec<String> {
    let anomalies = &summary.anomalies;
    if anomalies.is_empty() {
        return Vec::new();
    }

    let with_role = |roles: &'static [Role]| {
        anomalies.iter().enumerate().filter(|(_, anomaly)| roles.contains(&anomaly.role)).take(MAX_SHOWN)
    };
    let node_failures = with_role(&[Role::NodeFailure]).count();
    let mut lines = vec![String::new()];

    let mut shown = 0;
    for (position, anomaly) in with_role(&[Role::Loss, Role::Independent]) {
        let mut block = wrap(&format!("  {}:", anomaly.heading(position, anomalies.len())), 4);
        block.extend(excerpt(anomaly, &Excerpt::of(anomaly, verdict, ops), has_html));
        if shown > 0 && lines.len() + block.len() + MARGIN > room {
            break;
        }
        lines.push(if shown == 0 { "Failing operations:" } else { "" }.to_owned());
        lines.extend(block);
        shown += 1;
    }

    if has_html && shown + node_failures < anomalies.len() {
        let rest = count_of_anomalies(anomalies.len() - shown - node_failures);
        lines.push(format!("  Not shown: {rest}. See report.html, which has all."));
    }
    lines.extend(summary.consequences().map(|line| format!("  {line}")));
    if !has_html {
        lines.extend(all_violations(verdict));
    }
    lines.push(String::new());
    lines
}

fn excerpt(anomaly: &Anomaly<'_>, excerpt: &Excerpt, may_omit: bool) -> Vec<String> {
    let is_offending = |line: &Line| matches!(line.kind, Kind::OffendingOp(_));
    let middle = KEPT_FIRST..excerpt.lines.len().saturating_sub(KEPT_LAST);
    let is_omitted = |position: usize, line: &Line| {
        may_omit && middle.len() > 1 && middle.contains(&position) && matches!(line.kind, Kind::Op(_) | Kind::PastFault)
    };

    let mut lines = Vec::new();
    let mut omitted = 0;
    for (position, line) in excerpt.lines.iter().enumerate() {
        if is_omitted(position, line) {
            omitted += 1;
            continue;
        }
        if omitted > 0 {
            lines.push(format!("    … {} more in report.html", std::mem::take(&mut omitted)));
        }
        lines.extend(wrap(&format!("  {}", line.text), OP_INDENT));
        if is_offending(line) {
            lines.extend(messages(anomaly, "↑ "));
        }
    }

    if !excerpt.lines.iter().any(is_offending) {
        lines.extend(messages(anomaly, ""));
    }
    if !excerpt.note.is_empty() {
        lines.extend(wrap(&format!("    ({})", excerpt.note), 5));
    }
    lines
}

/// The first message about each violated guarantee. One about linearizability would only repeat them.
fn messages(anomaly: &Anomaly<'_>, arrow: &str) -> Vec<String> {
    let mut ids = distinct(anomaly.findings.iter().map(Finding::id));
    if anomaly.role == Role::Loss {
        // The others are its consequences.
        ids.truncate(1);
    } else if ids.len() > 1 {
        ids.retain(|id| *id != Some(Invariant::L));
    }

    let mut lines = Vec::new();
    for id in ids {
        let mut findings = anomaly.findings.iter().filter(|finding| finding.id() == id);
        let Some(first) = findings.next() else { continue };
        let label = id.map_or(first.checker, |id| id.id());
        // One read can show many lost updates, for example.
        let further = findings.filter(|finding| finding.checker == first.checker).count();
        let further = if further > 0 { format!(" (and {further} more)") } else { String::new() };
        lines.extend(wrap(&format!("    {arrow}VIOLATION {label}: {}{further}", first.message), 6));
    }
    lines
}

/// One line for each, so that they can be searched.
fn all_violations(verdict: &Verdict) -> Vec<String> {
    let mut lines = vec!["All violations:".to_owned()];
    for (id, violation) in verdict.violations() {
        let at = violation.ops.last().map_or_else(String::new, |op| format!(" at op {op}"));
        lines.push(format!("  {id}{at}: {}", violation.message));
    }
    lines
}
