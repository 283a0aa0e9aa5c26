//! The parts of a run's page that only a job has: its command, its running items and the causes of its failures.

use std::time::Duration;

use gossip_common::job::{CauseGroup, item_numbers, unix_ms};
use maud::{Html, html};

use super::format;
use crate::status::detail::ShardRow;
use crate::status::report::RunReport;

/// Limits on user text that can be many kilobytes long.
const MAX_TEXT_CHARS: usize = 500;
const MAX_STDERR_CHARS: usize = 2_000;

/// A cause lists this many of its items at first.
pub(super) const VISIBLE_NAMES: usize = 5;

pub(super) fn command(run: &RunReport) -> Html {
    let timeline = &run.timeline;
    html! {
        @if let (Some(usage), Some(started), Some(duration)) = (&timeline.usage, timeline.started(), timeline.duration(run.workers > 0)) {
            pre #command { (format::truncate(&usage.command, MAX_TEXT_CHARS)) }
            div.facts {
                span { "Started " (started) }
                span { @if run.workers > 0 { "Running for " } @else { "Ran for " } (format::duration(duration)) }
            }
        }
    }
}

pub(super) fn running_table(rows: &[ShardRow], deadline_label: &str) -> Html {
    html! {
        table.card {
            thead { tr {
                th { "Item" } th.number { "Age" } th { "Worker" } th { "Shard" } th { "Done" }
                th.number { (deadline_label) } th.number { "Fence" }
            } }
            tbody { @for row in rows { (running_row(row, deadline_label).unwrap_or_default()) } }
        }
    }
}

fn running_row(row: &ShardRow, deadline_label: &str) -> Option<Html> {
    let (lease, items) = row.lease.as_ref().zip(row.items.as_ref())?;
    let running = items.running(lease.worker.as_str());
    let name =
        running.as_ref().map(|(positions, running)| running.item.clone().unwrap_or_else(|| item_numbers(positions)));
    let running = running.map(|(_, running)| running);
    let since = running.and_then(|running| running.since_ms);
    let age = since.map(|since| Duration::from_millis(unix_ms().saturating_sub(since))).or(lease.idle);
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "–".into());
    Some(html! {
        tr {
            th scope="row" { bdi { (format::truncate(&or_dash(name), MAX_TEXT_CHARS)) } }
            td.number data-label="Age" { (or_dash(age.map(format::duration))) }
            td.name data-label="Worker" { (lease.worker) }
            td.name data-label="Shard" title=(item_numbers(&items.all)) { (row.name) }
            td.name data-label="Done" { (format::number(items.done())) " of " (format::number(items.all.end - items.all.start)) }
            td.number data-label=(deadline_label) { (format::duration(lease.deadline)) }
            td.number.double data-label="Fence" { (or_dash(running.and_then(|running| running.fence).map(|fence| fence.to_string()))) }
        }
    })
}

/// Each group lists up to `names` of its items, and shows the stderr of the first.
pub(super) fn cause_table(groups: &[CauseGroup], names: usize) -> Html {
    html! {
        table.card {
            thead { tr { th { "Items" } th { "Reason" } } }
            tbody {
                @for group in groups {
                    @let omitted = group.failures.saturating_sub(group.names.len().min(names) as u64);
                    tr {
                        th scope="row" {
                            @for name in group.names.values().take(names) { div { bdi { (name) } } }
                            @if omitted > 0 { div.muted { "and " (format::number(omitted)) " more" } }
                        }
                        td.reason data-label="Reason" {
                            @if group.items > 1 { strong { (format::count(group.items, "item")) ": " } }
                            @if let Some(failure) = &group.example {
                                bdi { (group.cause) }
                                @if failure.tries == 1 { " after 1 try" } @else { " after " (failure.tries) " tries" }
                                span.muted { @if group.failures > 1 { ", the first" } " on " bdi { (format::truncate(&failure.worker, MAX_TEXT_CHARS)) } }
                                @if !failure.stderr.is_empty() {
                                    pre { (format::truncate(&failure.stderr.join("\n"), MAX_STDERR_CHARS)) }
                                }
                            } @else {
                                bdi { (group.message) }
                            }
                        }
                    }
                }
            }
        }
    }
}
