//! What to run and for how long: the command line and the environment variables of `tools/nightly`.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use gossip_harness::rng::fresh_seed;
use gossip_harness::schedule::Nemesis;

use crate::suite::Suite;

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
    Cost,
}

impl Tier {
    /// The tiers that run real nodes.
    pub(crate) const WITH_CLUSTER: [Tier; 2] = [Tier::Local, Tier::Jepsen];

    /// In the order in which they run. Jepsen's acceptance runs come first.
    pub(crate) const ALL: [Tier; 12] = [
        Tier::Jepsen,
        Tier::Local,
        Tier::Simulation,
        Tier::Test,
        Tier::Mutants,
        Tier::JepsenMutants,
        Tier::Compatibility,
        Tier::Maelstrom,
        Tier::Cost,
        Tier::CargoMutants,
        Tier::Soak,
        Tier::Fuzz,
    ];

    /// The tiers that a sign-off requires. The others are used only in the nightly run.
    pub(crate) fn of_signoff() -> impl Iterator<Item = Tier> {
        Tier::ALL.into_iter().filter(|tier| !matches!(tier, Tier::CargoMutants | Tier::Soak | Tier::Fuzz | Tier::Cost))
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
            Tier::Cost => "cost",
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
    #[arg(long, value_delimiter = ',', value_parser = parse_workload)]
    pub(crate) workload: Vec<String>,
    /// Only these nemeses, in the tiers local and jepsen
    #[arg(long, value_delimiter = ',', value_parser = parse_nemesis)]
    pub(crate) nemesis: Vec<String>,
    /// Run every pair of workload and nemesis, not only those that the master seed selects
    #[arg(long)]
    pub(crate) full_matrix: bool,
    /// Only the K-th of N parts of the tier jepsen
    #[arg(long, value_name = "K/N", default_value = "1/1", value_parser = Slice::parse)]
    pub(crate) part: Slice,
    /// Start nothing more after the first failure
    #[arg(long)]
    pub(crate) fail_fast: bool,
    /// The results of an earlier night. The summary then says what is new
    #[arg(long, value_name = "FOLDER")]
    pub(crate) previous: Option<PathBuf>,
    /// The tiers to run
    #[arg(value_parser = Tier::parse)]
    pub(crate) tiers: Vec<Tier>,
}

impl Selection {
    /// Whether the plan has every pair. A pair that is named in full runs even if the master seed does not select it.
    pub(crate) fn has_all_pairs(&self) -> bool {
        self.full_matrix || (!self.workload.is_empty() && !self.nemesis.is_empty())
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

/// A nightly run searches for new failures. A sign-off reaches the required coverage in as little time as possible.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Purpose {
    Nightly,
    Signoff,
}

/// The origin of the programs that the tiers `local` and `jepsen` test.
#[derive(Debug, PartialEq)]
pub(crate) enum Programs {
    /// `make build`.
    Built,
    /// `make dist`.
    Dist,
    Archive(PathBuf),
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
    /// Seconds of load in the nightly's endurance run.
    pub(crate) endurance_limit: u64,
    /// Concurrent runs of the tiers local and mutants.
    pub(crate) jobs: u64,
    /// The folder for the results.
    pub(crate) out: PathBuf,
}

impl Settings {
    pub(crate) fn read(selection: Selection, out: PathBuf, purpose: Purpose) -> Result<Settings> {
        let is_signoff = purpose == Purpose::Signoff;
        let master_seed = seed("NIGHTLY_SEED");
        ensure!(
            master_seed.len() <= 18 && master_seed.bytes().all(|byte| byte.is_ascii_digit()),
            BadInput(format!("NIGHTLY_SEED={master_seed}: must be a whole number"))
        );
        let long_limit = number("NIGHTLY_LONG_LIMIT", if is_signoff { 300 } else { 120 })?;
        let no_long_runs = std::env::var_os("NIGHTLY_LONG_LIMIT").is_some_and(|value| value.is_empty());
        Ok(Settings {
            purpose,
            selection,
            programs: match variable("NIGHTLY_ARCHIVE").as_deref() {
                None => Programs::Built,
                Some("dist") => Programs::Dist,
                Some(path) => Programs::Archive(path.into()),
            },
            master_seed,
            simulation_seconds: number("NIGHTLY_SIM_SECONDS", if is_signoff { 240 } else { 3600 })?,
            simulation_jobs: number("NIGHTLY_SIM_JOBS", processors())?,
            time_limit: number("NIGHTLY_TIME_LIMIT", 30)?,
            single_fault_limit: number("NIGHTLY_TIME_LIMIT", if is_signoff { 35 } else { 30 })?,
            combined_limit: number("NIGHTLY_TIME_LIMIT", if is_signoff { 110 } else { 30 })?,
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

    /// The command that repeats a whole tier.
    pub(crate) fn command_of(&self, tier: Tier) -> String {
        // A finished sign-off does not run again, so each repeat needs a new version.
        let target = if self.purpose == Purpose::Signoff { "signoff VERSION=repeat-$(date +%s)" } else { "nightly" };
        format!("NIGHTLY_SEED={} make {target} ARGS={}", self.master_seed, tier.name())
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

/// A positive number from the environment.
pub(crate) fn number(name: &str, default: u64) -> Result<u64> {
    let Some(text) = variable(name) else { return Ok(default) };
    match text.parse() {
        Ok(number @ 1..=999_999_999) => Ok(number),
        _ => Err(BadInput(format!("{name}={text}: must be a whole number from 1 to 999999999")).into()),
    }
}
