//! The command line.

use std::path::PathBuf;

use anyhow::Context;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand, value_parser};
use gossip_core::mutants::Planted;
use gossip_testkit::sweep::Sweep;

use crate::faults::options::{Builds, Length, Level};
use crate::faults::{Fault, FaultSet};
use crate::run::{Cut, Plan};
use crate::world::Step;

/// Deterministic simulation of a gossip-rs cluster: nodes, network, disks, clocks and workers in virtual time.
///
/// Exit codes: 0 PASS, 1 FAIL, 2 UNKNOWN, 254 bad arguments.
#[derive(Debug, Parser)]
#[command(name = "gossip-sim", version = gossip_flags::version::text())]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Action,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Run one seed and print the result
    Run(RunArgs),
    /// Run one seed and print every event
    Replay(RunArgs),
    /// Run many seeds at one or more levels and print their coverage
    Sweep(SweepArgs),
    /// Reduce a failing seed to the faults and operations that cause the failure
    Shrink(RunArgs),
    /// Run a seed several times and check that the runs are identical
    Meta(MetaArgs),
    /// Run many seeds on the state machine alone, with boundary inputs, and compare it with the checker's model
    Machine(MachineArgs),
}

#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// The random seed
    #[arg(long, env = "SIM_SEED", default_value_t = 1)]
    pub(crate) seed: u64,
    /// The fault level: 1 (none), 2 (common faults), 3 (all faults) or swarm (a random subset)
    #[arg(long, env = "SIM_LEVEL", default_value = "2")]
    pub(crate) level: Level,
    /// Let the seed choose the kinds of faults, instead of a level
    #[arg(long)]
    pub(crate) swarm: bool,
    /// The run length: short, normal, or the duration of the fault phase in seconds
    #[arg(long, default_value = "normal", value_parser = parse_length)]
    pub(crate) length: Length,
    /// The number of nodes [default: chosen by the seed]
    #[arg(long, value_parser = value_parser!(u64).range(3..=7))]
    pub(crate) nodes: Option<u64>,
    /// The builds that the nodes run: new, old or upgraded [default: chosen by the seed]
    #[arg(long)]
    pub(crate) builds: Option<Builds>,
    /// Let the first workers run a distributed scan, on a file server that loses unsynced data
    #[arg(long)]
    pub(crate) scan: bool,
    /// After the fault phase, heal only a majority, which must stay available and finish the work
    #[arg(long)]
    pub(crate) liveness: bool,
    /// Kinds of faults to omit
    #[arg(long, value_delimiter = ',', value_parser = parse_fault)]
    pub(crate) omit: Vec<Fault>,
    /// Scheduled faults to omit, by number
    #[arg(long, value_delimiter = ',')]
    pub(crate) omit_strikes: Vec<usize>,
    /// Worker operations to omit, as WORKER.STEP, for example 2.17
    #[arg(long, value_delimiter = ',', value_parser = parse_step)]
    pub(crate) omit_operations: Vec<Step>,
    /// The maximum number of steps per worker
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    pub(crate) steps: Option<u32>,
    /// The maximum number of workers
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    pub(crate) workers: Option<u16>,
    /// Check only the workers' history, not the nodes' internal state
    #[arg(long)]
    pub(crate) blind: bool,
    /// Write the history to this file, as EDN
    #[arg(long)]
    pub(crate) history: Option<PathBuf>,
    /// Enable this planted bug (needs a build with the feature `mutants`)
    #[arg(long)]
    pub(crate) mutant: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct SweepArgs {
    /// The fault levels to run, in order. They share --seconds, and each gets --seeds
    #[arg(long, visible_alias = "level", env = "SIM_LEVEL", value_delimiter = ',', default_value = "1,2,3")]
    pub(crate) levels: Vec<Level>,
    /// Let each seed choose the kinds of faults, instead of levels
    #[arg(long)]
    pub(crate) swarm: bool,
    #[command(flatten)]
    pub(crate) sweep: Sweep,
    /// The run length: mixed, short, normal, or the duration of the fault phase in seconds
    #[arg(long, default_value = "mixed", value_parser = parse_lengths)]
    pub(crate) length: Lengths,
    /// The number of nodes [default: chosen by the seed]
    #[arg(long, value_parser = value_parser!(u64).range(3..=7))]
    pub(crate) nodes: Option<u64>,
    /// Enable this planted bug (needs a build with the feature `mutants`)
    #[arg(long)]
    pub(crate) mutant: Option<String>,
    /// Run a distributed scan in every seed, instead of in one of four
    #[arg(long)]
    pub(crate) scan: bool,
    /// Run every seed in liveness mode, instead of one of eleven. Implies --any-coverage
    #[arg(long)]
    pub(crate) liveness: bool,
    /// Skip the history checker
    #[arg(long)]
    pub(crate) unjudged: bool,
    /// Do not fail if a fault or an error reason never occurred
    #[arg(long)]
    pub(crate) any_coverage: bool,
}

