//! The page of one run: progress, problems, the key space and leases.

use std::time::Duration;

use gossip_common::job::item_numbers;
use gossip_core::coordination::RunStatus;
use maud::{Html, html};

use super::layout::Layout;
use super::{format, job, progress};
use crate::status::cluster::ClusterView;
use crate::status::detail::{MAX_ROWS, RunDetail, ShardRow, Table};
use crate::status::key_space::{Cell, Contents};
use crate::status::phase::Phase;
use crate::status::report::{Problem, RunReport};

/// The limit on user text that can be many kilobytes long.
const MAX_TEXT_CHARS: usize = 500;

/// Up to this many cells are drawn as one row.
const ONE_ROW: usize = 50;

/// A table of problems shows this many rows at first, so that the rest of the page stays in view.
const VISIBLE_PROBLEMS: usize = 5;

pub(in crate::status) fn run(layout: &Layout<'_>, cluster: &ClusterView, detail: &RunDetail) -> String {
    let run = &detail.report;
    let content = html! {
        nav {
            a href=(layout.overview_link()) { "All runs" } " / "
            a href=(layout.tenant_link(&run.tenant)) { (run.tenant) }
        }
        h1 { (run.name) " " (progress::badge(run)) }
        @if !detail.metadata.is_empty() { p.note { bdi { (format::text_or_hex(&detail.metadata, MAX_TEXT_CHARS)) } } }
        @if run.status == RunStatus::Cancelled && !run.reason.is_empty() { p.note { "Reason: " bdi { (run.reason) } } }
        (summary(run))
        (problems(layout, detail, cluster.fence_offset))
        @if !detail.cells.is_empty() { (key_space(detail)) }
        @if detail.leased.total > 0 {
            section #leases {
                h2 { @if run.job.is_some() { "Running " } @else { "Leases " } small { (format::number(detail.leased.total)) } }
                (lease_table(run, &detail.leased.rows, "Expires in", cluster.fence_offset))
                (omitted(run, &detail.leased))
            }
        }
    };
    layout.page(&format!("{} {}", run.name, progress::percent(run)), cluster, content)
}

fn summary(run: &RunReport) -> Html {
    let unknown = || "–".to_owned();
    html! {
        div.card.padded {
            dl.figures {
                div { dt { (progress::fraction(run)) } dd { (progress::percent(run)) } }
                @if run.status == RunStatus::Active {
                    @if !run.never_finishes() {
                        div { dt { "Time left" } dd { (run.time_left().map_or_else(unknown, format::duration)) } }
                        div { dt { "Rate" } dd { (run.rate.map_or_else(unknown, format::rate)) } }
                    }
                    div { dt { "Workers" } dd { (format::number(run.workers)) } }
                }
            }
            (progress::bar(run))
            ul.legend {
                @for (phase, count) in run.progress.iter() {
                    li { i class=(progress::class(phase)) {} (format::number(count)) " " (progress::label(run, phase)) }
                }
            }
            (job::command(run))
        }
    }
}

fn problems(layout: &Layout<'_>, detail: &RunDetail, fence_offset: u64) -> Html {
    let run = &detail.report;
    let shows_all = layout.parameter("problems") == Some("all");
    let table = |table: &Table, render: &dyn Fn(&[ShardRow]) -> Html| {
        if shows_all || table.rows.len() <= VISIBLE_PROBLEMS {
            return html! { (render(&table.rows)) (omitted(run, table)) };
        }
        html! {
            (render(&table.rows[..VISIBLE_PROBLEMS]))
            p.note { a href=(layout.link_with("problems", "all")) { "Show " (table.rows.len() - VISIBLE_PROBLEMS) " more" } }
        }
    };

    html! {
        @if run.problems().next().is_some() || detail.expired.total > 0 {
            section #problems {
                h2 { "Needs attention" }
                @for problem in run.problems() {
                    ul.problems.heading { (progress::problem(run, problem, html! {})) }
                    @match problem {
                        Problem::Parked(_) => {
                            @if run.job.is_some() { (causes(layout, detail, shows_all)) } @else { (table(&detail.parked, &parked_table)) }
                            (parked_hint(run))
                        }
                        Problem::NotRun(_) => {
                            p.note {
                                "List them with " code { (gossipctl(run)) " run failed " (run.name) }
                                ". Stop that worker, and run the job again with " code { (gossipctl(run)) " run reset " (run.name) }
                            }
                        }
                        Problem::Stuck(_) => { (table(&detail.stuck, &|rows| lease_table(run, rows, "Expires in", fence_offset))) }
                        Problem::NoWorkers | Problem::Unowned(_) | Problem::Failed => {}
                        Problem::Abandoned(_) | Problem::Paused(_) => {}
                    }
                }

                @if detail.expired.total > 0 {
                    ul.problems.heading { li {
                        span.badge.stuck { "expired" }
                        span { (format::count(detail.expired.total, "lease")) " expired and not yet taken over" }
                    } }
                    (table(&detail.expired, &|rows| lease_table(run, rows, "Expired for", fence_offset)))
                }
            }
        }
    }
}

fn causes(layout: &Layout<'_>, detail: &RunDetail, shows_all: bool) -> Html {
    let run = &detail.report;
    let (rows, names) = if shows_all { (MAX_ROWS, usize::MAX) } else { (VISIBLE_PROBLEMS, job::VISIBLE_NAMES) };
    let groups = &detail.causes[..detail.causes.len().min(rows)];
    let other_causes = (detail.causes.len() - groups.len()) as u64;
    let omits_items = groups.iter().any(|group| group.failures > group.names.len().min(names) as u64);
    html! {
        (job::cause_table(groups, names))
        @if other_causes > 0 || omits_items {
            p.note {
                @if other_causes > 0 { (format::count(other_causes, "rarer cause")) " not shown. " }
                @if !shows_all { a href=(layout.link_with("problems", "all")) { "Show more" } ". " }
                "List all items with " code { (gossipctl(run)) " run failed " (run.name) }
            }
        }
    }
}

