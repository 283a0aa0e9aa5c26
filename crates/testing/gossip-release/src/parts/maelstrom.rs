//! Runs the Maelstrom tests.

use std::path::Path;

use anyhow::Result;
use gossip_check::judge::Validity;
use serde::Deserialize;

use super::record::{Record, missing_runs};
use crate::process::{self, Exit};
use crate::rows::{Row, Verdict};
use crate::settings::Part;

/// The exit code of `tools/maelstrom` if Maelstrom is not installed.
const NOT_INSTALLED: Exit = Exit(Some(3));

/// The result file of `tools/maelstrom`.
#[derive(Debug, Deserialize)]
struct Table {
    planned: usize,
    runs: Vec<Run>,
}

#[derive(Debug, Deserialize)]
struct Run {
    name: String,
    /// The exit code. It is worse than the report's verdict if Maelstrom crashed, or if a node was not paused as
    /// planned.
    exit: i32,
}

/// The result file of `maelstrom_gossip report`.
#[derive(Debug, Deserialize)]
struct Report {
    verdict: Validity,
    nodes: usize,
    nemesis: String,
    seconds: f64,
    operations: u64,
    anomalies: Vec<String>,
}

pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    let store = record.new_path("maelstrom")?;
    let mut command = process::command("tools/maelstrom");
    command.env("MAELSTROM_STORE", &store);
    let exit = process::run_logged(command, &record.new_path("maelstrom.log")?)?;
    if exit == NOT_INSTALLED {
        return record.add(Row::new(Part::Maelstrom, "", Verdict::Skipped, "no maelstrom on PATH or in MAELSTROM"));
    }
    let rows = process::read_result(&store.join("result.json")).map(|Table { planned, runs }| {
        runs.iter().map(|run| row(&store, run)).chain(missing_runs(Part::Maelstrom, planned, runs.len())).collect()
    });
    record.add_result(Part::Maelstrom, exit, "maelstrom.log", rows)
}

fn row(store: &Path, Run { name, exit }: &Run) -> Row {
    let exit = Exit(Some(*exit));
    let row = |status: Validity, note: String| Row {
        command: format!("make maelstrom ARGS={name}"),
        folder: Some(store.join(name)),
        ..Row::new(Part::Maelstrom, name, Verdict::Test(status.max(exit.status())), note)
    };
    let Ok(mut report) = process::read_result::<Report>(&store.join(name).join("result.json")) else {
        return row(Validity::Unknown, "no report; see maelstrom.log".into());
    };
    if exit.status() != report.verdict {
        report.anomalies.push(format!("{exit}; see maelstrom.log"));
    }
    Row {
        nemesis: report.nemesis,
        nodes: report.nodes.to_string(),
        seconds: Some(report.seconds.round() as u64),
        checks: format!("{} operations", report.operations),
        ..row(report.verdict, report.anomalies.join("; "))
    }
}
