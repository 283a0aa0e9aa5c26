//! The output that `work --results` stores: `gossipctl run results` prints it, and a worker checks it before it exits.

mod arrays;
mod description;
mod file;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod select;
mod stored;

use std::io::{self, BufWriter, ErrorKind, Write};
use std::ops::Range;
use std::path::Path;

use gossip_client::{Client, Consistency, Error, Reason, RunInfo, ShardStatus};
use gossip_common::format::{count, number};
use gossip_common::job::{Destination, Job};
use gossip_ctl::Global;
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use serde_json::json;
use tokio::task::spawn_blocking;

use crate::args::Results;
use crate::job;
use crate::job::unsplit::Unsplit;
use description::Description;
pub(crate) use file::{Origin, ResultWriter, folder};
use file::{Output, Record};
use stored::{Found, Stored};

/// Which of a job's items must have a result. All ranges are sorted and disjoint.
#[derive(Debug)]
struct Expected {
    items: u64,
    /// The items that are unfinished, failed or skipped.
    not_done: Vec<Range<u64>>,
    skipped: Vec<Range<u64>>,
    source: Source,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Cluster,
    Description,
    /// Only the records themselves, so the job may have further items.
    Records,
}

/// Prints the results that exist. Fails unless every item has one, or was skipped.
pub(crate) async fn print(client: &Client, global: &Global, args: Results, out: &mut dyn Write) -> Result<(), Failure> {
    let note = |text: String| {
        // With --json, stderr is reserved for the error object.
        if !global.json {
            let _ = writeln!(io::stderr(), "gossipctl: {text}");
        }
    };
    let (expected, stored) = open(client, &args).await?;
    if expected.source != Source::Cluster && !args.offline {
        note(format!("{} is not in the cluster; reading {}", args.run, stored.folder.display()));
    }

    let mut out = BufWriter::with_capacity(64 * 1024, out);
    let mut written = if args.raw { writeln!(out, "{}", expected.items) } else { Ok(()) };
    let found = stored.read(expected.items, &expected.not_done, |record, output| {
        if written.is_ok() {
            written = write(record, output, args.raw, global.json, &mut out);
        }
    })?;
    match written.and_then(|()| out.flush()) {
        // A reader that has seen enough must still learn that results are missing.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
        outcome => outcome?,
    }

    match expected.check(&found, &args.run, &args.results) {
        Err(message) if found.damage.is_some() && !args.raw => return Err(Failure::Internal(message)),
        outcome => outcome.map_err(Failure::Incomplete)?,
    }
    if !expected.skipped.is_empty() {
        note(format!("no result for {}", count(total(&expected.skipped), "skipped item")));
    }
    Ok(())
}

/// Records in the folder that the job has ended. Fails if the folder lacks results,
/// unless other workers may have stored them in their own folders. It then returns a warning.
pub(crate) async fn finish(
    client: &Client,
    run: &str,
    job: &Job,
    writer: &ResultWriter,
    is_shared: bool,
) -> Result<Option<String>, Failure> {
    let expected = job::wait::with_retries(async || Expected::read(client, run, job).await).await?;
    writer.describe(&Description::new(client, run, job, Some(expected.skipped.clone())))?;

    let folder = writer.folder().to_owned();
    let not_done = expected.not_done.clone();
    let scan = move || Stored::scan(&folder)?.read(expected.items, &not_done, |_, _| ());
    let found = spawn_blocking(scan).await.map_err(|error| Failure::Internal(error.to_string()))??;
    let root = writer.folder().parent().unwrap_or(writer.folder());
    let Err(missing) = expected.check(&found, run, root) else { return Ok(None) };

    let elsewhere = job::last_usage(client, run, |usage| usage.may_store_outside(writer.destination)).await?;
    let printed = job::last_usage(client, run, |usage| usage.results == Some(Destination::Printed)).await?;
    if is_shared || elsewhere.is_none() || printed.is_some() || found.damage.is_some() {
        return Err(Failure::Incomplete(missing));
    }
    let stored = number(total(&found.intact));
    let root = root.display();
    Ok(Some(format!(
        "{root} has {stored} of the results. Copy the other workers' folders into it before you read them"
    )))
}

/// The items that have an intact result in a job's folder, as sorted ranges with gaps between them.
pub(crate) fn intact(folder: &Path, job: &Job) -> Result<Vec<Range<u64>>, Failure> {
    Ok(Stored::scan(folder)?.read(job.items, &[], |_, _| ())?.intact)
}

