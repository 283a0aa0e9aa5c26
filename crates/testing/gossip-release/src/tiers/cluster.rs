//! The tiers `local` and `jepsen`: every workload under every nemesis, a run with TLS, and an upgrade from the last release.

use std::time::Instant;

use anyhow::Result;
use gossip_check::report::stdout;
use gossip_harness::result::{RunResult, Status};
use serde::Deserialize;

use super::record::{Record, missing_runs};
use crate::jepsen::{self, Runner};
use crate::plan::{self, Run};
use crate::process;
use crate::rows::{self, Row, Verdict};
use crate::settings::{Settings, Tier};

/// The result file of `gossip-verify test-all`.
#[derive(Debug, Deserialize)]
struct Summary {
    planned: usize,
    runs: Vec<SummaryRun>,
}

#[derive(Debug, Deserialize)]
struct SummaryRun {
    workload: String,
    nemesis: String,
    nodes: usize,
    seed: u64,
    verdict: Status,
    seconds: f64,
    why: String,
    reproduction: String,
    /// Missing if the harness could not complete the run.
    result: Option<RunResult>,
}

pub(super) fn local(record: &mut Record<'_>) -> Result<()> {
    let Settings { selection, time_limit, .. } = record.settings;
    let mut options = vec!["--time-limit".to_owned(), time_limit.to_string()];
    for (option, names) in [("--workload", &selection.workload), ("--nemesis", &selection.nemesis)] {
        if !names.is_empty() {
            options.extend([option.to_owned(), names.join(",")]);
        }
    }
    test_all(record, "local", &options)?;
    if selection.is_filtered() {
        return Ok(());
    }
    for run in plan::feature_runs(*time_limit).iter().take_while(|_| !process::is_interrupted()) {
        if prepare(record, Tier::Local, run)? {
            test_all(record, &format!("local-{}", run.key().join("-")), &run.options(""))?;
        }
    }
    Ok(())
}

fn test_all(record: &mut Record<'_>, name: &str, options: &[String]) -> Result<()> {
    let Settings { master_seed, jobs, out, .. } = record.settings;
    let log = format!("{name}.log");
    let file = record.new_path(&format!("{name}.json"))?;
    let mut command = process::command("target/release/gossip-verify");
    command.args(["test-all", "--test-seed", master_seed, "--jobs", &jobs.to_string()]).args(options);
    command.arg("--store").arg(out.join("local")).arg("--result-file").arg(&file);
    let exit = process::run_logged(command, &record.new_path(&log)?)?;
    let rows = process::read_result(&file).map(|Summary { planned, runs }| {
        let missing = missing_runs(Tier::Local, planned, runs.len());
        runs.into_iter().map(local_row).chain(missing).collect()
    });
    record.add_result(Tier::Local, exit, &log, rows)
}

fn local_row(run: SummaryRun) -> Row {
    let status = run.verdict.max(run.result.as_ref().map_or(Status::Unknown, |result| result.verdict));
    Row {
        nemesis: run.nemesis,
        nodes: run.nodes.to_string(),
        seed: run.seed.to_string(),
        seconds: Some(run.seconds.round() as u64),
        checks: run.result.as_ref().map(rows::check_counts).unwrap_or_default(),
        command: run.reproduction,
        ..Row::new(Tier::Local, &run.workload, Verdict::Test(status), run.why)
    }
}

/// Builds the last release if the run needs it. If that fails, the run is recorded with an unknown verdict and this returns
/// false.
fn prepare(record: &mut Record<'_>, tier: Tier, run: &Run) -> Result<bool> {
    if !run.is_upgrade() {
        return Ok(true);
    }
    let log = "build-released.log";
    let exit = process::run_logged(process::command("tools/build-released"), &record.new_path(log)?)?;
    if exit.status() == Status::Pass {
        return Ok(true);
    }
    let note = format!("the last release was not built, {exit}; see {log}");
    record.add(Row { nemesis: run.nemesis.clone(), ..Row::unknown(tier, &run.workload, note) })?;
    Ok(false)
}

/// This machine's share of the Jepsen runs. Runs are assigned round-robin, so no share gets all runs of a slow
/// workload.
fn jepsen_runs(settings: &Settings) -> impl Iterator<Item = Run> {
    let Settings { selection, time_limit, long_limit, .. } = settings;
    let mut runs = plan::matrix(&selection.workload, &selection.nemesis, *time_limit);
    if !selection.is_filtered() {
        runs.extend(long_limit.iter().flat_map(|&seconds| plan::long_runs().map(|run| Run { seconds, ..run })));
        runs.extend(plan::feature_runs(*time_limit));
    }
    runs.into_iter().skip(selection.part.number - 1).step_by(selection.part.count)
}

/// Starts each run separately, so that it can be retried on its own.
pub(super) fn jepsen(record: &mut Record<'_>) -> Result<()> {
    let settings = record.settings;
    let runner = Runner::from_environment()?;
    let out = settings.out.join("jepsen");
    process::create_folder(&out)?;
    for run in jepsen_runs(settings).take_while(|_| !process::is_interrupted()) {
        if !prepare(record, Tier::Jepsen, &run)? {
            continue;
        }
        let started = Instant::now();
        let key = run.key();
        let seed = plan::seed_for(&settings.master_seed, ["jepsen"].into_iter().chain(key.iter().map(String::as_str)));
        let mut options = run.options(jepsen::ROOT);
        options.extend(["--test-seed".into(), seed.to_string()]);
        let outcome = runner.run(&out, &key.join("-"), run.seconds, &options)?;
        let row = Row {
            nemesis: run.nemesis,
            nodes: run.nodes.to_string(),
            seed: seed.to_string(),
            seconds: Some(started.elapsed().as_secs()),
            checks: outcome.result.as_ref().map(rows::check_counts).unwrap_or_default(),
            command: format!("{} test {}", jepsen::PROGRAM, options.join(" ")),
            ..Row::new(Tier::Jepsen, &run.workload, Verdict::Test(outcome.status), outcome.notes.join("; "))
        };
        let [workload, nemesis, nodes, seed, verdict, seconds, ..] = row.cells();
        stdout::line(format_args!(
            "{verdict:8} {workload:22} {nemesis:24} {nodes} nodes  seed {seed:10} {seconds:>4} s  {}",
            row.note
        ));
        record.add(row)?;
    }
    Ok(())
}
