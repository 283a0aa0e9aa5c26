//! `run failed`, `run retry` and `run skip`: a job's failed (parked) items, or the parked shards of any other run.

use std::collections::BTreeSet;
use std::ops::Range;

use futures::{StreamExt, TryStreamExt, stream};
use gossip_client::{Client, Consistency, Error, RunStatus, ShardInfo, ShardStatus, ShardSummary};
use gossip_common::format::count;
use gossip_common::job::{Cause, Causes, ItemFailure, Job, item_numbers};
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::{self, Report, printable};
use serde_json::{Value, json};

use super::progress::{cause_json, cause_table, items_of, not_run, table_with_long_names};
use crate::args::Selection;

/// Requests in flight, so that thousands of items do not take one round trip each.
const CONCURRENCY: usize = 32;

struct Entry {
    shard: ShardInfo,
    /// The item as text, the numbers of several items, or the shard's name if the run is not a job.
    name: String,
    /// `None` if the shard was parked by hand, or parked or completed by another kind of worker.
    failure: Option<ItemFailure>,
    /// The positions of the items; `0..1` if the run is not a job.
    positions: Range<u64>,
    /// Another kind of worker has completed the shard, so it cannot be retried or skipped.
    is_not_run: bool,
}

impl Entry {
    /// A parked shard has one entry, unless a quota kept its failed items from being split off.
    fn all(job: Option<&Job>, mut summary: ShardSummary) -> Vec<Entry> {
        let is_not_run = summary.shard.status == ShardStatus::Done && !summary.skipped;
        let items = job.map(|job| items_of(job, &summary));
        summary.shard.cursor = None;
        let shard = summary.shard;
        let mut failures = items.as_ref().map(|items| items.failures()).unwrap_or_default();
        if failures.is_empty() && !is_not_run {
            // A split by hand can leave a job's shard without items.
            let positions = 0..u64::from(job.is_none());
            return vec![Entry { name: shard.shard.clone(), shard, failure: None, positions, is_not_run }];
        }
        failures.iter_mut().for_each(|(_, failure)| *failure = failure.filter(|_| !is_not_run));
        let entry = |(positions, failure): (Range<u64>, Option<&ItemFailure>)| Entry {
            name: match failure {
                Some(failure) => failure.item.clone(),
                None if is_not_run => item_numbers(&positions),
                None => shard.shard.clone(),
            },
            shard: shard.clone(),
            failure: failure.cloned(),
            positions,
            is_not_run,
        };
        failures.into_iter().map(entry).collect()
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn items(&self) -> u64 {
        self.positions.end - self.positions.start
    }

    fn is_named(&self, name: &str) -> bool {
        name == self.name() || name == printable(self.name()).trim() || name == self.shard.shard
    }

    fn row(&self) -> Vec<String> {
        let cells = match &self.failure {
            Some(ItemFailure { worker, tries, cause, stderr, .. }) => {
                [worker.clone(), tries.to_string(), cause.to_string(), stderr.join(" | ")]
            }
            None if self.is_not_run => {
                ["-", "-", "not run", "another kind of worker completed the shard"].map(String::from)
            }
            None => ["-".into(), "-".into(), "parked".into(), self.shard.reason.clone()],
        };
        [self.name()].into_iter().chain(cells.iter().map(String::as_str)).map(printable).collect()
    }

    fn json(&self) -> Value {
        let failure = self.failure.as_ref();
        let cause = failure.map(|failure| &failure.cause);
        json!({
            "item": self.name(), "items": self.items(), "shard": self.shard.shard, "reason": self.shard.reason,
            "not_run": self.is_not_run,
            "worker": failure.map(|failure| &failure.worker), "tries": failure.map(|failure| failure.tries),
            "cause": cause.map(Cause::to_string), "stderr": failure.map(|failure| &failure.stderr),
            "exit_code": if let Some(Cause::ExitCode(code)) = cause { Some(code) } else { None },
            "signal": if let Some(Cause::Signal(name)) = cause { Some(name) } else { None },
        })
    }
}

/// Lists the failed or skipped entries. Also returns the noun for them: item or shard.
async fn entries(
    client: &Client,
    run: &str,
    skipped: bool,
    consistency: Consistency,
) -> Result<(Vec<Entry>, &'static str), Failure> {
    let load = client.run_load(run, consistency).await?.value;
    if load.pool {
        let message = format!("{run} is a pool, whose workers restart failing items; `run remove` removes one");
        return Err(Failure::rejected("WRONG_RUN_KIND", message));
    }
    let info = load.run;
    let job = super::of(&info)?;
    let status = match info.status {
        _ if skipped => ShardStatus::Done,
        // When a run fails or is cancelled, its parked shards become Cancelled.
        RunStatus::Failed | RunStatus::Cancelled => ShardStatus::Cancelled,
        _ => ShardStatus::Parked,
    };
    let mut shards = super::shards(client, run, Some(status), consistency).await?.value;
    if job.is_some() && !skipped {
        shards.extend(super::shards(client, run, Some(ShardStatus::Done), consistency).await?.value);
    }
    let shards = shards.into_iter().filter(|summary| summary.skipped == skipped);
    let mut entries: Vec<_> = shards.flat_map(|summary| Entry::all(job.as_ref(), summary)).collect();
    entries.retain(|entry| entry.shard.status != ShardStatus::Cancelled || entry.failure.is_some());
    entries.sort_by(|a, b| a.shard.range.cmp(&b.shard.range));
    Ok((entries, if job.is_some() { "item" } else { "shard" }))
}

pub(crate) async fn list(
    client: &Client,
    run: &str,
    skipped: bool,
    consistency: Consistency,
) -> Result<Report, Failure> {
    let (entries, noun) = entries(client, run, skipped, consistency).await?;
    let rows = entries.iter().map(Entry::row).collect();
    let mut text = table_with_long_names(&[&noun.to_uppercase(), "WORKER", "TRIES", "RESULT", "STDERR"], rows);
    let mut causes = Causes::default();
    for entry in entries.iter().filter(|entry| !entry.is_not_run) {
        causes.add(&entry.positions, entry.failure.as_ref(), &entry.shard.reason);
    }
    let groups = causes.groups();
    // The groups come last, where they stay visible after a long list.
    if noun == "item" && groups.iter().any(|group| group.failures > 1) {
        text += &format!("\n\n{}", cause_table(&groups));
    }
    let failed: Value = entries.iter().map(Entry::json).collect();
    Ok(Report { json: json!({ "run": run, "failed": failed, "causes": cause_json(&groups) }), text })
}

pub(crate) async fn retry(client: &Client, selection: &Selection) -> Result<Report, Failure> {
    let run = &selection.run;
    let unpark = async |shard: &str| client.unpark(client.op_id(), run, shard).await.map(drop);
    let (items, noun) = for_each_selected(client, selection, unpark).await?;
    let hint = if items == 0 { String::new() } else { format!("; start `{GOSSIPCTL} work` if no worker is running") };
    Ok(show::done(format!("{run}: {} to retry{hint}", count(items, noun)), json!({ "run": run, "retried": items })))
}

pub(crate) async fn skip(client: &Client, selection: &Selection) -> Result<Report, Failure> {
    let run = &selection.run;
    let skip = async |shard: &str| client.skip(client.op_id(), run, shard).await;
    let (items, noun) = for_each_selected(client, selection, skip).await?;
    // Complete the run here, because all workers may have exited. The request is rejected while work remains.
    if let Err(error) = client.complete_run(client.op_id(), run).await
        && error.is_passing()
    {
        return Err(error.into());
    }
    Ok(show::done(format!("{run}: {} skipped", count(items, noun)), json!({ "run": run, "skipped": items })))
}

/// Applies an operation to the selected entries, and returns how many items it changed. Changes nothing if a name
/// matches no entry.
async fn for_each_selected(
    client: &Client,
    selection: &Selection,
    change: impl AsyncFn(&str) -> Result<(), Error>,
) -> Result<(u64, &'static str), Failure> {
    let Selection { run, items: names } = selection;
    let (entries, noun) = entries(client, run, false, Consistency::Linearizable).await?;
    let status = client.get_run(run, Consistency::Linearizable).await?.value.status;
    if matches!(status, RunStatus::Failed | RunStatus::Cancelled) {
        return Err(Failure::rejected("RUN_ENDED", format!("{run} has ended as {status}, so it cannot continue")));
    }

    let (completed, entries): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| entry.is_not_run);
    let is_named = names.iter().any(|name| completed.iter().any(|entry| entry.is_named(name)));
    if is_named || (entries.is_empty() && !completed.is_empty()) {
        return Err(Failure::rejected("SHARD_NOT_PARKED", not_run(run, completed.iter().map(Entry::items).sum())));
    }
    if let Some(unknown) = names.iter().find(|name| !entries.iter().any(|entry| entry.is_named(name))) {
        return Err(Failure::rejected("SHARD_NOT_PARKED", format!("{unknown:?} is not a failed {noun} of {run}")));
    }

    let is_selected = |entry: &&Entry| names.is_empty() || names.iter().any(|name| entry.is_named(name));
    let (entries, others): (Vec<_>, Vec<_>) = entries.iter().partition(is_selected);
    let shards: BTreeSet<_> = entries.iter().map(|entry| entry.shard.shard.as_str()).collect();
    if let Some(other) = others.iter().find(|other| shards.contains(other.shard.shard.as_str())) {
        let message = format!(
            "{:?} failed at a full quota, so it shares the shard {} with an item that you named. Name that shard to \
             select all of its failed items",
            other.name(),
            other.shard.shard
        );
        return Err(Failure::rejected("INVALID_ARGUMENT", message));
    }

    let changes = stream::iter(shards).map(|shard| change(shard));
    changes.buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
    Ok((entries.iter().map(|entry| entry.items()).sum(), noun))
}
