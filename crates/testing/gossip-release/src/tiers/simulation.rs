//! Runs the simulator sweeps.

use anyhow::Result;
use gossip_harness::result::Status;
use serde::Deserialize;

use super::record::Record;
use crate::plan;
use crate::process;
use crate::rows::{Row, Verdict};
use crate::settings::Tier;

/// The result file of `gossip-sim sweep`.
#[derive(Debug, Deserialize)]
struct Sweep {
    levels: Vec<Level>,
}

#[derive(Debug, Deserialize)]
struct Level {
    level: String,
    verdict: Status,
    first_seed: u64,
    seeds: u64,
    applies: u64,
    seconds: f64,
    /// The faults, reasons and events that no seed reached.
    unreached: Vec<String>,
    reasons: Vec<String>,
}

/// Each fault level has its own process and step, so a crash or an interruption does not lose the results of the others.
pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    let settings = record.settings;
    let seconds = (settings.simulation_seconds / plan::LEVELS.len() as u64).max(1);
    let steps = plan::LEVELS.map(|level| (format!("simulation-{level}"), level));
    record.steps(steps.into(), |record, level| {
        let seed = plan::seed_for(&settings.master_seed, ["simulation", level]);
        let log = format!("simulation-{level}.log");
        let file = record.new_path(&format!("simulation-{level}.json"))?;
        let mut command = process::command("target/release/gossip-sim");
        command.args(["sweep", "--levels", level, "--seed", &seed.to_string(), "--seconds", &seconds.to_string()]);
        // Missing coverage means that the sweep was too short. That is an unknown verdict, not a violation.
        command.arg("--any-coverage").env("SIM_RESULT_FILE", &file);
        let exit = process::run_logged(command, &record.new_path(&log)?)?;
        let rows = process::read_result(&file).map(|Sweep { levels }| levels.into_iter().map(row).collect());
        record.add_result(Tier::Simulation, exit, &log, rows)
    })
}

fn row(Level { level, verdict, first_seed, seeds, applies, seconds, unreached, reasons }: Level) -> Row {
    let gap = match seeds {
        0 => Some("no seed was run".to_owned()),
        _ => (!unreached.is_empty()).then(|| format!("never reached: {}", unreached.join(", "))),
    };
    let status = if gap.is_some() { verdict.max(Status::Unknown) } else { verdict };
    let note = reasons.into_iter().chain(gap).next().unwrap_or_default();
    Row {
        nemesis: "drawn".into(),
        nodes: "drawn".into(),
        seed: first_seed.to_string(),
        seconds: Some(seconds.round() as u64),
        checks: format!("{seeds} seeds, {applies} applies"),
        command: format!("gossip-sim sweep --levels {level} --seed {first_seed} --seeds {}", seeds.max(1)),
        ..Row::new(Tier::Simulation, &format!("level {level}"), Verdict::Test(status), note)
    }
}
