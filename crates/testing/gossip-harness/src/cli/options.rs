//! The options of a run, and why some are refused before anything starts.

use std::borrow::Cow;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use clap::Args;

use crate::rng::fresh_seed;
use crate::scan;
use crate::schedule::{self, Nemesis, Schedule, Shape, cycle_ms};
use crate::workload::Kind;

/// As typed.
#[derive(Args, Clone, Debug)]
pub struct RunArgs {
    /// What the workers do
    #[arg(long, env = "GOSSIP_VERIFY_WORKLOAD", default_value = "lease-exclusivity")]
    pub workload: String,
    /// The faults to inject; a list such as kill,partition alternates them [default: depends on the workload]
    #[arg(long, env = "GOSSIP_VERIFY_NEMESIS")]
    pub nemesis: Option<String>,
    #[command(flatten)]
    pub common: CommonArgs,
    /// The seed for faults and operations [default: random, and printed]
    #[arg(long)]
    pub test_seed: Option<u64>,
    /// How many runs to make, each with its own seed; stops at the first that does not pass
    #[arg(long, default_value_t = 1)]
    pub test_count: u32,
}

/// What `test` and `test-all` have in common.
#[derive(Args, Clone, Debug)]
pub struct CommonArgs {
    /// Nodes of the cluster: 1, 3 or 5
    #[arg(long, default_value_t = 3)]
    pub nodes: usize,
    /// Seconds of load, not counting recovery and final reads
    #[arg(long, default_value_t = 45)]
    pub time_limit: u64,
    /// The number of workers
    #[arg(long, default_value_t = 10)]
    pub concurrency: usize,
    /// The maximum operations per second, over all workers
    #[arg(long, default_value_t = 200.0)]
    pub rate: f64,
    /// Only these faults of the schedule, by number from 0 [default: all]
    #[arg(long, value_delimiter = ',')]
    pub faults: Option<Vec<usize>>,
    /// Plants a bug in every node, or in every scanner: needs a gossip-worker, or a gossip-scan, built with the feature `mutants`
    #[arg(long)]
    pub mutant: Option<String>,
    /// The node's binary [default: gossip-worker beside this one]
    #[arg(long, env = "GOSSIP_WORKER")]
    pub worker: Option<PathBuf>,
    /// For --nemesis upgrade: the older build that the nodes start with
    #[arg(long)]
    pub old_bin: Option<PathBuf>,
    /// Use TLS, with certificates created for this run
    #[arg(long)]
    pub tls: bool,
    /// Where results go
    #[arg(long, env = "GOSSIP_STORE", default_value = "store")]
    pub store: PathBuf,
}

/// A run that makes sense.
#[derive(Clone, Debug, PartialEq)]
pub struct Spec {
    /// What the workers do.
    pub workload: Kind,
    /// What goes wrong meanwhile.
    pub nemesis: Nemesis,
    /// Nodes of the cluster.
    pub nodes: usize,
    /// Seconds of load.
    pub time_limit: u64,
    /// Workers.
    pub concurrency: usize,
    /// Operations a second over all workers.
    pub rate: f64,
    /// The seed of everything that is drawn.
    pub seed: u64,
    /// Only these faults of the schedule, by number.
    pub faults: Option<Vec<usize>>,
    /// The planted bug.
    pub mutant: Option<String>,
    /// The node's binary, if named.
    pub worker: Option<PathBuf>,
    /// The older build with which the nodes begin.
    pub old_bin: Option<PathBuf>,
    /// Whether nodes and load speak TLS.
    pub tls: bool,
    /// Where results go.
    pub store: PathBuf,
}

impl RunArgs {
    /// Checks the options against each other. A missing seed is drawn.
    ///
    /// # Errors
    /// One line that says which option is wrong and what would be right.
    pub fn spec(&self) -> Result<Spec, String> {
        let workload = workload(&self.workload)?;
        let nemesis = match &self.nemesis {
            Some(names) => nemeses(names)?,
            None => workload.default_nemesis(),
        };
        if self.test_count == 0 {
            return Err("--test-count: must be at least 1".into());
        }
        self.common.spec(workload, nemesis, self.test_seed.unwrap_or_else(fresh_seed))
    }
}

