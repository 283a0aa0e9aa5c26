//! Reads a scan's report, and finds the pages that were stored but never committed.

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

use super::repositories::entry_name;
use crate::cluster::Environment;

/// The time limit for `start` and `report`.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the scanner and returns its output.
///
/// # Errors
/// The exit code is not in `codes`. The error contains the scanner's last error message.
pub(super) async fn output(
    binary: &Path,
    environment: &Environment,
    arguments: &[String],
    codes: &[i32],
) -> Result<String> {
    let mut command = Command::new(binary);
    command.args(arguments).envs(environment.iter().cloned()).stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(TIMEOUT, command.output()).await.context("the scanner timed out")??;
    if output.status.code().is_some_and(|code| codes.contains(&code)) {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    bail!("{}: {}", output.status, stderr.lines().next_back().unwrap_or_default())
}

/// The scanned files or commits, and the findings. `arguments` are passed to `gossip-scan report`.
pub(super) async fn report(
    binary: &Path,
    environment: &Environment,
    arguments: &[String],
) -> Result<(Vec<Value>, Vec<Value>)> {
    let run = async |more: &[&str], codes: &[i32]| {
        let more = more.iter().map(|&word| word.to_owned());
        let arguments: Vec<String> = arguments.iter().cloned().chain(more).collect();
        output(binary, environment, &arguments, codes).await
    };
    let scanned = files(&run(&["--files"], &[0]).await?)?;
    Ok((scanned, findings(&run(&["--format", "jsonl"], &[0, 1]).await?)?))
}

/// Parses JSON lines into pairs of a file or commit, and a location in it.
fn findings(report: &str) -> Result<Vec<Value>> {
    let finding = |line: &str| {
        let finding: Json = serde_json::from_str(line)?;
        let location = format!("{} {}:{}", text(&finding["RuleID"]), finding["StartLine"], finding["StartColumn"]);
        let file = text(&finding["File"]);
        let (entry, location) = match file.split_once(".git/") {
            Some((repository, path)) => {
                (entry_name(repository, &text(&finding["Commit"])), format!("{path} {location}"))
            }
            None => (file, location),
        };
        Ok(Value::Vec(vec![entry.into(), location.into()]))
    };
    report.lines().map(finding).collect()
}

/// Parses JSON lines into the names of the scanned files or commits.
fn files(list: &str) -> Result<Vec<Value>> {
    let name = |key: String| match key.split_once('\0') {
        Some((repository, commit)) => entry_name(repository, commit.rsplit(':').next().unwrap_or_default()),
        None => key,
    };
    list.lines().map(|line| Ok(name(text(&serde_json::from_str::<Json>(line)?["key"])).into())).collect()
}

fn text(json: &Json) -> String {
    json.as_str().map_or_else(|| json.to_string(), str::to_owned)
}

/// The file name extension of a page.
const PAGE: &str = ".jsonl.gz";

/// The stored pages that are not reachable from any checkpoint. Their writers lost their leases before committing them.
pub(super) async fn stranded(client: &Client, run: &str, pages: &Path) -> Result<Vec<String>> {
    let mut committed = BTreeSet::new();
    let mut after = None;
    loop {
        let list = client.list_shards(run, None, after.as_deref(), 0, Consistency::Linearizable).await?.value;
        for cursor in list.items.into_iter().filter_map(|shard| shard.cursor) {
            let mut next = String::from_utf8(cursor.token).ok();
            while let Some(page) = next.filter(|page| committed.insert(page.clone())) {
                // A missing page is detected when the report is generated.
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
    Ok(names.filter(|name| !committed.contains(name)).collect())
}

/// The name of the previous page in the chain.
fn before(page: &Path) -> Result<Option<String>> {
    let mut line = String::new();
    BufReader::new(GzDecoder::new(File::open(page)?)).read_line(&mut line)?;
    Ok(serde_json::from_str::<Json>(&line)?["before"].as_str().map(str::to_owned))
}
