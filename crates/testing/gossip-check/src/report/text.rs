//! The text report, which has the same format for simulator, local and Jepsen runs.

mod failures;
mod lines;

use super::RunInfo;
use super::anomalies::distinct;
use super::availability::{longest_outage, recoveries};
use super::properties::Row;
use super::summary::{Summary, counts};
use crate::history::Op;
use crate::judge::{Checker, Validity, Verdict};
use lines::{WIDTH, list, section, shorten, wrap};

/// The widths of the header's first two columns.
const HEAD: [usize; 2] = [22, 28];

/// Widths of the columns of the table, without the lines between them.
const TABLE: [usize; 3] = [36, 13, 9];

/// The width of the column of the checkers' names.
const CHECKER_NAME: usize = 15;

/// The length of a report without its failures, so that the two lines which a tier may print below it make 45.
/// Only what did not pass can make a report longer.
const MAX_LINES: usize = 44;
/// The lines that failures may add.
const FAILURE_LINES: usize = 25;

/// The whole report, ending in a line break.
pub fn text(run: &RunInfo, verdict: &Verdict, ops: &[Op]) -> String {
    let summary = Summary::new(verdict, ops);

    let mut top = head(run, verdict, ops);
    top.push(String::new());
    if let Some((title, causes)) = summary.cause(verdict) {
        top.extend(section(title, &causes));
        top.push(String::new());
    }
    top.extend(section("Linearizability", &summary.headline));
    top.push(String::new());
    top.extend(table(&summary, verdict.validity, run.stored));

    // A passing report has no doubts. Each stays on one line, so that it can be searched for.
    let mut bottom = Vec::new();
    for (title, doubts) in verdict.titled_doubts() {
        bottom.push(format!("{title}:"));
        bottom.extend(doubts.iter().map(|doubt| format!("  {doubt}")));
    }
    bottom.extend(["Reproduction:".to_owned(), format!("  {}", run.repro)]);
    bottom.extend([String::new(), format!("Verdict: {}", conclusion(verdict))]);

    let room = MAX_LINES.saturating_sub(top.len() + bottom.len());
    let details = details(run, verdict, &summary.checkers, room);
    let room = (MAX_LINES + FAILURE_LINES).saturating_sub(top.len() + details.len() + bottom.len());
    let failures = failures::sections(&summary, verdict, ops, run.stored, room);

    [top, failures, details, bottom].concat().iter().fold(String::new(), |mut text, line| {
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

fn head(run: &RunInfo, verdict: &Verdict, ops: &[Op]) -> Vec<String> {
    let [a, b] = HEAD;
    let title = format!("{} — {}", run.title, run.workload);
    let rule = "═".repeat(title.chars().count().min(WIDTH));
    let [all, ok, fail, info] = counts(ops);
    let nodes = format!("Nodes: {}", run.nodes.len());
    let duration = format!("Duration: {:.1}s", run.duration_s);
    let operations = format!("Operations: {all} ({ok} ok, {fail} fail, {info} info)");
    let result = format!("Result: {}", verdict.validity.word());
    let seed = format!("Seed: {}", run.seed);

    let mut lines = if run.nodes.is_empty() {
        // A history file on its own has no run settings to print.
        vec![title, rule, format!("{}{operations}", column(&duration, a)), result]
    } else {
        vec![
            title,
            rule,
            format!("{}{}Concurrency: {}", column(&nodes, a), column(&duration, b), run.concurrency),
            format!("{}Nemesis: {}", column(&operations, a + b), run.nemesis),
            format!("{}{}Schedule: {}", column(&result, a), column(&seed, b), run.schedule_digest),
        ]
    };
    lines.extend(run.origin().map(|(label, value)| format!("{label}: {value}")));
    lines.extend(run.folder.iter().map(|folder| format!("Folder: {folder}")));
    lines.iter().flat_map(|line| wrap(line, 2)).collect()
}

/// Pads text to a column, and leaves a gap even if it is too long.
fn column(text: &str, width: usize) -> String {
    format!("{:<width$}", format!("{text}  "))
}

/// The table has the main rows, and any other that failed or is unknown.
///
/// If the run has an HTML report, the remaining rows are only named.
fn table(summary: &Summary<'_>, validity: Validity, has_html: bool) -> Vec<String> {
    let is_in_table = |row: &&Row| match row.status {
        Some(Validity::False | Validity::Unknown) => true,
        Some(Validity::True) => !has_html,
        None => false,
    };
    let main: Vec<&Row> = summary.main_rows.iter().collect();
    let (others, named): (Vec<&Row>, Vec<&Row>) = summary.other_rows.iter().partition(is_in_table);

    let mut lines = vec!["Invariant checks:".to_owned()];
    lines.extend(grid([&main, &others]));

    let (passed, unchecked): (Vec<&Row>, Vec<&Row>) = named.into_iter().partition(|row| row.status.is_some());
    lines.extend(list("  Also passed: ", passed.iter().map(|row| row.property.title())));

    if summary.has_node_failure() && has_html {
        lines.push("  The checks assume that no node fails by itself. report.html has their notes.".to_owned());
        return lines;
    }
    // The reason why a row was not checked may be the reason for an unknown verdict.
    if has_html && validity != Validity::Unknown {
        lines.extend(list("  Also not checked: ", unchecked.iter().map(|row| row.property.title())));
        lines.extend(row_notes(&[main, others].concat(), &passed));
    } else {
        lines.extend(row_notes(&[main, others].concat(), &[passed, unchecked].concat()));
    }
    lines
}

/// Rows with the same note share a line. A row in the table needs only its id.
fn row_notes(in_table: &[&Row], outside: &[&Row]) -> Vec<String> {
    let by_id = in_table.iter().map(|row| (*row, row.property.invariants[0].to_string()));
    let by_title = outside.iter().map(|row| (*row, row.property.title()));
    let labelled: Vec<(&Row, String)> = by_id.chain(by_title).filter(|(row, _)| !row.note.is_empty()).collect();

    let mut lines = Vec::new();
    for (status, note) in distinct(labelled.iter().map(|(row, _)| (row.status, &row.note))) {
        let sharing = labelled.iter().filter(|(row, _)| row.status == status && &row.note == note);
        let labels = distinct(sharing.map(|(_, label)| label.as_str())).join(", ");
        let unchecked = if status.is_none() { " not checked" } else { "" };
        lines.extend(wrap(&format!("  {labels}{unchecked}: {note}"), 4));
    }
    lines
}

fn grid(groups: [&[&Row]; 2]) -> Vec<String> {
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

    let mut lines = vec![rule("┌", "┬", "┐"), line("Invariant", "Status", "Checks")];
    for rows in groups.iter().filter(|rows| !rows.is_empty()) {
        lines.push(rule("├", "┼", "┤"));
        for row in *rows {
            let cells = line(&row.property.title(), row.word(), &row.count.to_string());
            lines.push(format!("{cells} {}", row.anomalies));
        }
    }
    lines.push(rule("└", "┴", "┘"));
    lines
}

/// The checkers, the outages and the notes, in as much detail as `room` lines allow.
fn details(run: &RunInfo, verdict: &Verdict, checkers: &[Checker], room: usize) -> Vec<String> {
    let outage = longest_outage(&verdict.availability);
    // Without the HTML, no other place has the recovery times.
    let recoveries = if run.stored { Vec::new() } else { recoveries(&verdict.availability) };
    let assemble = |checkers: &[String], notes: &[String]| {
        [checkers, &section("Notes", notes), std::slice::from_ref(&outage)].concat()
    };

    let notes = &verdict.diagnostics.notes;
    let full = [assemble(&checker_rows(checkers, false), notes), recoveries].concat();
    if full.len() <= room {
        return full;
    }

    let compact = checker_rows(checkers, true);
    let mut lines = assemble(&compact, notes);
    // In a run that did not pass, any note may be the explanation. The first notes are about the run's settings.
    let omissible = if verdict.validity == Validity::True { notes.len() } else { 0 };
    for omitted in 1..=omissible {
        if lines.len() > room {
            let pointer = format!("{omitted} more in report.html");
            lines = assemble(&compact, &[&notes[omitted..], &[pointer]].concat());
        }
    }
    lines
}

/// A row for each checker. If `is_compact`, those that passed share their lines.
fn checker_rows(checkers: &[Checker], is_compact: bool) -> Vec<String> {
    let has_passed = |checker: &Checker| checker.validity == Validity::True;
    let (shared, own): (Vec<&Checker>, Vec<&Checker>) =
        checkers.iter().partition(|checker| is_compact && has_passed(checker));

    let mut lines = vec!["Checkers:".to_owned()];
    for checker in own {
        let Checker { name, validity, detail, .. } = checker;
        let row = format!("  {}{:<9}{detail}", column(name, CHECKER_NAME), validity.word());
        lines.extend(if has_passed(checker) { vec![shorten(&row)] } else { wrap(&row, 4) });
    }
    lines.extend(list("  ", shared.iter().map(|checker| format!("{} {}", checker.name, checker.validity.word()))));
    lines
}
