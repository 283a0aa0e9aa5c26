//! The validated options of one run.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use gossip_testkit::mutants;
use gossip_testkit::schedule::{Action, Nemesis, Planner, Schedule, Shape};
use gossip_testkit::shell::quoted;
use gossip_testkit::tuning::Tuning;
use gossip_testkit::workload::Kind;

use crate::cluster::Settings;
use crate::faults::power_loss;
use crate::load::{gossipctl, scan};

/// A stored schedule that a run repeats.
#[derive(Clone, Debug, PartialEq)]
pub struct Replay {
    /// The file that it was read from.
    pub path: PathBuf,
    /// The schedule.
    pub schedule: Schedule,
}

/// The options of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Spec {
    /// The workload.
    pub workload: Kind,
    /// The nemesis.
    pub nemesis: Nemesis,
    /// The number of nodes.
    pub nodes: usize,
    /// Seconds of load.
    pub time_limit: u64,
    /// The number of workers.
    pub concurrency: usize,
    /// Operations per second over all workers.
    pub rate: f64,
    /// The lease duration, if it is not the workload's.
    pub given_lease_ms: Option<u64>,
    /// The seed of all random choices.
    pub seed: u64,
    /// Only these faults of the schedule, by number.
    pub faults: Option<Vec<usize>>,
    /// How the faults are arranged.
    pub planner: Planner,
    /// A stored schedule that replaces the planned faults.
    pub replay: Option<Replay>,
    /// The planted bug.
    pub mutant: Option<String>,
    /// The node's binary, if specified.
    pub worker: Option<PathBuf>,
    /// The older build with which the nodes begin.
    pub old_bin: Option<PathBuf>,
    /// Whether nodes and clients use TLS.
    pub tls: bool,
    /// The number of callers with which a tenant at its quota floods the cluster.
    pub flood: Option<usize>,
    /// The level above which the cluster does not rise.
    pub hold_level: Option<u32>,
    /// The operator's server settings, which replace the tuning.
    pub settings: Option<Settings>,
    /// The folder for the results.
    pub store: PathBuf,
}

/// The minimum and maximum of `--rate`.
const RATES: (f64, f64) = (0.01, 1_000_000.0);
/// The minimum and maximum of `--lease-ms`. The last leases must end well within the time for finishing the work.
const LEASES_MS: (u64, u64) = (100, 30_000);
/// The maximum of `--flood`.
const MAX_FLOOD: usize = 50_000;
/// The maximum of `--time-limit`.
pub const MAX_TIME_LIMIT_S: u64 = 7 * 24 * 3600;

impl Spec {
    /// The duration of the workers' leases.
    pub fn lease_ms(&self) -> u64 {
        self.given_lease_ms.unwrap_or(self.workload.lease_ms())
    }

    /// The lease that a fault must outlast. A short lease does not shorten the faults, which must also cause elections.
    fn outlasted_lease_ms(&self) -> u64 {
        self.lease_ms().max(self.workload.lease_ms())
    }

    /// The node's binary.
    ///
    /// # Errors
    /// This program's own folder cannot be found.
    pub fn binary(&self) -> Result<PathBuf, String> {
        if let Some(path) = &self.worker {
            return Ok(path.clone());
        }
        let own = std::env::current_exe().map_err(|error| format!("finding this program's own folder: {error}"))?;
        Ok(own.with_file_name("gossip-worker"))
    }