impl CommonArgs {
    /// A checked run of this workload under this nemesis.
    ///
    /// # Errors
    /// As [`RunArgs::spec`].
    pub fn spec(&self, workload: Kind, nemesis: Nemesis, seed: u64) -> Result<Spec, String> {
        let spec = Spec {
            workload,
            nemesis,
            nodes: self.nodes,
            time_limit: self.time_limit,
            concurrency: self.concurrency,
            rate: self.rate,
            seed,
            faults: self.faults.clone(),
            mutant: self.mutant.clone(),
            worker: self.worker.clone(),
            old_bin: self.old_bin.clone(),
            tls: self.tls,
            store: self.store.clone(),
        };
        spec.check()?;
        Ok(spec)
    }
}

/// Operations a second, least and most.
const RATES: (f64, f64) = (0.01, 1_000_000.0);
/// Seconds of load.
const LONGEST_S: u64 = 7 * 24 * 3600;

impl Spec {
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

    /// Whether the node's binary runs, and holds the bug that is to be planted. Nothing stays behind.
    ///
    /// # Errors
    /// As [`RunArgs::spec`].
    pub fn probe(&self) -> Result<(), String> {
        let binary = self.binary()?;
        let builds = [("--worker", Some(&binary)), ("--old-bin", self.old_bin.as_ref())];
        for (option, build) in builds.into_iter().filter_map(|(option, build)| Some((option, build?))) {
            let answer = ask(option, build, &["--version"])?;
            // A script around it may have nothing to say.
            let other = !answer.stdout.is_empty() && !answer.stdout.starts_with(b"gossip-worker ");
            if !answer.status.success() || other {
                return Err(format!("{option} {}: is no gossip-worker", build.display()));
            }
        }
        let scanner = scan::binary(&binary);
        if self.workload == Kind::ScanExactlyOnce && !ask("--worker", &scanner, &["--version"])?.status.success() {
            return Err(format!("--worker {}: the gossip-scan beside it does not run", binary.display()));
        }
        let Some(mutant) = &self.mutant else { return Ok(()) };
        let (binary, command) = if scan::is_of_scanner(mutant) { (scanner, &["work"][..]) } else { (binary, &[][..]) };
        let answer = ask("--worker", &binary, &[command, &["--mutant", mutant, "--help"]].concat())?;
        if answer.status.success() {
            return Ok(());
        }
        let complaint = String::from_utf8_lossy(&answer.stderr);
        if complaint.contains("invalid value") {
            return Err(format!("--mutant {mutant}: {} holds no such bug", binary.display()));
        }
        Err(format!(
            "--mutant {mutant}: {} holds no planted bugs: build one with `--features mutants` and name it by --worker",
            binary.display()
        ))
    }

    /// Which of the schedule's `planned` faults are carried out.
    pub fn kept_faults(&self, planned: usize) -> Vec<usize> {
        self.faults.clone().unwrap_or_else(|| (0..planned).collect())
    }

    /// Whether it makes sense.
    ///
    /// # Errors
    /// As [`RunArgs::spec`].
    pub fn check(&self) -> Result<(), String> {
        let (workload, nemesis) = (self.workload.name(), self.nemesis.name());
        if !matches!(self.nodes, 1 | 3 | 5) {
            return Err(format!("--nodes {}: a cluster has 1, 3 or 5 nodes", self.nodes));
        }
        if self.nodes == 1 && self.nemesis.needs_peers() {
            return Err(format!("--nodes 1: {nemesis} needs nodes that can be parted; use 3 or 5"));
        }
        if self.nodes == 1 && self.workload == Kind::GossipConvergence {
            return Err(format!("--nodes 1: {workload} needs nodes that talk to each other; use 3 or 5"));
        }
        if let Some(mutant) = self.mutant.as_ref().filter(|mutant| scan::is_of_scanner(mutant))
            && self.workload != Kind::ScanExactlyOnce
        {
            return Err(format!("--mutant {mutant}: shows under --workload scan-exactly-once alone"));
        }
        let least = self.workload.min_concurrency();
        if self.concurrency < least {
            return Err(format!("--concurrency {}: {workload} needs at least {least}", self.concurrency));
        }
        if self.concurrency > 1_000 {
            return Err(format!("--concurrency {}: at most 1000", self.concurrency));
        }
        if !(RATES.0..=RATES.1).contains(&self.rate) {
            return Err(format!("--rate {}: must be from {} to {}", self.rate, RATES.0, RATES.1));
        }
        if self.time_limit > LONGEST_S {
            return Err(format!("--time-limit {}: at most {LONGEST_S}, a week", self.time_limit));
        }
        if self.nemesis.parts().contains(&Nemesis::Upgrade) != self.old_bin.is_some() {
            return Err(format!("--nemesis {nemesis}: upgrade and --old-bin, the older build, go together"));
        }
        if self.tls && self.old_bin.is_some() {
            return Err("--tls: the released build of --old-bin speaks none".into());
        }
        let cycle = cycle_ms(self.nemesis, self.workload.lease_ms()).div_ceil(1000);
        if self.time_limit < cycle {
            return Err(format!(
                "--time-limit {}: one fault of {nemesis} and its end take up to {cycle} s",
                self.time_limit
            ));
        }
        if let Some(most) = self.faults.iter().flatten().max() {
            let planned = self.schedule().faults();
            if *most >= planned {
                return Err(format!("--faults {most}: this run has {planned} faults, counted from 0"));
            }
        }
        Ok(())
    }

