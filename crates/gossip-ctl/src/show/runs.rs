//! Formats runs.

use gossip_client::RunInfo;
use gossip_common::format::count;
use serde_json::{Value, json};

use super::{Report, fields, printable};
use crate::parse::{readable_key, show_key};

pub fn run(run: &RunInfo) -> Report {
    Report { json: run_json(run), text: fields(&run_fields(run)) }
}

pub fn run_fields(run: &RunInfo) -> Vec<(&'static str, String)> {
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

pub fn run_json(run: &RunInfo) -> Value {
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

/// Formats one update of `gossipctl watch`.
pub(crate) fn change(run: &RunInfo, is_pool: bool) -> Report {
    let items = count(run.counts.active + run.counts.cancelled, "item");
    let text = if is_pool { format!("{} {}: a pool of {items}", run.run, run.status) } else { progress(run).text };
    Report { json: run_json(run), text }
}

/// Split shards do not count, because their children replace them.
pub fn progress(run: &RunInfo) -> Report {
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