    /// The output of the node's `--version`.
    ///
    /// # Errors
    /// The binary does not start.
    pub fn build(&self) -> Result<String, String> {
        let output = ask("--worker", &self.binary()?, &["--version"])?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Checks that the node's binary runs and supports the planted bug. It creates no files.
    ///
    /// # Errors
    /// A one-line message that identifies the invalid option.
    pub fn probe(&self) -> Result<(), String> {
        self.check_local()?;
        let binary = self.binary()?;
        let builds = [("--worker", Some(&binary)), ("--old-bin", self.old_bin.as_ref())];
        for (option, build) in builds.into_iter().filter_map(|(option, build)| Some((option, build?))) {
            let answer = ask(option, build, &["--version"])?;
            // A wrapper script may print nothing.
            let other = !answer.stdout.is_empty() && !answer.stdout.starts_with(b"gossip-worker ");
            if !answer.status.success() || other {
                return Err(format!("{option} {}: is not a gossip-worker", build.display()));
            }
        }
        self.probe_settings()?;
        let scanner = scan::binary(&binary);
        if self.workload == Kind::ScanExactlyOnce && !ask("--worker", &scanner, &["--version"])?.status.success() {
            return Err(format!("--worker {}: the gossip-scan in the same folder does not run", binary.display()));
        }
        let gossipctl = gossipctl::binary(&binary);
        if self.workload.uses_gossipctl() && !ask("--worker", &gossipctl, &["--version"])?.status.success() {
            return Err(format!("--worker {}: the gossipctl in the same folder does not run", binary.display()));
        }
        self.probe_mutant()
    }

    /// Checks that the node's binary accepts the operator's settings.
    ///
    /// # Errors
    /// The binary's own message.
    pub fn probe_settings(&self) -> Result<(), String> {
        self.probe_held_level()?;
        let Some(flags) = self.settings.as_ref().map(Settings::flags) else { return Ok(()) };
        let arguments: Vec<&str> = flags.split_whitespace().chain(["--help"]).collect();
        // In Jepsen, the binary may be for another kind of machine. The nodes then report the error.
        let Ok(response) = ask("--worker", &self.binary()?, &arguments) else { return Ok(()) };
        match String::from_utf8_lossy(&response.stderr).lines().next().filter(|_| response.status.code() == Some(2)) {
            Some(error) => Err(format!("the server refuses its settings: {}", error.trim_start_matches("error: "))),
            None => Ok(()),
        }
    }

    /// Refuses a level that the node's build does not have, because the run would pass without holding anything.
    fn probe_held_level(&self) -> Result<(), String> {
        let Some(level) = self.held_level() else { return Ok(()) };
        // In Jepsen, the binary may be for another kind of machine.
        let Ok(build) = self.build() else { return Ok(()) };
        let highest = build.split_once("max level ").and_then(|(_, highest)| highest.trim().parse::<u32>().ok());
        match highest {
            Some(highest) if level > highest => Err(format!("--hold-level {level}: the highest level is {highest}")),
            _ => Ok(()),
        }
    }

    /// Refuses what only Jepsen can run.
    pub(crate) fn check_local(&self) -> Result<(), String> {
        if self.schedule().has(|action| matches!(action, Action::Custom(_))) {
            return Err("--nemesis: custom steps are written in Clojure, so they need `lein run test`".into());
        }
        if let Some(row) = self.nemesis.rows().find(|row| row.needs_jepsen) {
            return Err(format!("--nemesis {}: only Jepsen has it, so it needs `lein run test`", row.name));
        }
        if let Some(mutant) = self.mutant.as_ref().filter(|mutant| mutants::is_of_scanner(mutant))
            && self.workload != Kind::ScanExactlyOnce
        {
            return Err(format!("--mutant {mutant}: needs --workload scan-exactly-once"));
        }
        Ok(())
    }

    /// The planted bug that needs a special build. `None` for a bug that the harness injects itself.
    pub fn compiled_mutant(&self) -> Option<&String> {
        self.mutant
            .as_ref()
            .filter(|mutant| power_loss::missing_sync(mutant).is_none() && *mutant != mutants::IGNORES_FENCE)
    }

    /// Checks that the binary supports the planted bug, if there is one.
    ///
    /// # Errors
    /// A one-line message that explains how to build such a binary.
    pub fn probe_mutant(&self) -> Result<(), String> {
        let Some(mutant) = self.compiled_mutant() else { return Ok(()) };
        let binary = self.binary()?;
        let (binary, command) = match mutant {
            _ if mutants::is_of_scanner(mutant) => (scan::binary(&binary), &["work"][..]),
            _ if mutants::is_job_bug(mutant) => (gossipctl::binary(&binary), &["work"][..]),
            _ => (binary, &[][..]),
        };
        let answer = ask("--worker", &binary, &[command, &["--mutant", mutant, "--help"]].concat())?;
        if answer.status.success() {
            return Ok(());
        }
        let complaint = String::from_utf8_lossy(&answer.stderr);
        if complaint.contains("invalid value") {
            return Err(format!("--mutant {mutant}: {} does not have this planted bug", binary.display()));
        }
        Err(format!(
            "--mutant {mutant}: {} has no planted bugs: build it with `--features mutants` and pass it as --worker",
            binary.display()
        ))
    }

    /// Which of the schedule's `planned` faults are injected.
    pub fn kept_faults(&self, planned: usize) -> Vec<usize> {
        self.faults.clone().unwrap_or_else(|| (0..planned).collect())
    }

    /// Checks the options against each other.
    ///
    /// # Errors
    /// A one-line message that identifies the invalid option.
    pub fn check(&self) -> Result<(), String> {
        self.check_nodes()?;
        self.check_workload()?;
        self.check_ranges()?;
        self.check_nemesis()?;
        self.check_overlap()?;
        self.check_held_level()?;
        self.check_time_limit()?;
        // Last, because it plans the schedule, which needs valid options.
        self.check_needed_faults()
    }

    fn check_nodes(&self) -> Result<(), String> {
        let workload = self.workload.name();
        let nemesis = self.nemesis.name();
        if !matches!(self.nodes, 1 | 3 | 5) {
            return Err(format!("--nodes {}: a cluster has 1, 3 or 5 nodes", self.nodes));
        }
        match self.nemesis.min_nodes() {
            needed if self.nodes >= needed => {}
            ..=3 => return Err(format!("--nodes 1: {nemesis} needs more than one node; use 3 or 5")),
            needed => return Err(format!("--nodes {}: {nemesis} needs {needed} nodes", self.nodes)),
        }
        if self.nodes == 1 && self.workload == Kind::GossipConvergence {
            return Err(format!("--nodes 1: {workload} needs more than one node; use 3 or 5"));
        }
        Ok(())
    }

    fn check_workload(&self) -> Result<(), String> {
        let workload = self.workload.name();
        if let Some(mutant) = self.mutant.as_ref().filter(|mutant| mutants::is_job_bug(mutant))
            && self.workload != Kind::JobWithFailures
        {
            return Err(format!("--mutant {mutant}: needs --workload job-with-failures"));
        }
        if self.mutant.as_deref() == Some(mutants::IGNORES_FENCE) && self.workload != Kind::Lock {
            return Err(format!("--mutant {}: needs --workload lock", mutants::IGNORES_FENCE));
        }
        let least = self.workload.min_concurrency();
        if self.concurrency < least {
            return Err(format!("--concurrency {}: {workload} needs at least {least}", self.concurrency));
        }
        Ok(())
    }

    fn check_ranges(&self) -> Result<(), String> {
        if self.concurrency > 1_000 {
            return Err(format!("--concurrency {}: at most 1000", self.concurrency));
        }
        if !(RATES.0..=RATES.1).contains(&self.rate) {
            return Err(format!("--rate {}: must be from {} to {}", self.rate, RATES.0, RATES.1));
        }
        if !(LEASES_MS.0..=LEASES_MS.1).contains(&self.lease_ms()) {
            return Err(format!("--lease-ms {}: must be from {} to {}", self.lease_ms(), LEASES_MS.0, LEASES_MS.1));
        }
        if let Some(callers) = self.flood.filter(|callers| !(1..=MAX_FLOOD).contains(callers)) {
            return Err(format!("--flood {callers}: must be from 1 to {MAX_FLOOD}"));
        }
        if self.time_limit > MAX_TIME_LIMIT_S {
            return Err(format!("--time-limit {}: at most {MAX_TIME_LIMIT_S}, a week", self.time_limit));
        }
        Ok(())
    }

    fn check_nemesis(&self) -> Result<(), String> {
        let nemesis = self.nemesis.name();
        if let Some(replay) = self.replay.as_ref().filter(|replay| !replay.schedule.is_of(self.nemesis)) {
            let own = replay.schedule.nemesis().name();
            return Err(format!("--nemesis {nemesis}: the faults in --schedule are {own}; omit --nemesis"));
        }
        if self.nemesis.rows().any(|row| row.needs_old_bin) != self.old_bin.is_some() {
            return Err(format!("--nemesis {nemesis}: upgrade and --old-bin must be used together"));
        }
        if let Some(other) = self.nemesis.conflict_with_reconfigure() {
            return Err(format!("--nemesis reconfigure: cannot be used with {}", other.name()));
        }
        Ok(())
    }

    fn check_overlap(&self) -> Result<(), String> {
        let parts = self.nemesis.parts();
        let overlaps = self.planner.overlap || parts.contains(&Nemesis::Combined);
        if parts.contains(&Nemesis::FaultPoints) && (overlaps || self.old_bin.is_some()) {
            return Err("--nemesis fault-points: cannot be used with combined, upgrade or --overlap".into());
        }
        Ok(())
    }

    fn check_needed_faults(&self) -> Result<(), String> {
        if let Some(mutant) = self.mutant.as_ref().filter(|mutant| power_loss::missing_sync(mutant).is_some())
            && !self.schedule().loses_power()
        {
            return Err(format!("--mutant {mutant}: needs --nemesis power-loss"));
        }
        if let Some(most) = self.faults.iter().flatten().max() {
            let planned = self.schedule().faults();
            if *most >= planned {
                return Err(format!("--faults {most}: this run has {planned} faults, counted from 0"));
            }
        }
        Ok(())
    }

    fn held_level(&self) -> Option<u32> {
        self.hold_level.or_else(|| self.settings.as_ref()?.hold_level())
    }

    fn check_held_level(&self) -> Result<(), String> {
        let Some(level) = self.held_level() else { return Ok(()) };
        // Level 3 added quotas, locks, pools and table jobs.
        let needed = if self.workload.uses_gossipctl() || self.flood.is_some() { 3 } else { 2 };
        if level < needed {
            return Err(format!("--hold-level {level}: the load of this run needs at least level {needed}"));
        }
        Ok(())
    }

    fn check_time_limit(&self) -> Result<(), String> {
        let (needed_ms, why) = match &self.replay {
            Some(replay) => {
                (replay.schedule.steps.last().map_or(1, |step| step.at_ms), "the last step of --schedule is at".into())
            }
            None => (
                self.planner.cycle_ms(self.nemesis, self.outlasted_lease_ms()),
                format!("one {} fault and its recovery take up to", self.nemesis.name()),
            ),
        };
        let needed = needed_ms.div_ceil(1000);
        if self.time_limit < needed {
            return Err(format!("--time-limit {}: {why} {needed} s", self.time_limit));
        }
        Ok(())
    }

    /// How much longer than its time limit the load may run, so that a delayed nemesis can finish its schedule.
    pub fn max_extension(&self) -> Duration {
        // On a busy machine, a step over SSH takes about 3 s.
        let for_steps = (3 * self.schedule().steps.len() as u64).clamp(60, 180);
        Duration::from_secs(self.time_limit.max(for_steps))
    }

    /// Whether two node faults must be active at the same time for the run to be valid.
    pub fn must_overlap(&self) -> bool {
        self.replay.is_none() && self.faults.is_none() && self.nemesis.parts().contains(&Nemesis::Combined)
    }

    /// The nodes' sizes and limits.
    pub fn tuning(&self) -> Tuning {
        Tuning::draw_with_limits(self.seed)
    }

    /// Like [`Spec::tuning`], with the election timeout of a local run. That varies only under `combined`, because
    /// other runs have long periods in which the leader must be stable, which is promised only for the default.
    fn local_tuning(&self) -> Tuning {
        let varies = self.nemesis == Nemesis::Combined;
        if varies { self.tuning().with_election_timeout(self.seed) } else { self.tuning() }
    }

    /// The variables of a local run's nodes.
    pub fn local_variables(&self) -> Vec<(&'static str, String)> {
        self.settings.as_ref().map_or_else(|| self.local_tuning().variables(), Settings::variables)
    }

    /// How a local run's nodes are configured.
    pub fn local_notes(&self) -> Vec<String> {
        if self.settings.is_none() {
            return vec![format!("tuning: {}", self.local_tuning())];
        }
        let proxies = "test hook: local nodes always need --unsafe-testing, to reach each other through proxies";
        self.settings_notes().into_iter().chain([proxies.to_owned()]).collect()
    }

    /// The operator's settings, and the test hooks that the faults add to them. Empty without such settings.
    pub fn settings_notes(&self) -> Vec<String> {
        let Some(settings) = &self.settings else { return Vec::new() };
        let schedule = self.schedule();
        let hooks = [
            (
                schedule.has(|action| matches!(action, Action::Skew(..))),
                "clock skew needs --unsafe-testing --clock-control",
            ),
            (schedule.arms_points(), "fault points need --unsafe-testing --fault-points"),
            (schedule.records_syncs(), "power loss and slow disks need a library that is preloaded into the server"),
        ];
        let needed = hooks.iter().filter(|(is_needed, _)| *is_needed).map(|(_, hook)| format!("test hook: {hook}"));
        settings.notes().into_iter().chain(needed).collect()
    }

    /// The election timeout that the operator has set.
    pub fn election_timeout_ms(&self) -> Option<u64> {
        self.settings.as_ref()?.election_timeout_ms()
    }

    /// The command that repeats this run.
    pub fn command(&self) -> String {
        let mut line = format!(
            "{} test --nodes {} --workload {} --nemesis {} --time-limit {} --concurrency {} --rate {} --test-seed {}",
            gossip_flags::invocation("gossip-verify"),
            self.nodes,
            self.workload.name(),
            self.nemesis.name(),
            self.time_limit,
            self.concurrency,
            self.rate,
            self.seed
        );

        if let Some(lease_ms) = self.given_lease_ms {
            line += &format!(" --lease-ms {lease_ms}");
        }
        if let Some(replay) = &self.replay {
            line += &format!(" --schedule {}", quoted(&replay.path));
        }
        if let Some(interval_ms) = self.planner.interval_ms {
            line += &format!(" --nemesis-interval {}", interval_ms as f64 / 1000.0);
        }
        if self.planner.overlap {
            line += " --overlap";
        }
        if self.planner.long_faults {
            line += " --long-faults";
        }
        if let Some(faults) = self.faults_argument() {
            line += &format!(" --faults {faults}");
        }

        if let Some(mutant) = &self.mutant {
            line += &format!(" --mutant {}", quoted(mutant.as_ref()));
        }
        if let Some(worker) = &self.worker {
            line += &format!(" --worker {}", quoted(worker));
        }
        if let Some(old_bin) = &self.old_bin {
            line += &format!(" --old-bin {}", quoted(old_bin));
        }

        if self.tls {
            line += " --tls";
        }
        if let Some(callers) = self.flood {
            line += &format!(" --flood {callers}");
        }
        if let Some(level) = self.hold_level {
            line += &format!(" --hold-level {level}");
        }
        if let Some(settings) = &self.settings {
            line += &format!(" --node-flags '{}'", settings.flags());
        }
        line
    }

    /// The value of `--faults`, if the run has only some of its faults.
    pub fn faults_argument(&self) -> Option<String> {
        let numbers: Vec<String> = self.faults.as_ref()?.iter().map(usize::to_string).collect();
        Some(if numbers.is_empty() { "none".to_owned() } else { numbers.join(",") })
    }

    /// The complete schedule, before `--faults` is applied.
    pub fn schedule(&self) -> Schedule {
        if let Some(replay) = &self.replay {
            return replay.schedule.clone();
        }
        let shape = Shape {
            nodes: self.nodes,
            workers: self.concurrency,
            time_limit_ms: self.time_limit * 1000,
            lease_ms: self.outlasted_lease_ms(),
        };
        self.planner.build(self.nemesis, self.seed, shape)
    }
}

fn ask(option: &str, binary: &Path, arguments: &[&str]) -> Result<Output, String> {
    let answer = Command::new(binary).args(arguments).stdin(Stdio::null()).output();
    answer.map_err(|error| format!("{option} {}: {error}: build it, or pass its path", binary.display()))
}
