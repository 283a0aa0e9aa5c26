//! Formats the runs that `run list` and `run get` show.

use gossip_client::{Read, RunInfo, RunLoad, RunStatus};
use gossip_common::job::Job;
use gossip_ctl::show::{Report, add, bytes, fields, printable, run_fields, run_json, table, time, with_read};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A job's items by state, as in the JSON of `run progress`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct ItemCounts {
    total: u64,
    done: u64,
    failed: u64,
    skipped: u64,
    left: u64,
}

/// The output of `run get`.
pub(super) fn run_details(load: &RunLoad, items: Option<ItemCounts>) -> Report {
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

/// `items` has an entry for each run. The row of a job counts items, and any other row counts shards.
pub(super) fn runs(read: &Read<Vec<RunInfo>>, items: &[Option<ItemCounts>]) -> Report {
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
