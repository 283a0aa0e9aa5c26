//! `gossipctl run results`: prints the output that `work --results` has stored.

mod file;
mod select;

use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use gossip_client::{Client, Consistency, ShardStatus};
use gossip_common::format::{count, number};
use gossip_common::job::Job;
use serde_json::json;

use crate::args::{Global, Results};
use crate::failure::Failure;
use crate::job;
use crate::job::unsplit::Unsplit;
use file::Record;
pub(crate) use file::{Origin, ResultWriter};

/// Prints the results that exist. Fails unless every item has one, or was skipped.
pub(crate) async fn print(client: &Client, global: &Global, args: Results, out: &mut dyn Write) -> Result<(), Failure> {
    let run = client.get_run(&args.run, Consistency::Linearizable).await?.value;
    let not_a_job = || Failure::rejected("WRONG_RUN_KIND", format!("{} is not a job, so it has no results", args.run));
    let job = job::of(&run)?.ok_or_else(not_a_job)?;
    // The cluster is read first, because a result is stored before its item counts as done.
    let (not_done, skipped) = not_done(client, &args.run, &job).await?;
    fs::metadata(&args.results).map_err(unreadable(&args.results))?;
    let paths = list(&file::folder(&args.results, &client.options().tenant, &run))?;
    let mut records = Vec::new();
    for (index, path) in paths.iter().enumerate() {
        file::scan(path, index, &mut records).map_err(unreadable(path))?;
    }
    records.retain(|record| record.items.end <= job.items);
    let records = select::select(records, &not_done);
    match write(&records, &paths, global.json, out) {
        // A reader that has seen enough must still learn that results are missing.
        Err(Failure::Output(error)) if error.kind() == ErrorKind::BrokenPipe => {}
        outcome => outcome?,
    }

    let stored = total(records.iter().map(|record| &record.items));
    let unfinished = total(&not_done).saturating_sub(skipped);
    let lost = job.items.saturating_sub(stored + total(&not_done));
    if unfinished + lost > 0 {
        return Err(Failure::Incomplete(explain(&args, &job, unfinished, lost)));
    }
    if skipped > 0 && !global.json {
        let _ = writeln!(io::stderr(), "gossipctl: no result for {}", count(skipped, "skipped item"));
    }
    Ok(())
}

fn total<'a>(ranges: impl IntoIterator<Item = &'a Range<u64>>) -> u64 {
    ranges.into_iter().map(|items| items.end - items.start).sum()
}

fn explain(Results { run, results }: &Results, job: &Job, unfinished: u64, lost: u64) -> String {
    let mut text = format!("{run}: no result for {} of {}.", number(unfinished + lost), count(job.items, "item"));
    if unfinished > 0 {
        text += &format!("\nUnfinished or failed: {}. See `gossipctl run progress {run}`.", number(unfinished));
    }
    if lost > 0 {
        text += &format!(
            "\nDone, but not stored in {}: {}. A worker ran without --results, or its files are elsewhere or damaged. \
             Copy them here, or start over with `gossipctl run reset {run}`.",
            results.display(),
            number(lost)
        );
    }
    text
}

/// The items that are unfinished, failed or skipped, as sorted, disjoint ranges. Also returns how many were skipped.
async fn not_done(client: &Client, run: &str, job: &Job) -> Result<(Vec<Range<u64>>, u64), Failure> {
    let mut ranges = Vec::new();
    let mut skipped = 0;
    for summary in job::shards(client, run, None, Consistency::Linearizable).await?.value {
        let shard = &summary.shard;
        let is_ended = matches!(shard.status, ShardStatus::Done | ShardStatus::Split) && !summary.skipped;
        let Some(remaining) = job::remaining(job, shard).filter(|_| !is_ended) else { continue };
        let unsplit = Unsplit::of(shard.cursor.as_ref(), remaining);
        skipped += if summary.skipped { unsplit.count() } else { 0 };
        ranges.extend(unsplit.failed.into_iter().map(|(items, _)| items).chain(unsplit.todo));
    }
    ranges.retain(|items| !items.is_empty());
    ranges.sort_unstable_by_key(|items| items.start);
    // A shard may have been split between two pages of the listing.
    ranges.dedup_by(|next, previous| {
        let overlaps = next.start < previous.end;
        previous.end = if overlaps { previous.end.max(next.end) } else { previous.end };
        overlaps
    });
    Ok((ranges, skipped))
}

fn list(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(unreadable(folder))?,
    };
    let paths: io::Result<Vec<_>> = entries.map(|entry| Ok(entry?.path())).collect();
    let mut paths = paths.map_err(unreadable(folder))?;
    // Some file systems and copy programs add hidden files with the same ending.
    let is_hidden = |path: &Path| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
    paths.retain(|path| path.extension().is_some_and(|extension| extension == file::EXTENSION) && !is_hidden(path));
    paths.sort_unstable();
    Ok(paths)
}

fn write(records: &[Record], paths: &[PathBuf], json: bool, out: &mut dyn Write) -> Result<(), Failure> {
    let mut out = BufWriter::with_capacity(64 * 1024, out);
    for records in records.chunk_by(|a, b| a.file == b.file) {
        let path = &paths[records[0].file];
        let file = File::open(path).map_err(unreadable(path))?;
        for record in records {
            if !json {
                file::read(&file, record, unreadable(path), |chunk| Ok(out.write_all(chunk)?))?;
                continue;
            }
            let mut output = Vec::new();
            file::read(&file, record, unreadable(path), |chunk| Ok(output.write_all(chunk)?))?;
            let mut line = json!({ "position": record.items.start, "items": record.items.end - record.items.start });
            match String::from_utf8(output) {
                Ok(text) => line["output"] = text.into(),
                Err(error) => line["hex"] = hex::encode(error.as_bytes()).into(),
            }
            writeln!(out, "{line}")?;
        }
    }
    Ok(out.flush()?)
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::Internal(format!("cannot read results from {}: {error}", path.display()))
}
