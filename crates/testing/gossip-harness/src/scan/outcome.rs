//! What came of a scan: its report as users get it, and the pages that do not count.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use flate2::read::GzDecoder;
use gossip_check::history::Value;
use gossip_client::{Client, Consistency};
use serde_json::Value as Json;
use tokio::process::Command;
use tokio::time::timeout;

use crate::cluster::Environment;

/// A report takes no longer than this.
const PATIENCE: Duration = Duration::from_secs(60);

/// Runs the scanner to its end. Answers what it wrote, if it ended with one of these codes.
///
/// # Errors
/// What it said last, if it ended otherwise.
pub(super) async fn output(
    binary: &Path,
    environment: &Environment,
    arguments: &[String],
    codes: &[i32],
) -> Result<String> {
    let mut command = Command::new(binary);
    command.args(arguments).envs(environment.iter().cloned()).stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(PATIENCE, command.output()).await.context("it does not come to its end")??;
    if output.status.code().is_some_and(|code| codes.contains(&code)) {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    bail!("{}: {}", output.status, stderr.lines().next_back().unwrap_or_default())
}

/// The files that a scan went through, and what it found in them. `arguments`: those of `gossip-scan report`.
pub(super) async fn report(
    binary: &Path,
    environment: &Environment,
    arguments: &[String],
) -> Result<(Vec<Value>, Vec<Value>)> {
    let ask = async |more: &[&str], codes: &[i32]| {
        let more = more.iter().map(|&word| word.to_owned());
        let arguments: Vec<String> = arguments.iter().cloned().chain(more).collect();
        output(binary, environment, &arguments, codes).await
    };
    let scanned = files(&ask(&["--files"], &[0]).await?)?;
    Ok((scanned, findings(&ask(&["--format", "jsonl"], &[0, 1]).await?)?))
}

/// Pairs of file and place, from JSON lines.
fn findings(report: &str) -> Result<Vec<Value>> {
    let finding = |line: &str| {
        let finding: Json = serde_json::from_str(line)?;
        let place = format!("{} {}:{}", text(&finding["RuleID"]), finding["StartLine"], finding["StartColumn"]);
        Ok(Value::Vec(vec![text(&finding["File"]).into(), place.into()]))
    };
    report.lines().map(finding).collect()
}

/// The files that were scanned, from JSON lines.
fn files(list: &str) -> Result<Vec<Value>> {
    list.lines().map(|line| Ok(text(&serde_json::from_str::<Json>(line)?["key"]).into())).collect()
}

fn text(json: &Json) -> String {
    json.as_str().map_or_else(|| json.to_string(), str::to_owned)
}

/// The ending of a page's file.
const PAGE: &str = ".jsonl.gz";

/// Pages that are stored and that no checkpoint of the run reaches: each was written under a lease that was lost before it counted.
pub(super) async fn stranded(client: &Client, run: &str, pages: &Path) -> Result<Vec<String>> {
    let mut counted = BTreeSet::new();
    let mut after = None;
    loop {
        let list = client.list_shards(run, None, after.as_deref(), 0, Consistency::Linearizable).await?.value;
        for cursor in list.items.into_iter().filter_map(|shard| shard.cursor) {
            let mut next = String::from_utf8(cursor.token).ok();
            while let Some(page) = next.filter(|page| counted.insert(page.clone())) {
                // One that is missing shows in the report.
                next = before(&pages.join(page + PAGE)).unwrap_or_default();
            }
        }
        after = list.next;
        if after.is_none() {
            break;
        }
    }
    let stored = fs::read_dir(pages)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let names = stored.filter_map(|file| file.strip_suffix(PAGE).map(str::to_owned));
    Ok(names.filter(|name| !counted.contains(name)).collect())
}

/// The page with the results before those of this one.
fn before(page: &Path) -> Result<Option<String>> {
    let mut line = String::new();
    BufReader::new(GzDecoder::new(File::open(page)?)).read_line(&mut line)?;
    Ok(serde_json::from_str::<Json>(&line)?["before"].as_str().map(str::to_owned))
}
