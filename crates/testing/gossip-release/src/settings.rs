//! What to run and for how long: the command line and the environment variables of `tools/nightly`.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use gossip_testkit::rng::fresh_seed;
use gossip_testkit::schedule::Nemesis;
use gossip_testkit::shell::quoted;

use crate::checkout::Checkout;
use crate::suite::Suite;

/// The number of consecutive nights that share the runs of a sign-off.
pub(crate) const ROTATION_NIGHTS: u64 = 7;

/// The variables that determine what a part tests, apart from the master seed.
const PLAN_VARIABLES: [&str; 12] = [
    "NIGHTLY_ARCHIVE",
    "NIGHTLY_TIME_LIMIT",
    "NIGHTLY_LONG_LIMIT",
    "NIGHTLY_ENDURANCE_LIMIT",
    "NIGHTLY_SIM_SECONDS",
    "NIGHTLY_SOAK_SECONDS",
    "NIGHTLY_FUZZ_SECONDS",
    "NIGHTLY_MUTATIONS",
    "JEPSEN_MUTANT_SEED",
    "JEPSEN_MUTANT_TRIES",
    "JEPSEN_MUTANT_SECONDS",
    "FUZZ_OPT_LEVEL",
];

/// An argument, an environment variable or a folder that cannot be used. The exit code is 254.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadInput(pub(crate) String);

/// A group of tests that `tools/nightly` runs as a unit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Part {
    Test,
    Compatibility,
    Advisories,
    Simulation,
    Local,
    Mutants,
    Maelstrom,
    Jepsen,
    JepsenMutants,
    CargoMutants,
    Soak,
    Fuzz,
    Cost,
}

impl Part {
    /// The parts that run real nodes.
    pub(crate) const WITH_CLUSTER: [Part; 2] = [Part::Local, Part::Jepsen];

    /// In the order in which they run. Jepsen's acceptance runs are the first long tests.
    pub(crate) const ALL: [Part; 13] = [
        Part::Advisories,
        Part::Jepsen,
        Part::Local,
        Part::Simulation,
        Part::Test,
        Part::Mutants,
        Part::JepsenMutants,
        Part::Compatibility,
        Part::Maelstrom,
        Part::Cost,
        Part::CargoMutants,
        Part::Soak,
        Part::Fuzz,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Part::Test => "test",
            Part::Compatibility => "compatibility",
            Part::Advisories => "advisories",
            Part::Simulation => "simulation",
            Part::Local => "local",
            Part::Mutants => "mutants",
            Part::Maelstrom => "maelstrom",
            Part::Jepsen => "jepsen",
            Part::JepsenMutants => "jepsen-mutants",
            Part::CargoMutants => "cargo-mutants",
            Part::Soak => "soak",
            Part::Fuzz => "fuzz",
            Part::Cost => "cost",
        }
    }

    pub(crate) fn parse(name: &str) -> Result<Part, String> {
        let part = Part::ALL.into_iter().find(|part| part.name() == name);
        part.ok_or_else(|| format!("no such part; valid: {}", Part::ALL.map(Part::name).join(" ")))
    }
}

/// The `number`-th of `count` slices, counted from 1.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slice {
    pub(crate) number: usize,
    pub(crate) count: usize,
}

impl Slice {
    fn parse(text: &str) -> Result<Slice, String> {
        let numbers = text.split_once('/').and_then(|(k, n)| Some((k.parse().ok()?, n.parse().ok()?)));
        match numbers {
            Some((number, count)) if (1..=count).contains(&number) => Ok(Slice { number, count }),
            _ => Err("must be K/N, with K from 1 to N".into()),
        }
    }
}

/// The options that `tools/nightly` and `tools/signoff` share.
#[derive(Clone, Debug, clap::Args)]
#[command(args_override_self = true)]
pub(crate) struct Selection {
    /// Only these workloads, in the parts local and jepsen
    #[arg(long, value_delimiter = ',', value_parser = parse_workload)]
    pub(crate) workload: Vec<String>,
    /// Only these nemeses, in the parts local and jepsen
    #[arg(long, value_delimiter = ',', value_parser = parse_nemesis)]
    pub(crate) nemesis: Vec<String>,
    /// Run every pair of workload and nemesis, not only those that the master seed selects
    #[arg(long)]
    pub(crate) full_matrix: bool,
    /// Only the K-th of N slices of Jepsen's runs
    #[arg(long = "part", value_name = "K/N", default_value = "1/1", value_parser = Slice::parse)]
    pub(crate) slice: Slice,
    /// Make the result unknown if anything is skipped. Naming a part also does that
    #[arg(long)]
    pub(crate) strict: bool,
    /// Start nothing more after the first failure
    #[arg(long)]
    pub(crate) fail_fast: bool,
    /// The results of an earlier night. The summary then says what is new
    #[arg(long, value_name = "FOLDER")]
    pub(crate) previous: Option<PathBuf>,
    /// The parts to run
    #[arg(value_parser = Part::parse)]
    pub(crate) parts: Vec<Part>,
}

