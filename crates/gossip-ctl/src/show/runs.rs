//! Formats runs.

use gossip_client::{Read, RunInfo, RunLoad, RunStatus};
use gossip_common::format::count;
use gossip_common::job::Job;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Report, add, bytes, fields, printable, table, time, with_read};
use crate::parse::{readable_key, show_key};

/// A job's items by state, as in the JSON of `run progress`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ItemCounts {
    total: u64,
    done: u64,
    failed: u64,
    skipped: u64,
    left: u64,
}

pub(crate) fn run(run: &RunInfo) -> Report {
    Report { json: run_json(run), text: fields(&run_fields(run)) }
}

/// The output of `run get`.
pub(crate) fn run_details(load: &RunLoad, items: Option<ItemCounts>) -> Report {
    let retention_ms = load.retention.map(|time| time.as_millis() as u64);
    let mut all = items.map_or_else(|| run_fields(&load.run), |items| job_fields(&load.run, items));
    all.extend([
        ("kind", if load.pool { "pool".into() } else { String::new() }),
        ("size", load.bytes.map(bytes).unwrap_or_default()),
        ("retention", retention_ms.map(time).unwrap_or_default()),
    ]);
    let mut json = with_items(run_json(&load.run), items);
    add(&mut json, json!({ "pool": load.pool, "bytes": load.bytes, "retention_ms": retention_ms }));
    Report { json, text: fields(&all) }
}

fn run_fields(run: &RunInfo) -> Vec<(&'static str, String)> {
    let counts = run.counts;
    vec![
        ("run", run.run.clone()),
        ("status", run.status.to_string()),
        ("reason", printable(&run.reason)),
        ("roots", run.roots.to_string()),
        ("active", counts.active.to_string()),
        ("parked", counts.parked.to_string()),
        ("done", counts.done.to_string()),
        ("split", counts.split.to_string()),
        ("cancelled", counts.cancelled.to_string()),
        ("metadata", readable_key(&run.metadata)),
    ]
}

fn job_fields(run: &RunInfo, items: ItemCounts) -> Vec<(&'static str, String)> {
    let metadata = Job::decode(&run.metadata).ok().flatten().map(|job| job.metadata).unwrap_or_default();
    vec![
        ("run", run.run.clone()),
        ("status", run.status.to_string()),
        ("reason", printable(&run.reason)),
        ("kind", "job".into()),
        ("items", items.total.to_string()),
        ("done", items.done.to_string()),
        ("failed", items.failed.to_string()),
        ("skipped", items.skipped.to_string()),
        ("left", items.left.to_string()),
        ("metadata", printable(&metadata)),
    ]
}

fn with_items(mut json: Value, items: Option<ItemCounts>) -> Value {
    if let Some(items) = items {
        json["items"] = json!(items);
    }
    json
}

fn run_json(run: &RunInfo) -> Value {
    let counts = run.counts;
    json!({
        "run": run.run, "status": run.status.name(), "reason": run.reason, "roots": run.roots,
        "counts": {
            "active": counts.active, "parked": counts.parked, "done": counts.done, "split": counts.split,
            "cancelled": counts.cancelled,
        },
        "changed_at": run.changed_at, "metadata": show_key(&run.metadata),
    })
}

/// `items` has an entry for each run. The row of a job counts items, and any other row counts shards.
pub(crate) fn runs(read: &Read<Vec<RunInfo>>, items: &[Option<ItemCounts>]) -> Report {
    let row = |(run, items): (&RunInfo, &Option<ItemCounts>)| {
        let counts = run.counts;
        let (numbers, total) = match *items {
            None => ([counts.active, counts.parked, counts.done, counts.split, counts.cancelled], "-".into()),
            Some(ItemCounts { total, done, failed, skipped, left }) => {
                let cancelled = if matches!(run.status, RunStatus::Failed | RunStatus::Cancelled) { left } else { 0 };
                let total = if skipped > 0 { format!("{total} ({skipped} skipped)") } else { total.to_string() };
                ([left - cancelled, failed, done, 0, cancelled], total)
            }
        };
        let names = [run.run.clone(), run.status.to_string()];
        names.into_iter().chain(numbers.map(|n| n.to_string())).chain([total, printable(&run.reason)]).collect()
    };

    let rows: Vec<Vec<String>> = read.value.iter().zip(items).map(row).collect();
    let head = ["RUN", "STATUS", "ACTIVE", "PARKED", "DONE", "SPLIT", "CANCELLED", "ITEMS", "REASON"];
    let runs: Vec<_> = read.value.iter().zip(items).map(|(run, items)| with_items(run_json(run), *items)).collect();
    Report { json: with_read(json!({ "runs": runs }), read), text: table(&head, &rows) }
}

/// Formats one update of `gossipctl watch`.
pub(crate) fn change(run: &RunInfo, is_pool: bool) -> Report {
    let items = count(run.counts.active + run.counts.cancelled, "item");
    let text = if is_pool { format!("{} {}: a pool of {items}", run.run, run.status) } else { progress(run).text };
    Report { json: run_json(run), text }
}

/// Split shards do not count, because their children replace them.
pub(crate) fn progress(run: &RunInfo) -> Report {
    let counts = run.counts;
    let all = counts.active + counts.parked + counts.done + counts.cancelled;
    let percent = (counts.done * 100).checked_div(all).unwrap_or(0);
    let json = json!({
        "run": run.run, "status": run.status.name(), "done": counts.done, "active": counts.active,
        "parked": counts.parked, "cancelled": counts.cancelled, "shards": all, "percent": percent,
    });

    let rest = [(counts.active, "active"), (counts.parked, "parked"), (counts.cancelled, "cancelled")];
    let rest = rest.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}"));
    let done = format!("{} of {all} shards done ({percent} %)", counts.done);
    Report { json, text: format!("{} {}: {done}{}", run.run, run.status, rest.collect::<String>()) }
}
