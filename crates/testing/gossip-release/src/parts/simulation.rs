//! Runs the simulator sweeps.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use gossip_check::judge::Validity;
use serde::Deserialize;

use super::record::Record;
use crate::pool::{self, Next};
use crate::process::{self, Exit};
use crate::rows::{Row, Verdict};
use crate::settings::{Part, Settings};
use crate::{plan, programs};

const PROGRAM: &str = "target/release/gossip-sim";
const CLIENT_PROGRAM: &str = "target/client-sim/release/gossip-client-sim";

/// The result file of `gossip-sim sweep`.
#[derive(Debug, Deserialize)]
struct Sweep {
    levels: Vec<Level>,
}

#[derive(Debug, Deserialize)]
struct Level {
    level: String,
    verdict: Validity,
    first_seed: u64,
    seeds: u64,
    applies: u64,
    seconds: f64,
    /// The faults, reasons and events that no seed reached.
    unreached: Vec<String>,
    reasons: Vec<String>,
}

/// One process that has swept a level.
struct Job {
    exit: Exit,
    log: String,
    levels: Result<Vec<Level>>,
}

/// Each fault level has its own processes and step, so a crash or an interruption does not lose the results of the
/// others.
pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    programs::build("gossip-sim")?;
    let steps = plan::LEVELS.map(|level| (format!("simulation-{level}"), level));
    record.steps(steps.into(), run_level)?;
    record.step(plan::CLIENT_SIMULATION, sweep_client)
}

/// The sweep of `make sim-client`, which uses every processor by itself. make would replace its exit code.
fn sweep_client(record: &mut Record<'_>) -> Result<()> {
    const LOG: &str = "sim-client.log";
    let seed = plan::seed_for(&record.settings.master_seed, ["simulation", plan::CLIENT_SIMULATION]).to_string();
    // It runs the code that is shipped, so it gets two thirds of the time.
    let seconds = record.settings.simulation_seconds.saturating_mul(2).to_string();
    let options = ["--seed", &seed, "--seconds", &seconds];

    let started = Instant::now();
    let mut command = process::command("tools/sim-client");
    command.args(options).env("GOSSIP_STORE", record.new_path(plan::CLIENT_SIMULATION)?);
    let exit = process::run_logged(command, &record.new_path(LOG)?)?;

    let note = if exit.status() == Validity::True { String::new() } else { format!("{exit}; see {LOG}") };
    let log = record.settings.out.join(LOG);
    let row = Row {
        checks: count_seeds(&log, &seed).map_or("-".into(), |seeds| format!("{seeds} seeds")),
        command: format!("make sim-client ARGS='{}'", options.join(" ")),
        folder: Some(record.settings.out.join(plan::CLIENT_SIMULATION)),
        seed,
        seconds: Some(started.elapsed().as_secs()),
        ..Row::new(Part::Simulation, plan::CLIENT_SIMULATION, Verdict::Test(exit.status()), note)
    };
    record.add(with_failed_seed(row, &log))?;
    keep_after_failure(CLIENT_PROGRAM, exit, &record.settings.out)
}

/// Whatever its verdict, the client's sweep concludes with a line that contains `N seeds from FIRST`.
fn count_seeds(log: &Path, first_seed: &str) -> Option<u64> {
    let log = fs::read_to_string(log).ok()?;
    let (before, _) = log.rsplit_once(&format!(" seeds from {first_seed}"))?;
    before.split_whitespace().next_back()?.parse().ok()
}

/// If the log has a seed that did not pass, gives the row its finding, and the command that replays only that seed.
fn with_failed_seed(row: Row, log: &Path) -> Row {
    let log = fs::read_to_string(log).unwrap_or_default();
    let failure = ["VIOLATION ", "UNKNOWN "].into_iter().find_map(|prefix| {
        let mut lines = log.lines();
        let finding = lines.find_map(|line| line.strip_prefix(prefix))?;
        let command = lines.find(|line| line.contains(" replay --seed "))?;
        Some((finding, command.trim()))
    });

    match failure {
        Some((finding, command)) if row.is_problem() => Row { note: finding.into(), command: command.into(), ..row },
        _ => row,
    }
}