impl Selection {
    /// Whether an option chooses the pairs, instead of a night's rotation.
    pub(crate) fn chooses_pairs(&self) -> bool {
        self.full_matrix || !self.workload.is_empty() || !self.nemesis.is_empty()
    }

    /// Whether the plan has every pair. A pair that is named in full runs even if the master seed does not select it.
    pub(crate) fn has_all_pairs(&self) -> bool {
        self.full_matrix || (!self.workload.is_empty() && !self.nemesis.is_empty())
    }

    /// The arguments that select the same runs of one part.
    fn arguments(&self, part: Part) -> String {
        let mut words = vec![part.name().to_owned()];
        for (option, names) in [("--workload", &self.workload), ("--nemesis", &self.nemesis)] {
            if !names.is_empty() {
                words.push(format!("{option} {}", names.join(",")));
            }
        }
        if self.full_matrix {
            words.push("--full-matrix".into());
        }
        if self.slice.count > 1 {
            words.push(format!("--part {}/{}", self.slice.number, self.slice.count));
        }
        words.join(" ")
    }
}

fn parse_workload(name: &str) -> Result<String, String> {
    one_of("workload", name, &Suite::jepsen().map_err(|error| format!("{error:#}"))?.workloads)
}

fn parse_nemesis(name: &str) -> Result<String, String> {
    let mut nemeses = Suite::jepsen().map_err(|error| format!("{error:#}"))?.nemeses;
    nemeses.push(Nemesis::Upgrade.name().into());
    one_of("nemesis", name, &nemeses)
}

/// Accepts only a name from `valid`.
pub(crate) fn one_of(kind: &str, name: &str, valid: &[String]) -> Result<String, String> {
    let found = valid.iter().find(|valid| *valid == name).cloned();
    found.ok_or_else(|| format!("no {kind} is named {name}; valid: {}", valid.join(" ")))
}

/// Selects the default parts and sizes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Purpose {
    /// Tests the packages with new seeds, and a rotating share of the sign-off's runs.
    Nightly,
    /// Adds the long searches, and the tests of the tests.
    Weekly,
    /// Reaches the required coverage in as little time as possible.
    Signoff,
}

impl Purpose {
    /// The parts that run if none is named. A sign-off requires all of its own, except `Advisories`.
    pub(crate) fn parts(self) -> impl Iterator<Item = Part> {
        Part::ALL.into_iter().filter(move |part| match part {
            Part::Jepsen | Part::Local | Part::Simulation | Part::JepsenMutants | Part::Maelstrom => true,
            Part::Mutants | Part::Compatibility => self != Purpose::Nightly,
            Part::Cost | Part::CargoMutants | Part::Soak | Part::Fuzz => self == Purpose::Weekly,
            Part::Test | Part::Advisories => self == Purpose::Signoff,
        })
    }
}

/// The origin of the programs that the parts `local` and `jepsen` test.
#[derive(Debug, PartialEq)]
pub(crate) enum Programs {
    /// `make build`.
    Built,
    /// `make dist`.
    Dist,
    Archive(PathBuf),
}

impl Programs {
    fn from_environment(purpose: Purpose) -> Result<Programs> {
        Ok(match std::env::var_os("NIGHTLY_ARCHIVE") {
            // An archive is identified by its commit, so it cannot stand for uncommitted changes.
            None if purpose == Purpose::Nightly && !Checkout::read()?.has_changes => Programs::Dist,
            Some(name) if name == "dist" => Programs::Dist,
            Some(path) if !path.is_empty() => Programs::Archive(path.into()),
            _ => Programs::Built,
        })
    }
}

/// Everything that determines one nightly run.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) purpose: Purpose,
    pub(crate) selection: Selection,
    pub(crate) programs: Programs,
    /// The master seed. It is kept as text, because the other seeds are derived from it exactly as it was typed.
    pub(crate) master_seed: String,
    pub(crate) simulation_seconds: u64,
    /// Concurrent sweeps of the simulator.
    pub(crate) simulation_jobs: u64,
    /// Seconds of load in a run of the matrix.
    pub(crate) time_limit: u64,
    /// The same under Jepsen's main nemeses other than `combined`, which each repeat one kind of fault.
    pub(crate) single_fault_limit: u64,
    /// The same under `combined` in Jepsen.
    pub(crate) combined_limit: u64,
    /// Seconds of load in the longest acceptance run. `None` skips those runs and the endurance run.
    pub(crate) long_limit: Option<u64>,
    /// Seconds of load in the weekly endurance run.
    pub(crate) endurance_limit: u64,
    /// Concurrent runs of the parts local and mutants.
    pub(crate) jobs: u64,
    /// The folder for the results.
    pub(crate) out: PathBuf,
}

