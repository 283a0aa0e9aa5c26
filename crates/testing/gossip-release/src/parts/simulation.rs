//! Runs the simulator sweeps.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use gossip_check::judge::Validity;
use gossip_testkit::sweep::{RESULT_VARIABLE, Results, SweepResult};

use super::record::Record;
use crate::process::{self, Exit};
use crate::rows::{Row, Verdict};
use crate::settings::Part;
use crate::{plan, programs};

const PROGRAM: &str = "target/release/gossip-sim";
const CLIENT_PROGRAM: &str = "target/client-sim/release/gossip-client-sim";

/// One run of a simulator.
struct Sweep<'a> {
    /// It selects the first seed.
    name: &'a str,
    /// The name of the log and of the result file, without their extensions.
    file_stem: &'a str,
    /// The name of the row.
    what: &'a str,
    program: &'a str,
    seconds: u64,
    /// The command that repeats the sweep with these options.
    repeat: &'a dyn Fn(&str) -> String,
}

/// Each fault level has its own process and step, so a crash or an interruption does not lose the results of the
/// others.
pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    programs::build("gossip-sim")?;
    let steps = plan::LEVELS.map(|level| (format!("simulation-{level}"), level));
    record.steps(steps.into(), sweep_level)?;
    record.step(plan::CLIENT_SIMULATION, sweep_client)
}

fn sweep_level(record: &mut Record<'_>, level: &str) -> Result<()> {
    let mut command = process::command(PROGRAM);
    // Missing coverage means that the sweep was too short. That is an unknown verdict, not a violation.
    command.args(["sweep", "--levels", level, "--any-coverage"]);
    let sweep = Sweep {
        name: level,
        file_stem: &format!("simulation-{level}"),
        what: &format!("level {level}"),
        program: PROGRAM,
        seconds: (record.settings.simulation_seconds / plan::LEVELS.len() as u64).max(1),
        repeat: &|options| format!("{PROGRAM} sweep --levels {level} {options} --any-coverage"),
    };
    sweep.run(record, command)
}

/// The sweep of `make sim-client`. make would replace its exit code.
fn sweep_client(record: &mut Record<'_>) -> Result<()> {
    let mut command = process::command("tools/sim-client");
    command.env("GOSSIP_STORE", record.new_path(plan::CLIENT_SIMULATION)?);
    let sweep = Sweep {
        name: plan::CLIENT_SIMULATION,
        file_stem: plan::CLIENT_SIMULATION,
        what: plan::CLIENT_SIMULATION,
        program: CLIENT_PROGRAM,
        // It runs the code that is shipped, so it gets two thirds of the time.
        seconds: record.settings.simulation_seconds.saturating_mul(2),
        repeat: &|options| format!("make sim-client ARGS='{options}'"),
    };
    sweep.run(record, command)
}

impl Sweep<'_> {
    fn run(&self, record: &mut Record<'_>, mut command: Command) -> Result<()> {
        let settings = record.settings;
        let seed = plan::seed_for(&settings.master_seed, ["simulation", self.name]);
        let log = format!("{}.log", self.file_stem);
        let file = record.new_path(&format!("{}.json", self.file_stem))?;

        command.args(["--seed", &seed.to_string(), "--seconds", &self.seconds.to_string()]);
        command.args(["--jobs", &settings.simulation_jobs.to_string()]).env(RESULT_VARIABLE, &file);
        let exit = process::run_logged(command, &record.new_path(&log)?)?;

        // Only the simulation of the client stores reports.
        let folder = Some(settings.out.join(self.file_stem)).filter(|folder| folder.is_dir());
        let to_row = |result| Row { folder: folder.clone(), ..self.row(result) };
        let rows = process::read_result(&file).map(|Results { levels }| levels.into_iter().map(to_row).collect());
        record.add_result(Part::Simulation, exit, &log, rows)?;
        keep_after_failure(self.program, exit, &settings.out)
    }

    fn row(&self, result: SweepResult) -> Row {
        let SweepResult { verdict, first_seed, seeds, applies, seconds, unreached, reasons, replay, .. } = result;
        let gap = match seeds {
            0 => Some("no seed was run".to_owned()),
            _ => (!unreached.is_empty()).then(|| format!("never reached: {}", unreached.join(", "))),
        };
        let status = if gap.is_some() { verdict.max(Validity::Unknown) } else { verdict };
        let note = reasons.into_iter().chain(gap).next().unwrap_or_default();
        let applies = applies.map(|applies| format!(", {applies} applies")).unwrap_or_default();
        Row {
            nemesis: "drawn".into(),
            nodes: "drawn".into(),
            seed: first_seed.to_string(),
            seconds: Some(seconds.round() as u64),
            checks: format!("{seeds} seeds{applies}"),
            command: replay.unwrap_or_else(|| (self.repeat)(&format!("--seed {first_seed} --seeds {}", seeds.max(1)))),
            ..Row::new(Part::Simulation, self.what, Verdict::Test(status), note)
        }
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