#[derive(Debug, Args)]
pub(crate) struct MetaArgs {
    #[command(flatten)]
    pub(crate) run: RunArgs,
    /// How many times to run the seed
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(2..))]
    pub(crate) times: u32,
}

#[derive(Debug, Args)]
#[command(mut_arg("time", |time| time.default_value("10")))]
pub(crate) struct MachineArgs {
    #[command(flatten)]
    pub(crate) sweep: Sweep,
    /// The number of operations in each seed
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(1..=1_000_000))]
    pub(crate) operations: u64,
    /// Compare the whole state after each operation in every seed, instead of in one of 32
    #[arg(long)]
    pub(crate) thorough: bool,
    /// Run only the first seed, and print every operation
    #[arg(long)]
    pub(crate) replay: bool,
    /// Enable this planted bug (needs a build with the feature `mutants`)
    #[arg(long)]
    pub(crate) mutant: Option<String>,
}

/// The run lengths in a sweep.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lengths {
    Mixed,
    All(Length),
}

/// The longest fault phase: one day, which a nanosecond clock can hold even at double rate.
const MAX_SECONDS: u64 = 24 * 3600;

fn parse_length(text: &str) -> Result<Length, String> {
    match text {
        "short" => Ok(Length::Short),
        "normal" => Ok(Length::Normal),
        other => match other.parse() {
            Ok(seconds @ 1..=MAX_SECONDS) => Ok(Length::Long(seconds)),
            _ => Err(format!("{other:?} must be short, normal, or 1 to {MAX_SECONDS} seconds")),
        },
    }
}

fn parse_lengths(text: &str) -> Result<Lengths, String> {
    if text == "mixed" { Ok(Lengths::Mixed) } else { parse_length(text).map(Lengths::All) }
}

fn parse_fault(text: &str) -> Result<Fault, String> {
    Fault::ALL.iter().copied().find(|fault| fault.name() == text).ok_or_else(|| format!("no fault is named {text:?}"))
}

fn parse_step(text: &str) -> Result<Step, String> {
    let parts = text.split_once('.').and_then(|(worker, step)| Some((worker.parse().ok()?, step.parse().ok()?)));
    parts.ok_or_else(|| format!("{text:?} is not a worker and step, such as 2.17"))
}

#[cfg(feature = "mutants")]
fn plant(name: &str) -> anyhow::Result<Planted> {
    Planted::named(name).with_context(|| format!("no planted bug is named {name:?}"))
}

#[cfg(not(feature = "mutants"))]
fn plant(name: &str) -> anyhow::Result<Planted> {
    Err(anyhow::anyhow!("cannot plant {name:?}: this build has no planted bugs"))
        .context("build with --features mutants")
}

fn planted(name: Option<&str>) -> anyhow::Result<Planted> {
    name.map_or(Ok(Planted::NONE), plant)
}

impl SweepArgs {
    pub(crate) fn planted(&self) -> anyhow::Result<Planted> {
        planted(self.mutant.as_deref())
    }
}

impl MachineArgs {
    pub(crate) fn planted(&self) -> anyhow::Result<Planted> {
        planted(self.mutant.as_deref())
    }
}

impl RunArgs {
    pub(crate) fn plan(&self, readable: bool) -> anyhow::Result<Plan> {
        let level = if self.swarm { Level::Swarm } else { self.level };
        let mut plan = Plan::new(self.seed, level, self.length);
        plan.nodes = self.nodes.map(|nodes| nodes as usize);
        plan.builds = self.builds;
        plan.scan = self.scan;
        plan.liveness = self.liveness;
        plan.cut = Cut {
            kinds: FaultSet::of(&self.omit),
            faults: self.omit_strikes.clone(),
            steps: self.steps,
            workers: self.workers.map(usize::from),
            operations: self.omit_operations.clone(),
        };
        plan.planted = planted(self.mutant.as_deref())?;
        plan.readable = readable;
        plan.blind = self.blind;
        match plan.stray_cut() {
            Some(omission) => Err(anyhow::anyhow!("cannot omit {omission}")),
            None => Ok(plan),
        }
    }
}

impl Cli {
    /// Parses the command line. `--swarm` overrides a level from the environment, and conflicts with a level flag.
    pub(crate) fn read() -> Result<Cli, clap::Error> {
        let matches = gossip_flags::forget_empty(Cli::command()).try_get_matches()?;
        if let Some((_, matches)) = matches.subcommand()
            && is_on_command_line(matches, "swarm")
            && ["level", "levels"].into_iter().any(|id| is_on_command_line(matches, id))
        {
            let message = "--swarm replaces the level: give only one of them\n";
            return Err(Cli::command().error(clap::error::ErrorKind::ArgumentConflict, message));
        }
        Cli::from_arg_matches(&matches)
    }
}

fn is_on_command_line(matches: &ArgMatches, id: &str) -> bool {
    let known = matches.ids().any(|known| known.as_str() == id);
    known && matches.value_source(id) == Some(ValueSource::CommandLine)
}
