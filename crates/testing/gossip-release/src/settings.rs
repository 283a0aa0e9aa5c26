//! What to run and for how long: the command line and the environment variables of `tools/nightly`.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use gossip_harness::rng::fresh_seed;

use crate::plan;

/// An argument, an environment variable or a folder that cannot be used. The exit code is 254.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadInput(pub(crate) String);

/// A group of tests that `tools/nightly` runs as a unit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Tier {
    Test,
    Compatibility,
    Simulation,
    Local,
    Mutants,
    Maelstrom,
    Jepsen,
    JepsenMutants,
    CargoMutants,
    Soak,
    Fuzz,
}

impl Tier {
    /// The tiers that run real nodes.
    pub(crate) const WITH_CLUSTER: [Tier; 2] = [Tier::Local, Tier::Jepsen];

    pub(crate) const ALL: [Tier; 11] = [
        Tier::Test,
        Tier::Compatibility,
        Tier::Simulation,
        Tier::Local,
        Tier::Mutants,
        Tier::Maelstrom,
        Tier::Jepsen,
        Tier::JepsenMutants,
        Tier::CargoMutants,
        Tier::Soak,
        Tier::Fuzz,
    ];

    /// The tiers that a sign-off requires. The others are used only in the nightly run.
    pub(crate) fn of_signoff() -> impl Iterator<Item = Tier> {
        Tier::ALL.into_iter().filter(|tier| !matches!(tier, Tier::CargoMutants | Tier::Soak | Tier::Fuzz))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Tier::Test => "test",
            Tier::Compatibility => "compatibility",
            Tier::Simulation => "simulation",
            Tier::Local => "local",
            Tier::Mutants => "mutants",
            Tier::Maelstrom => "maelstrom",
            Tier::Jepsen => "jepsen",
            Tier::JepsenMutants => "jepsen-mutants",
            Tier::CargoMutants => "cargo-mutants",
            Tier::Soak => "soak",
            Tier::Fuzz => "fuzz",
        }
    }

    pub(crate) fn parse(name: &str) -> Result<Tier, String> {
        let tier = Tier::ALL.into_iter().find(|tier| tier.name() == name);
        tier.ok_or_else(|| format!("no such tier; valid: {}", Tier::ALL.map(Tier::name).join(" ")))
    }
}

/// The `number`-th of `count` parts, counted from 1.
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

/// The command line of `tools/nightly`.
#[derive(Clone, Debug, clap::Args)]
#[command(args_override_self = true)]
pub(crate) struct Selection {
    /// Only these workloads, in the tiers local and jepsen
    #[arg(long, value_delimiter = ',', value_parser = |name: &str| one_of("workload", name, &plan::workloads()))]
    pub(crate) workload: Vec<String>,
    /// Only these nemeses, in the tiers local and jepsen
    #[arg(long, value_delimiter = ',', value_parser = |name: &str| one_of("nemesis", name, &plan::nemeses()))]
    pub(crate) nemesis: Vec<String>,
    /// Also run the pairs of workload and nemesis in Jepsen that otherwise only the local tier covers
    #[arg(long)]
    pub(crate) full_matrix: bool,
    /// Only the K-th of N parts of the tier jepsen
    #[arg(long, value_name = "K/N", default_value = "1/1", value_parser = Slice::parse)]
    pub(crate) part: Slice,
    /// The tiers to run
    #[arg(value_parser = Tier::parse)]
    pub(crate) tiers: Vec<Tier>,
}

impl Selection {
    /// Whether only some workloads or nemeses are selected.
    pub(crate) fn is_filtered(&self) -> bool {
        !self.workload.is_empty() || !self.nemesis.is_empty()
    }
}

/// Accepts only a name from `valid`.
pub(crate) fn one_of(kind: &str, name: &str, valid: &[String]) -> Result<String, String> {
    let found = valid.iter().find(|valid| *valid == name).cloned();
    found.ok_or_else(|| format!("no {kind} is named {name}; valid: {}", valid.join(" ")))
}

/// Everything that determines one nightly run.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) selection: Selection,
    /// The master seed. It is kept as text, because the other seeds are derived from it exactly as it was typed.
    pub(crate) master_seed: String,
    pub(crate) simulation_seconds: u64,
    /// Seconds of load in a run of the matrix.
    pub(crate) time_limit: u64,
    /// Seconds of load in Jepsen's long runs. `None` skips those runs.
    pub(crate) long_limit: Option<u64>,
    /// Concurrent runs of the tiers local and mutants.
    pub(crate) jobs: u64,
    /// The folder for the results.
    pub(crate) out: PathBuf,
}

impl Settings {
    pub(crate) fn read(selection: Selection, out: PathBuf, default_long_limit: u64) -> Result<Settings> {
        let master_seed = seed("NIGHTLY_SEED");
        ensure!(
            master_seed.len() <= 18 && master_seed.bytes().all(|byte| byte.is_ascii_digit()),
            BadInput(format!("NIGHTLY_SEED={master_seed}: must be a whole number"))
        );
        let long_limit = number("NIGHTLY_LONG_LIMIT", default_long_limit)?;
        let no_long_runs = std::env::var_os("NIGHTLY_LONG_LIMIT").is_some_and(|value| value.is_empty());
        Ok(Settings {
            selection,
            master_seed,
            simulation_seconds: number("NIGHTLY_SIM_SECONDS", 3600)?,
            time_limit: number("NIGHTLY_TIME_LIMIT", 30)?,
            long_limit: (!no_long_runs).then_some(long_limit),
            jobs: number("NIGHTLY_JOBS", default_jobs())?,
            out,
        })
    }

    /// The durations, as they are recorded with the results.
    pub(crate) fn sizes(&self) -> String {
        let Settings { simulation_seconds, time_limit, .. } = self;
        let long_limit = self.long_limit.unwrap_or(0);
        format!("simulation {simulation_seconds} s, each run {time_limit} s, each long Jepsen run {long_limit} s")
    }
}

/// A local run mostly waits, so there is one more than there are processors. More than four would compete for the disk.
fn default_jobs() -> u64 {
    std::thread::available_parallelism().map_or(1, |count| (count.get() as u64 + 1).min(4))
}

/// An environment variable's value, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(|value| value.to_string_lossy().into_owned())
}

/// A master seed from the environment, or a random one.
pub(crate) fn seed(name: &str) -> String {
    variable(name).unwrap_or_else(|| fresh_seed().to_string())
}

/// A positive number from the environment.
pub(crate) fn number(name: &str, default: u64) -> Result<u64> {
    let Some(text) = variable(name) else { return Ok(default) };
    match text.parse() {
        Ok(number @ 1..=999_999_999) => Ok(number),
        _ => Err(BadInput(format!("{name}={text}: must be a whole number from 1 to 999999999")).into()),
    }
}