impl Settings {
    pub(crate) fn read(selection: Selection, out: PathBuf, purpose: Purpose) -> Result<Settings> {
        let master_seed = variable("NIGHTLY_SEED").unwrap_or_else(|| seed_of_day(SystemTime::now()).to_string());
        ensure!(
            master_seed.len() <= 18 && master_seed.bytes().all(|byte| byte.is_ascii_digit()),
            BadInput(format!("NIGHTLY_SEED={master_seed}: must be a whole number"))
        );

        let is_weekly = purpose == Purpose::Weekly;
        let simulation_seconds = match purpose {
            Purpose::Nightly | Purpose::Signoff => 240,
            Purpose::Weekly => 1600,
        };
        let long_limit = number("NIGHTLY_LONG_LIMIT", if is_weekly { 120 } else { 300 })?;
        let no_long_runs = std::env::var_os("NIGHTLY_LONG_LIMIT").is_some_and(|value| value.is_empty());

        Ok(Settings {
            purpose,
            selection,
            programs: Programs::from_environment(purpose)?,
            master_seed,
            simulation_seconds: number("NIGHTLY_SIM_SECONDS", simulation_seconds)?,
            simulation_jobs: number("NIGHTLY_SIM_JOBS", processors())?,
            time_limit: number("NIGHTLY_TIME_LIMIT", 30)?,
            single_fault_limit: number("NIGHTLY_TIME_LIMIT", if is_weekly { 30 } else { 35 })?,
            combined_limit: number("NIGHTLY_TIME_LIMIT", if is_weekly { 30 } else { 110 })?,
            long_limit: (!no_long_runs).then_some(long_limit),
            endurance_limit: number("NIGHTLY_ENDURANCE_LIMIT", 1800)?,
            jobs: number("NIGHTLY_JOBS", default_jobs())?,
            out,
        })
    }

    /// The durations, as they are recorded with the results.
    pub(crate) fn sizes(&self) -> String {
        let Settings { simulation_seconds, time_limit, combined_limit, .. } = self;
        let longest = if combined_limit > time_limit { format!(" to {combined_limit}") } else { String::new() };
        let long_limit = self.long_limit.unwrap_or(0);
        format!(
            "simulation {simulation_seconds} s, each run {time_limit}{longest} s, acceptance runs up to {long_limit} s"
        )
    }

    /// The command that repeats a whole part.
    pub(crate) fn command_of(&self, part: Part) -> String {
        let target = match self.purpose {
            Purpose::Nightly => "nightly",
            Purpose::Weekly => "weekly",
            // A finished sign-off does not run again, so each repeat needs a new version.
            Purpose::Signoff => "signoff VERSION=repeat-$(date +%s)",
        };

        let assignment = |name| Some(format!("{name}={} ", quoted(Path::new(&std::env::var_os(name)?))));
        let variables: String = PLAN_VARIABLES.into_iter().filter_map(assignment).collect();
        let arguments = quoted(Path::new(&self.selection.arguments(part)));
        format!("{variables}NIGHTLY_SEED={} make {target} ARGS={arguments}", self.master_seed)
    }
}

/// A local run mostly waits, so there is one more than there are processors. More than four would compete for the disk.
fn default_jobs() -> u64 {
    (processors() + 1).min(4)
}

pub(crate) fn processors() -> u64 {
    std::thread::available_parallelism().map_or(1, |count| count.get() as u64)
}

/// An environment variable's value, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(|value| value.to_string_lossy().into_owned())
}

/// A master seed from the environment, or a random one.
pub(crate) fn seed(name: &str) -> String {
    variable(name).unwrap_or_else(|| fresh_seed().to_string())
}

/// A random master seed whose remainder is the day's place in the rotation. So the plan depends on the seed alone.
fn seed_of_day(now: SystemTime) -> u64 {
    let day = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() / (24 * 60 * 60);
    fresh_seed().next_multiple_of(ROTATION_NIGHTS) + day % ROTATION_NIGHTS
}

/// A positive number from the environment.
pub(crate) fn number(name: &str, default: u64) -> Result<u64> {
    let Some(text) = variable(name) else { return Ok(default) };
    match text.parse() {
        Ok(number @ 1..=999_999_999) => Ok(number),
        _ => Err(BadInput(format!("{name}={text}: must be a whole number from 1 to 999999999")).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_day_takes_the_next_place_in_the_rotation() {
        let times = ["2026-12-30T23:59:59Z", "2026-12-31T00:00:00Z", "2026-12-31T23:59:59Z", "2027-01-01T02:17:00Z"];
        let seeds = times.map(|time| seed_of_day(humantime::parse_rfc3339(time).unwrap()));
        assert_eq!(seeds.map(|seed| seed % ROTATION_NIGHTS), [6, 0, 0, 1]);
    }
}