    /// The command that repeats this run.
    pub fn command(&self) -> String {
        let mut line = format!(
            "gossip-verify test --nodes {} --workload {} --nemesis {} --time-limit {} --concurrency {} --rate {} --test-seed {}",
            self.nodes,
            self.workload.name(),
            self.nemesis.name(),
            self.time_limit,
            self.concurrency,
            self.rate,
            self.seed
        );
        if let Some(faults) = &self.faults {
            let numbers: Vec<String> = faults.iter().map(usize::to_string).collect();
            line += &format!(" --faults {}", numbers.join(","));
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
        line
    }

    /// Everything that its nemesis would do if all faults were kept.
    pub fn schedule(&self) -> Schedule {
        let shape = Shape {
            nodes: self.nodes,
            workers: self.concurrency,
            time_limit_ms: self.time_limit * 1000,
            lease_ms: self.workload.lease_ms(),
        };
        schedule::build(self.nemesis, self.seed, shape)
    }
}

fn ask(option: &str, binary: &Path, arguments: &[&str]) -> Result<Output, String> {
    let answer = Command::new(binary).args(arguments).stdin(Stdio::null()).output();
    answer.map_err(|error| format!("{option} {}: {error}: build it, or name it", binary.display()))
}

/// A path as a shell takes it for one word, and for no option.
pub fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    let text = if text.starts_with('-') { format!("./{text}") } else { text.into_owned() };
    // No path holds a NUL, which no shell can take.
    shlex::try_quote(&text).map_or_else(|_| text.clone(), Cow::into_owned)
}

/// The workload of this name.
///
/// # Errors
/// The valid names, with the nearest match.
pub fn workload(name: &str) -> Result<Kind, String> {
    Kind::named(name).ok_or_else(|| unknown("--workload", name, Kind::ALL.iter().map(|k| k.name())))
}

/// The nemesis of this name.
///
/// # Errors
/// The valid names, with the nearest match.
pub fn nemesis(name: &str) -> Result<Nemesis, String> {
    Nemesis::named(name).ok_or_else(|| unknown("--nemesis", name, Nemesis::names().iter().map(|name| &**name)))
}

/// One nemesis, or several by turns, with commas between.
///
/// # Errors
/// As [`nemesis`].
pub fn nemeses(names: &str) -> Result<Nemesis, String> {
    Ok(Nemesis::turns(&names.split(',').map(nemesis).collect::<Result<Vec<_>, _>>()?))
}

