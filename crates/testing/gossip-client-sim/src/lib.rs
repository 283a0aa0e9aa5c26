//! Runs the real server and the real client under `turmoil`, so that a seed repeats exactly.
//!
//! A seed selects a `scenario`. The `operator` starts the `load` and the `nemesis` in the simulated `world`. Then
//! `checks` compares the clients' `record` with the log. In some seeds, `lifecycle` also changes the cluster itself.

#![cfg(feature = "simulation")]

mod checks;
mod inputs;
mod lifecycle;
mod load;
mod nemesis;
mod operator;
mod record;
mod report;
mod run;
mod scenario;
mod sweep;
mod world;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use gossip_check::judge::Validity;
use gossip_check::report::stdout;
use gossip_testkit::exit::BAD_ARGUMENTS;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tracing::level_filters::LevelFilter;

use crate::inputs::{InputArgs, Inputs};
use crate::report::Summary;
use crate::scenario::Scenario;
use crate::sweep::{SweepArgs, sweep};

/// A task that never yields stops virtual time. So a seed may use this many CPU seconds for each second of its load.
const CPU_FACTOR: u64 = if cfg!(debug_assertions) { 100 } else { 10 };

/// Deterministic simulation of the real server and client under faults.
///
/// Exit codes: 0 PASS, 1 FAIL, 2 UNKNOWN (an unexplained finding, or a kind of event never occurred), 254 bad
/// arguments.
#[derive(Debug, Parser)]
#[command(version = report::commit())]
struct Cli {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    inputs: InputArgs,
    /// The folder for the reports of seeds that do not pass
    #[arg(long, global = true, env = "GOSSIP_STORE", default_value = "store", value_name = "DIR")]
    store: PathBuf,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run seeds until one fails, and print their coverage
    Sweep(SweepArgs),
    /// Run one seed and print every event
    Replay(ReplayArgs),
}

#[derive(Args, Debug)]
struct ReplayArgs {
    /// The random seed
    #[arg(long)]
    seed: u64,
    /// Include Raft messages, syncs and the contract load's calls. That does not change the run
    #[arg(long)]
    debug: bool,
    /// Print only the result, as JSON
    #[arg(long, hide = true)]
    summary: bool,
}

/// Runs the command line of this process, which was built from `commit`.
pub fn main(commit: &'static str) -> ExitCode {
    report::COMMIT.get_or_init(|| commit);
    let matches = gossip_flags::forget_empty(Cli::command()).try_get_matches();
    let Cli { command, inputs, store } = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { BAD_ARGUMENTS } else { 0 });
        }
    };
    let inputs = match inputs.read() {
        Ok(inputs) => inputs,
        Err(error) => {
            eprintln!("error: {error:#}");
            return ExitCode::from(BAD_ARGUMENTS);
        }
    };

    let is_for_people = !matches!(command, Command::Replay(ReplayArgs { summary: true, .. }));
    if is_for_people {
        inputs.notes.iter().for_each(stdout::line);
    }
    let verdict = match command {
        Command::Sweep(args) => sweep(&args, &inputs, &store),
        Command::Replay(args) => replay(&args, &inputs, &store).unwrap_or_else(|error| {
            eprintln!("error: {error:#}");
            Validity::Unknown
        }),
    };
    if is_for_people {
        stdout::line(verdict.word());
    }
    ExitCode::from(verdict.exit_code())
}

fn replay(args: &ReplayArgs, inputs: &Inputs, store: &Path) -> Result<Validity> {
    let scenario = Scenario::new(args.seed, inputs);
    let (_, hard_limit) = getrlimit(Resource::RLIMIT_CPU)?;
    setrlimit(Resource::RLIMIT_CPU, hard_limit.min(CPU_FACTOR * scenario.end / 1_000), hard_limit)?;
    let log_level = if args.debug { LevelFilter::DEBUG } else { LevelFilter::INFO };
    let outcome = run::run(scenario, log_level, run::operator)?;
    let summary = Summary::of(&outcome);
    let command = inputs.command(args.seed);
    let has_passed = summary.verdict() == Validity::True;
    if args.summary {
        stdout::line(serde_json::to_string(&summary)?);
    } else {
        stdout::text(report::trace(&outcome));
        stdout::text(if has_passed { String::new() } else { summary.describe(&command) });
    }
    if !has_passed {
        match report::write(&outcome, &command, store) {
            Ok(folder) => eprintln!("  report: {}", folder.join("report.html").display()),
            Err(error) => eprintln!("  cannot write the report: {error:#}"),
        }
    }
    Ok(summary.verdict())
}