/// The start of a `gossipctl` command for the run's tenant.
fn gossipctl(run: &RunReport) -> String {
    match run.tenant.as_str() {
        "default" => "gossipctl".into(),
        tenant => format!("gossipctl --tenant {tenant}"),
    }
}

fn parked_hint(run: &RunReport) -> Html {
    html! {
        p.note {
            @if run.job.is_some() {
                "Continue with " code { (gossipctl(run)) " run retry " (run.name) }
                " or " code { (gossipctl(run)) " run skip " (run.name) }
            } @else {
                "Continue with " code { (gossipctl(run)) " unpark " (run.name) " SHARD" }
            }
        }
    }
}

fn omitted(run: &RunReport, table: &Table) -> Html {
    let omitted = table.total - table.rows.len() as u64;
    html! {
        @if omitted > 0 {
            p.note { "List the other " (format::number(omitted)) " with " code { (gossipctl(run)) " shard list " (run.name) } }
        }
    }
}

fn parked_table(rows: &[ShardRow]) -> Html {
    html! {
        table.card {
            thead { tr { th { "Shard" } th { "Range" } th { "Cursor" } th { "Reason" } } }
            tbody {
                @for row in rows {
                    tr {
                        th scope="row" { (row.name) }
                        (position_cells(row))
                        td.reason data-label="Reason" { bdi { (row.reason) } }
                    }
                }
            }
        }
    }
}

/// Shows the fences that commands see.
fn lease_table(run: &RunReport, rows: &[ShardRow], deadline_label: &str, fence_offset: u64) -> Html {
    if run.job.is_some() {
        return job::running_table(rows, deadline_label);
    }

    let optional = |time: Option<Duration>| time.map_or_else(|| "–".into(), format::duration);
    let item_label = if run.is_pool { "Item" } else { "Lock" };

    html! {
        table.card {
            thead { tr {
                th { "Worker" }
                @if run.never_finishes() { th { (item_label) } }
                @else { th { "Shard" } th { "Range" } th { "Cursor" } }
                th.number { "Held for" }
                @if !run.never_finishes() { th.number { "Idle for" } }
                th.number { (deadline_label) } th.number { "Fence" }
            } }
            tbody {
                @for (row, lease) in rows.iter().filter_map(|row| Some((row, row.lease.as_ref()?))) {
                    tr {
                        th scope="row" { (lease.worker) }
                        @if let Some(item) = &row.item {
                            td.reason data-label=(item_label) {
                                bdi { (format::text_or_hex(item, MAX_TEXT_CHARS)) }
                                @if !row.reason.is_empty() { pre { (row.reason) } }
                            }
                        } @else {
                            td data-label="Shard" { (row.name) }
                            (position_cells(row))
                        }
                        td.number data-label="Held for" { (optional(lease.held)) }
                        @if row.item.is_none() { td.number data-label="Idle for" { (optional(lease.idle)) } }
                        td.number data-label=(deadline_label) { (format::duration(lease.deadline)) }
                        td.number.double data-label="Fence" { (lease.fence.0.saturating_add(fence_offset)) }
                    }
                }
            }
        }
    }
}

/// Two table cells: the shard's range, and how much of it is processed.
fn position_cells(row: &ShardRow) -> Html {
    let key = |key: &[u8]| html! { bdi { (format::key(key)) } };
    html! {
        td.key data-label="Range" { (key(&row.range.start)) span.muted { ".." } (key(&row.range.end)) }
        td.key data-label="Cursor" { @if let Some(cursor) = &row.cursor { (key(cursor)) } @else { "–" } }
    }
}

fn key_space(detail: &RunDetail) -> Html {
    let run = &detail.report;
    let cells = detail.cells.len() as u64;
    let total = run.progress.total();
    html! {
        section #key-space {
            h2 {
                "Key space "
                small {
                    @if total == cells {
                        "one box for each " (progress::unit(run))
                    } @else {
                        "about " (format::count((total as f64 / cells as f64).round() as u64, progress::unit(run)))
                        " per box, coloured by the most urgent"
                    }
                }
            }
            div.card.padded.cells.row[detail.cells.len() <= ONE_ROW] role="img" aria-label=(progress::describe(run, &run.progress)) {
                @for cell in &detail.cells { i class=(cell_class(cell)) title=(cell_title(run, cell)) {} }
            }
        }
    }
}

fn cell_class(cell: &Cell) -> &'static str {
    match cell.tally.iter().map(|(phase, _)| phase).max().unwrap_or(Phase::Waiting) {
        // Show a partly finished cell differently, or a run with scattered progress would look as if it had not
        // started.
        Phase::Waiting if cell.tally[Phase::Done] > 0 => "partial",
        phase => progress::class(phase),
    }
}

fn cell_title(run: &RunReport, cell: &Cell) -> String {
    let contents = match &cell.contents {
        Contents::Items(items) => item_numbers(items),
        Contents::Shards(name, start) if start.is_empty() => format!("From {name}"),
        Contents::Shards(name, start) => format!("From {name} at {}", format::key(start)),
    };
    format!("{contents}: {}", progress::describe(run, &cell.tally))
}