fn unknown<'a>(option: &str, name: &str, valid: impl Iterator<Item = &'a str>) -> String {
    let valid: Vec<&str> = valid.collect();
    let near =
        valid.iter().map(|v| (strsim::normalized_damerau_levenshtein(name, v), v)).max_by(|a, b| a.0.total_cmp(&b.0));
    let hint = match near {
        Some((score, near)) if score >= 0.5 => format!(" Did you mean {near}?"),
        _ => String::new(),
    };
    format!("{option} {name}: no such name.{hint}\n  valid: {}", valid.join(", "))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        run: RunArgs,
    }

    fn spec(line: &str) -> Result<Spec, String> {
        Line::try_parse_from(std::iter::once("test").chain(line.split_whitespace())).unwrap().run.spec()
    }

    #[test]
    fn unknown_names_list_the_valid_ones_with_the_nearest() {
        let error = spec("--workload lease-exclusivty").unwrap_err();
        assert!(error.contains("Did you mean lease-exclusivity?") && error.contains("full-lifecycle"), "{error}");
        let error = spec("--nemesis partition-node").unwrap_err();
        assert!(error.contains("Did you mean partition-random-node?"), "{error}");
        assert!(spec("--nemesis pauze").unwrap_err().contains("Did you mean pause?"));
        let error = spec("--nemesis zzz").unwrap_err();
        assert!(!error.contains("Did you mean") && error.contains("clock-skew"), "{error}");
    }

    #[test]
    fn impossible_combinations_are_refused() {
        for (line, word) in [
            ("--nodes 2", "--nodes 2"),
            ("--nodes 1 --nemesis partition-random-halves", "--nodes 1"),
            ("--nodes 1 --nemesis membership", "--nodes 1"),
            ("--nodes 1 --workload gossip-convergence", "--nodes 1"),
            ("--concurrency 1", "--concurrency 1"),
            ("--concurrency 5000", "--concurrency 5000"),
            ("--rate 0", "--rate 0"),
            ("--rate 1e-30", "--rate"),
            ("--rate NaN", "--rate NaN"),
            ("--time-limit 18446744073709551615", "--time-limit"),
            ("--time-limit 5", "--time-limit 5"),
            ("--time-limit 0 --nemesis none", "--time-limit 0"),
            ("--test-count 0", "--test-count"),
            ("--nemesis upgrade", "--old-bin"),
            ("--tls --nemesis upgrade --old-bin target/released/gossip-worker", "--tls"),
            ("--nemesis kill --old-bin target/released/gossip-worker", "--old-bin"),
            ("--faults 0,99", "--faults 99"),
            ("--nemesis none --faults 0", "has 0 faults"),
        ] {
            let error = spec(line).expect_err(line);
            assert!(error.contains(word), "{line}: {error}");
        }
    }

    #[test]
    fn several_nemeses_are_one_run_whose_printed_command_repeats_it() {
        let upgrade = spec("--nemesis upgrade,kill --old-bin target/released/gossip-worker").unwrap();
        assert_eq!(spec(upgrade.command().strip_prefix("gossip-verify test ").unwrap()).unwrap(), upgrade);
        let both = spec("--nemesis kill,partition").unwrap();
        assert_eq!(both.nemesis.parts(), [Nemesis::PartitionRandomHalves, Nemesis::KillRandomNode]);
        assert_eq!(spec(both.command().strip_prefix("gossip-verify test ").unwrap()).unwrap(), both);
        assert!(spec("--nemesis kill,pratition").unwrap_err().contains("--nemesis pratition"));
        assert!(spec("--nemesis disk,kill --nodes 1").unwrap_err().contains("--nodes 1"));
    }

    #[test]
    fn a_workload_named_for_a_fault_brings_it_along() {
        assert_eq!(spec("--workload full-partition").unwrap().nemesis, Nemesis::PartitionRandomHalves);
        assert_eq!(spec("--workload full-partition --nemesis none").unwrap().nemesis, Nemesis::None);
    }

    #[test]
    fn the_printed_command_repeats_the_run() {
        let first =
            spec("--workload process-pause --nodes 5 --rate 50 --mutant stale-read --worker target/w --faults 0,3")
                .unwrap();
        let again = first.command();
        assert_eq!(spec(again.strip_prefix("gossip-verify test ").unwrap()).unwrap(), first);
    }

    #[test]
    fn a_printed_path_is_one_word_to_a_shell() {
        assert_eq!(quoted("target/w".as_ref()), "target/w");
        for (path, word) in
            [("my build/w", "my build/w"), ("it's;$HOME\"", "it's;$HOME\""), ("--version", "./--version")]
        {
            assert_eq!(shlex::split(&quoted(path.as_ref())).unwrap(), [word]);
        }
    }

    #[test]
    fn every_sensible_pair_is_accepted_with_the_defaults() {
        for &workload in Kind::ALL {
            for nemesis in Nemesis::ALL {
                spec(&format!("--workload {} --nemesis {}", workload.name(), nemesis.name())).unwrap();
            }
        }
    }
}
