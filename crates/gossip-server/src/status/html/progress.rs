//! Renders a run's progress and problems, for both the overview and the run's page.

use gossip_core::coordination::RunStatus;
use maud::{Html, html};

use super::format;
use crate::status::phase::{Phase, STUCK_AFTER, Tally};
use crate::status::report::{Problem, RunReport};

/// The width of a progress bar in SVG units, and the minimum width of a segment. A single failed item must be visible.
const BAR_WIDTH: f64 = 1_000.0;
const MIN_SEGMENT: f64 = 6.0;

/// The CSS class for a phase's colour.
pub(super) fn class(phase: Phase) -> &'static str {
    match phase {
        Phase::Done => "done",
        Phase::Skipped => "skipped",
        Phase::Cancelled => "cancelled",
        Phase::Waiting => "waiting",
        Phase::Leased => "leased",
        Phase::Stuck => "stuck",
        Phase::Parked | Phase::NotRun => "parked",
    }
}

/// The name of a phase. `gossipctl` calls the parked items of a job "failed".
pub(super) fn label(run: &RunReport, phase: Phase) -> &'static str {
    match phase {
        Phase::Parked if run.job.is_some() => "failed",
        Phase::NotRun => "not run",
        Phase::Stuck if run.is_pool => "failing",
        Phase::Waiting if run.name.is_locks() => "free",
        _ => class(phase),
    }
}

/// The unit of the run's progress.
pub(super) fn unit(run: &RunReport) -> &'static str {
    match run {
        _ if run.name.is_locks() => "lock",
        _ if run.job.is_some() || run.is_pool => "item",
        _ => "shard",
    }
}

/// Formats the counts, for example `3 done, 1 parked`.
pub(super) fn describe(run: &RunReport, tally: &Tally) -> String {
    let parts = tally.iter().map(|(phase, count)| format!("{} {}", format::number(count), label(run, phase)));
    parts.collect::<Vec<_>>().join(", ")
}

/// Formats the progress, for example `31,204 of 50,000 items`.
pub(super) fn fraction(run: &RunReport) -> String {
    let held = if run.never_finishes() { " held" } else { "" };
    format!("{} of {}{held}", format::number(achieved(run)), format::count(run.progress.total(), unit(run)))
}

fn achieved(run: &RunReport) -> u64 {
    if run.never_finishes() {
        run.progress[Phase::Leased] + run.progress[Phase::Stuck]
    } else {
        run.progress[Phase::Done]
    }
}

pub(super) fn percent(run: &RunReport) -> String {
    format::percent(achieved(run), run.progress.total())
}

pub(super) fn badge(run: &RunReport) -> Html {
    let colour = match run.status {
        RunStatus::Open => "waiting",
        RunStatus::Active => "leased",
        RunStatus::Done => "done",
        RunStatus::Failed => "parked",
        RunStatus::Cancelled => "cancelled",
    };
    html! {
        @if run.has_only_parked_left() {
            span.badge.parked { "only " (label(run, Phase::Parked)) " " (unit(run)) "s left" }
        } @else if run.status == RunStatus::Done && run.progress[Phase::NotRun] > 0 {
            span.badge.parked { "incomplete" }
        } @else if run.is_paused() {
            span.badge.waiting { "paused" }
        } @else {
            span.badge.(colour) { (run.status.name()) }
            @if let Some(limit) = run.limit.filter(|_| !run.status.is_terminal()) {
                " " span.badge.waiting title="The limit on concurrent leases" { "limit " (limit) }
            }
        }
    }
}

pub(super) fn bar(run: &RunReport) -> Html {
    let total = run.progress.total() as f64;
    let mut end = 0.0;
    let mut segments = Vec::new();
    for (phase, count) in run.progress.iter() {
        let width = (count as f64 / total * BAR_WIDTH).max(MIN_SEGMENT).round();
        segments.push((class(phase), end, width));
        end += width;
    }
    html! {
        svg.bar viewBox={ "0 0 " (end.max(1.0)) " 1" } preserveAspectRatio="none" role="img" {
            title { (describe(run, &run.progress)) }
            @for (class, x, width) in segments { rect class=(class) x=(x) width=(width) height="1" {} }
        }
    }
}

/// One line of the list of problems. `subject` identifies the run, unless the page is about that run.
pub(super) fn problem(run: &RunReport, problem: Problem, subject: Html) -> Html {
    let (colour, title, text) = match problem {
        Problem::Parked(count) if run.job.is_some() => {
            ("parked", "failed", format!("{} failed", format::count(count, "item")))
        }
        Problem::Parked(count) => ("parked", "parked", format!("{} parked", format::count(count, "shard"))),
        Problem::NotRun(count) => {
            let items = format::count(count, "item");
            (
                "parked",
                "not run",
                format!("{items} did not run: a worker other than gossipctl work completed the shard"),
            )
        }
        Problem::Stuck(count) if run.is_pool => {
            ("stuck", "failing", format!("{} failing", format::count(count, "item")))
        }
        Problem::Unowned(count) => ("stuck", "no owner", format!("{} without an owner", format::count(count, "item"))),
        Problem::Abandoned(count) => {
            ("stuck", "owner gone", format!("{} still leased to a worker that has left", format::count(count, "item")))
        }
        Problem::Paused(count) => {
            ("stuck", "paused", format!("{} not running while the pool is paused", format::count(count, "item")))
        }
        Problem::Stuck(count) => {
            let stuck = format::count(count, unit(run));
            ("stuck", "stuck", format!("{stuck} without progress for more than {}", format::duration(STUCK_AFTER)))
        }
        Problem::NoWorkers => {
            let waiting = format::count(run.progress[Phase::Waiting], unit(run));
            ("stuck", "no workers", format!("{waiting} waiting, and no worker holds a lease"))
        }
        Problem::Failed if run.reason.is_empty() => ("parked", "run failed", "no reason was specified".into()),
        Problem::Failed => ("parked", "run failed", run.reason.clone()),
    };

    html! { li { span.badge.(colour) { (title) } span { (subject) bdi { (text) } } } }
}