/// Asks the cluster what to expect. Only it knows of a reset, so the folder is read by itself only after the job's
/// deletion, or on request.
async fn open(client: &Client, args: &Results) -> Result<(Expected, Stored), Failure> {
    let Results { run, results: root, offline, .. } = args;
    let tenant = &client.options().tenant;
    if *offline {
        let missing = || Failure::Usage(format!("{} has no results of {run}", root.display()));
        return description::find(root, tenant, run)?.ok_or_else(missing);
    }

    let info = match client.get_run(run, Consistency::Linearizable).await {
        Ok(read) => read.value,
        Err(error) if error.kind() == Reason::RunNotFound => {
            if job::load(client, &job::reset_copy(run)).await?.is_some() {
                let message = format!("the reset of {run} is not finished; repeat `{GOSSIPCTL} run reset {run}`");
                return Err(Error { message, ..error }.into());
            }
            return description::find(root, tenant, run)?.ok_or_else(|| error.into());
        }
        Err(mut error) => {
            if error.is_passing() {
                error.message += &format!("\nIf {run} was not reset, --offline reads its results without the cluster");
            }
            return Err(error.into());
        }
    };
    // The cluster is read first, because a result is stored before its item counts as done.
    let expected = Expected::read(client, run, &job_of(&info)?).await?;
    std::fs::metadata(root).map_err(unreadable(root))?;
    Ok((expected, Stored::scan(&folder(root, tenant, &info))?))
}

fn job_of(run: &RunInfo) -> Result<Job, Failure> {
    let not_a_job = || Failure::rejected("WRONG_RUN_KIND", format!("{} is not a job, so it has no results", run.run));
    job::of(run)?.ok_or_else(not_a_job)
}

impl Expected {
    async fn read(client: &Client, run: &str, job: &Job) -> Result<Expected, Failure> {
        let mut not_done = Vec::new();
        let mut skipped = Vec::new();
        for summary in job::shards(client, run, None, Consistency::Linearizable).await?.value {
            let shard = &summary.shard;
            let is_ended = matches!(shard.status, ShardStatus::Done | ShardStatus::Split) && !summary.skipped;
            let Some(remaining) = job::remaining(job, shard).filter(|_| !is_ended) else { continue };
            let unfinished = Unsplit::of(shard.cursor.as_ref(), remaining).record();
            not_done.extend(unfinished.ranges().cloned());
            if summary.skipped {
                skipped.extend(unfinished.ranges().cloned());
            }
        }
        // A shard may have been split between two pages of the listing, so ranges can overlap.
        Ok(Expected { items: job.items, not_done: merged(not_done), skipped: merged(skipped), source: Source::Cluster })
    }

    /// Fails with an explanation if results are missing.
    fn check(&self, found: &Found, run: &str, root: &Path) -> Result<(), String> {
        let root = root.display();
        let unfinished = total(&self.not_done).saturating_sub(total(&self.skipped));
        let lost = self.items.saturating_sub(total(&found.intact)).saturating_sub(total(&self.not_done));
        let mut lines = Vec::new();
        if unfinished + lost > 0 {
            lines.push(format!("{run}: no result for {} of {}.", number(unfinished + lost), count(self.items, "item")));
        }
        if unfinished > 0 {
            lines.push(format!("Unfinished or failed: {}. See `{GOSSIPCTL} run progress {run}`.", number(unfinished)));
        }
        lines.extend(found.damage.clone());
        match self.source {
            Source::Cluster if lost > 0 => lines.push(format!(
                "Done, but not stored in {root}: {}. A worker ran without --results, or its files are elsewhere or \
                 damaged. Copy them here, or make only these items run again with \
                 `{GOSSIPCTL} run reset {run} --keep-results {}`.",
                number(lost),
                shlex::try_quote(&root.to_string()).unwrap_or_default()
            )),
            Source::Records => lines.push(format!(
                "Neither the cluster nor {root} has the size of {run}, so results after item {} may be missing.",
                number(self.items)
            )),
            Source::Cluster | Source::Description => {}
        }
        if lines.is_empty() { Ok(()) } else { Err(lines.join("\n")) }
    }
}

fn total(ranges: &[Range<u64>]) -> u64 {
    ranges.iter().map(|items| items.end - items.start).sum()
}

/// Sorts the ranges, and joins those that overlap or touch.
fn merged(mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    ranges.retain(|items| !items.is_empty());
    ranges.sort_unstable_by_key(|items| items.start);
    ranges.dedup_by(|next, previous| {
        let touches = next.start <= previous.end;
        if touches {
            previous.end = previous.end.max(next.end);
        }
        touches
    });
    ranges
}

fn write(record: &Record, output: &Output<'_>, raw: bool, json: bool, out: &mut dyn Write) -> io::Result<()> {
    let position = record.items.start;
    let items = record.items.end - position;
    if raw {
        writeln!(out, "{position} {items} {}", record.bytes.end - record.bytes.start)?;
        return output.copy_to(out);
    }
    if !json && !output.starts_with(arrays::MAGIC) {
        return output.copy_to(out);
    }
    let bytes = output.to_vec()?;
    let bytes = arrays::to_json_lines(&bytes).map_or(bytes, String::into_bytes);
    if !json {
        return out.write_all(&bytes);
    }
    let mut line = json!({ "position": position, "items": items });
    match String::from_utf8(bytes) {
        Ok(text) => line["output"] = text.into(),
        Err(error) => line["hex"] = hex::encode(error.as_bytes()).into(),
    }
    writeln!(out, "{line}")
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::Internal(format!("cannot read results from {}: {error}", path.display()))
}