/// Copies the program of a failed sweep into the results, so that a replay needs no build.
fn keep_after_failure(program: &str, exit: Exit, out: &Path) -> Result<()> {
    if matches!(exit, Exit(Some(1 | 2))) {
        let copy = out.join(Path::new(program).file_name().expect("the path names a file"));
        fs::copy(program, &copy).with_context(|| format!("writing {}", copy.display()))?;
    }
    Ok(())
}

fn sweep_seconds(settings: &Settings) -> u64 {
    (settings.simulation_seconds / plan::LEVELS.len() as u64).max(1)
}

fn run_level(record: &mut Record<'_>, level: &str) -> Result<()> {
    let settings = record.settings;
    let mut workers = vec![(); settings.simulation_jobs.try_into()?];
    let numbers = (1..=settings.simulation_jobs).collect();
    let mut jobs = Vec::new();
    let finish = |job: Result<Job>| {
        jobs.push(job?);
        Ok(Next::Continue)
    };
    let all_started = pool::run(&mut workers, numbers, |(), number| sweep(settings, level, number), finish);

    merge_coverage(&mut jobs);
    for Job { exit, log, levels } in jobs {
        let to_row = |level| with_failed_seed(row(level), &settings.out.join(&log));
        let rows = levels.map(|levels| levels.into_iter().map(to_row).collect());
        record.add_result(Part::Simulation, exit, &log, rows)?;
        keep_after_failure(PROGRAM, exit, &settings.out)?;
    }
    all_started
}

fn sweep(settings: &Settings, level: &str, number: u64) -> Result<Job> {
    let name = if number == 1 { level.to_owned() } else { format!("{level}-{number}") };
    let seed = plan::seed_for(&settings.master_seed, ["simulation", &name]);
    let seconds = sweep_seconds(settings);
    let log = format!("simulation-{name}.log");
    let file = process::new_path(&settings.out, &format!("simulation-{name}.json"))?;

    let mut command = process::command(PROGRAM);
    command.args(["sweep", "--levels", level, "--seed", &seed.to_string(), "--seconds", &seconds.to_string()]);
    // Missing coverage means that the sweep was too short. That is an unknown verdict, not a violation.
    command.arg("--any-coverage").env("SIM_RESULT_FILE", &file);
    let exit = process::run_quietly(command, &settings.out.join(&log))?;
    Ok(Job { exit, log, levels: process::read_result(&file).map(|Sweep { levels }| levels) })
}

/// Leaves as unreached only what no job reached.
fn merge_coverage(jobs: &mut [Job]) {
    let levels: Vec<&mut Level> = jobs.iter_mut().flat_map(|job| &mut job.levels).flatten().collect();
    let lists: Vec<Vec<String>> = levels.iter().map(|level| level.unreached.clone()).collect();
    for level in levels {
        level.unreached.retain(|name| lists.iter().all(|list| list.contains(name)));
    }
}

fn row(Level { level, verdict, first_seed, seeds, applies, seconds, unreached, reasons }: Level) -> Row {
    let gap = match seeds {
        0 => Some("no seed was run".to_owned()),
        _ => (!unreached.is_empty()).then(|| format!("never reached: {}", unreached.join(", "))),
    };
    let status = if gap.is_some() { verdict.max(Validity::Unknown) } else { verdict };
    let note = reasons.into_iter().chain(gap).next().unwrap_or_default();
    Row {
        nemesis: "drawn".into(),
        nodes: "drawn".into(),
        seed: first_seed.to_string(),
        seconds: Some(seconds.round() as u64),
        checks: format!("{seeds} seeds, {applies} applies"),
        command: format!(
            "{PROGRAM} sweep --levels {level} --seed {first_seed} --seeds {} --any-coverage",
            seeds.max(1)
        ),
        ..Row::new(Part::Simulation, &format!("level {level}"), Verdict::Test(status), note)
    }
}
