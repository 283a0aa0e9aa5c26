//! The options of a run, and their validation.

use std::path::PathBuf;
use std::sync::OnceLock;

use clap::Args;
use gossip_testkit::rng::fresh_seed;
use gossip_testkit::schedule::{Nemesis, Planner, Schedule};
use gossip_testkit::workload::Kind;

use super::jepsen_options::{Concurrency, Nodes, RemoteArgs};
use crate::cluster::Settings;
pub use crate::run::names::{nemeses, nemesis, workload};
pub use crate::run::spec::Spec;
use crate::run::spec::{MAX_TIME_LIMIT_S, Replay};

/// The unvalidated options of `test`.
#[derive(Args, Clone, Debug)]
pub struct RunArgs {
    /// The workload to run; see `gossip-verify list`
    #[arg(long, short = 'w', env = "GOSSIP_VERIFY_WORKLOAD", default_value = "lease-exclusivity")]
    pub workload: String,
    /// The faults to inject; a list such as kill,partition alternates them, unless --overlap is set
    /// [default: depends on the workload]
    #[arg(long, env = "GOSSIP_VERIFY_NEMESIS")]
    pub nemesis: Option<String>,
    #[command(flatten)]
    pub common: CommonArgs,
    /// The seed for faults and operations [default: random, and printed]
    #[arg(long, alias = "seed")]
    pub test_seed: Option<u64>,
    /// How many runs to make, each with its own seed; stops at the first that does not pass
    #[arg(long, default_value_t = 1)]
    pub test_count: u32,
    #[command(flatten)]
    remote: RemoteArgs,
}

/// The options that `test` and `test-all` share.
#[derive(Args, Clone, Debug)]
pub struct CommonArgs {
    /// The number of nodes: 1, 3 or 5, or as many names [default: 3, or 5 if the nemesis needs that many]
    #[arg(long, value_parser = Nodes::parse)]
    pub(super) nodes: Option<Nodes>,
    /// Seconds of load, not counting recovery and final reads
    #[arg(long, default_value_t = 45)]
    pub time_limit: u64,
    /// The number of workers; 2n means two for each node
    #[arg(long, default_value = "10", value_parser = Concurrency::parse)]
    concurrency: Concurrency,
    /// The maximum operations per second, over all workers
    #[arg(long, default_value_t = 200.0)]
    pub rate: f64,
    /// The duration of the workers' leases [default: depends on the workload]
    #[arg(long, value_name = "MS")]
    lease_ms: Option<u64>,
    /// Only these faults of the schedule, by number from 0, or none [default: all]
    #[arg(long, value_delimiter = ',', value_parser = fault_number)]
    faults: Option<Vec<FaultNumber>>,
    /// The mean length of each fault and of the pause after it, in seconds [default: one to two leases]
    #[arg(long, value_name = "SECONDS", value_parser = interval_ms)]
    pub nemesis_interval: Option<u64>,
    /// Schedule the nemeses of a list independently, so that their faults overlap
    #[arg(long)]
    pub overlap: bool,
    /// Make some faults last 45 s, long enough for log compaction and failure detection to occur
    #[arg(long)]
    pub long_faults: bool,
    /// Inject the faults of this schedule.edn instead of planning them
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nemesis_interval", "overlap", "long_faults"])]
    pub schedule: Option<PathBuf>,
    /// The content of `schedule`. It is read only once, because it may be a pipe.
    #[arg(skip)]
    replay: OnceLock<Result<Option<Replay>, String>>,
    /// The names by which --schedule refers to the nodes [default: n1, n2, ...]
    #[arg(long, hide = true, value_delimiter = ',')]
    pub node_names: Option<Vec<String>>,
    /// Plant this bug in every node or scanner;
    /// most need a gossip-worker or gossip-scan built with the feature `mutants`
    #[arg(long)]
    pub mutant: Option<String>,
    /// The node's binary [default: gossip-worker next to this program]
    #[arg(long, alias = "bin", env = "GOSSIP_VERIFY_WORKER")]
    pub worker: Option<PathBuf>,
    /// For --nemesis upgrade: the older build that the nodes start with
    #[arg(long)]
    pub old_bin: Option<PathBuf>,
    /// Use TLS, with certificates created for this run
    #[arg(long)]
    pub tls: bool,
    /// Add a tenant that fills its byte quota, and floods the cluster with rejected requests from this many callers
    #[arg(long, value_name = "CALLERS")]
    pub flood: Option<usize>,
    /// Keep the cluster at this level, as an operator does who may roll back
    #[arg(long, value_name = "LEVEL")]
    pub hold_level: Option<u32>,
    /// Start the nodes with the settings in this node.env, instead of the test tuning
    #[arg(long, value_name = "FILE")]
    node_env: Option<PathBuf>,
    /// Start the nodes with these flags, as in '--election-timeout-ms 1000', instead of the test tuning. They override
    /// --node-env
    #[arg(long, value_name = "FLAGS", allow_hyphen_values = true)]
    node_flags: Vec<String>,
    /// The content of both. It is read only once, because the file may be a pipe.
    #[arg(skip)]
    settings: OnceLock<Result<Option<Settings>, String>>,
    /// The custom steps declare an effect
    #[arg(long, hide = true)]
    custom_effects: bool,
    /// The folder for the results
    #[arg(long, env = "GOSSIP_STORE", default_value = "store")]
    pub store: PathBuf,
}

impl RunArgs {
    /// Checks the options against each other. Picks a random seed if none is given.
    ///
    /// # Errors
    /// A one-line message that identifies the invalid option.
    pub fn spec(&self) -> Result<Spec, String> {
        self.remote.warn_if_given();
        let workload = workload(&self.workload)?;
        let nemesis = match &self.nemesis {
            Some(names) => nemeses(names)?,
            None => self.common.replay()?.map_or(workload.default_nemesis(), |replay| replay.schedule.nemesis()),
        };
        if self.test_count == 0 {
            return Err("--test-count: must be at least 1".into());
        }
        self.common.spec(workload, nemesis, self.test_seed.unwrap_or_else(fresh_seed))
    }
}

impl CommonArgs {
    /// The validated options for this workload and nemesis.
    ///
    /// # Errors
    /// Same as [`RunArgs::spec`].
    pub fn spec(&self, workload: Kind, nemesis: Nemesis, seed: u64) -> Result<Spec, String> {
        let nodes = self.nodes.as_ref().map_or(nemesis.default_nodes(), Nodes::count);

        let spec = Spec {
            workload,
            nemesis,
            nodes,
            time_limit: self.time_limit,
            concurrency: self.concurrency.workers(nodes),
            rate: self.rate,
            given_lease_ms: self.lease_ms,
            seed,
            faults: self.faults.as_ref().map(|numbers| numbers.iter().flatten().copied().collect()),
            planner: Planner {
                interval_ms: self.nemesis_interval,
                overlap: self.overlap,
                long_faults: self.long_faults,
                custom_effects: self.custom_effects,
            },
            replay: self.replay()?,
            mutant: self.mutant.clone(),
            worker: self.worker.clone(),
            old_bin: self.old_bin.clone(),
            tls: self.tls,
            flood: self.flood,
            hold_level: self.hold_level,
            settings: self.settings.get_or_init(|| self.read_settings()).clone()?,
            store: self.store.clone(),
        };

        spec.check()?;
        Ok(spec)
    }

    fn read_settings(&self) -> Result<Option<Settings>, String> {
        let is_given = self.node_env.is_some() || !self.node_flags.is_empty();
        let settings = is_given.then(|| Settings::read(self.node_env.as_deref(), &self.node_flags.join(" ")));
        settings.transpose().map_err(|error| format!("{error:#}"))
    }

    fn replay(&self) -> Result<Option<Replay>, String> {
        self.replay.get_or_init(|| self.read_replay()).clone()
    }

    fn read_replay(&self) -> Result<Option<Replay>, String> {
        let Some(path) = &self.schedule else { return Ok(None) };
        let nodes = self.nodes.clone().unwrap_or(Nodes::Count(Nemesis::None.default_nodes()));
        let names = self.node_names.clone().unwrap_or_else(|| nodes.names());
        let schedule = Schedule::read(path, &names, self.concurrency.workers(nodes.count()))
            .map_err(|error| format!("--schedule {}: {error:#}", path.display()))?;
        Ok(Some(Replay { path: path.clone(), schedule }))
    }
}

/// An element of `--faults`. It is empty for `none`.
type FaultNumber = Option<usize>;

fn fault_number(text: &str) -> Result<FaultNumber, std::num::ParseIntError> {
    if text == "none" { Ok(None) } else { text.parse().map(Some) }
}

fn interval_ms(seconds: &str) -> Result<u64, String> {
    let allowed = 0.1..=MAX_TIME_LIMIT_S as f64;
    let seconds = seconds.parse::<f64>().ok().filter(|seconds| allowed.contains(seconds));
    seconds.map(|seconds| (seconds * 1000.0).round() as u64).ok_or(format!("must be from 0.1 to {MAX_TIME_LIMIT_S}"))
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
        gossip_flags::parse_without_variables::<Line>(
            shlex::split(&format!("test {line}")).unwrap().iter().map(String::as_str),
        )
        .unwrap()
        .run
        .spec()
    }

    #[test]
    fn a_line_of_the_jepsen_tier_means_the_same_run() {
        let jepsen = "-w lock --nodes a,b,c --concurrency 2n --rate 20.0 --seed 5 --bin x --username admin";
        let local = "--workload lock --nodes 3 --concurrency 6 --rate 20 --test-seed 5 --worker x";
        assert_eq!(spec(jepsen).unwrap(), spec(local).unwrap());
    }

    #[test]
    fn a_run_without_any_of_its_faults_can_be_repeated() {
        let run = spec("--faults none").unwrap();
        assert_eq!(run.faults, Some(Vec::new()));
        assert_eq!(spec(run.command().trim_start_matches("gossip-verify test")), Ok(run));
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
            ("--nodes 3 --nemesis partition-ring", "--nodes 3: partition-ring needs 5 nodes"),
            ("--nodes 3 --nemesis kill,partition-ring", "needs 5 nodes"),
            ("--concurrency 1", "--concurrency 1"),
            ("--concurrency 5000", "--concurrency 5000"),
            ("--rate 0", "--rate 0"),
            ("--lease-ms 99", "--lease-ms 99"),
            ("--lease-ms 30000", "--time-limit 45"),
            ("--rate 1e-30", "--rate"),
            ("--rate NaN", "--rate NaN"),
            ("--time-limit 18446744073709551615", "--time-limit"),
            ("--time-limit 5", "--time-limit 5"),
            ("--time-limit 0 --nemesis none", "--time-limit 0"),
            ("--test-count 0", "--test-count"),
            ("--nemesis upgrade", "--old-bin"),
            ("--nemesis kill --old-bin target/released/gossip-worker", "--old-bin"),
            ("--long-faults", "--time-limit 45"),
            ("--nemesis-interval 60", "--time-limit 45"),
            ("--nemesis fault-points,kill --overlap", "fault-points: cannot be used"),
            ("--schedule /nonexistent", "--schedule /nonexistent"),
            ("--mutant journal-no-sync --nemesis kill", "needs --nemesis power-loss"),
            ("--mutant journal-no-sync --nemesis slow-disk", "needs --nemesis power-loss"),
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
    fn the_operators_settings_replace_the_tuning_and_are_in_the_printed_command() {
        for (flags, variables) in [("", Vec::new()), ("--threads=2", vec![("GOSSIP_THREADS", "2".to_owned())])] {
            let run = spec(&format!("--nemesis combined --node-flags '{flags}'")).unwrap();
            assert_eq!(run.local_variables(), variables);
            assert!(run.settings_notes().iter().any(|note| note.contains("--clock-control")));
            assert_eq!(spec(run.command().trim_start_matches("gossip-verify test")), Ok(run));
        }
    }

    #[test]
    fn custom_steps_with_effects_overlap_partitions_but_no_kill_or_pause() {
        use gossip_testkit::schedule::Action;
        let overlapped = |option: &str| {
            let schedule =
                spec(&format!("--nemesis combined,custom --time-limit 600 --seed 1 {option}")).unwrap().schedule();
            let faults = schedule.beginnings().into_iter().enumerate().filter_map(|(end, start)| Some(start?..end));
            let faults = faults.map(|fault| &schedule.steps[fault]);
            let with_custom = faults.filter(|steps| steps.iter().any(|step| matches!(step.action, Action::Custom(_))));
            with_custom.map(|steps| steps[0].action.clone()).collect::<Vec<_>>()
        };
        let halts = |action: &Action| matches!(action, Action::Kill(_) | Action::Pause(_));
        assert!(overlapped("").iter().any(halts));
        let with_effects = overlapped("--custom-effects");
        assert!(!with_effects.iter().any(halts));
        assert!(with_effects.iter().any(|action| matches!(action, Action::StartPartition(..))));
    }

    #[test]
    fn reconfigure_needs_jepsen_and_is_the_only_nemesis_that_changes_members() {
        let list = spec("--nemesis reconfigure,kill,partition").unwrap();
        assert!(list.check_local().unwrap_err().contains("lein run test"));
        for other in ["membership", "damage-disk", "combined", "fault-points"] {
            let error = spec(&format!("--nemesis reconfigure,{other}")).unwrap_err();
            assert!(error.ends_with(&format!("cannot be used with {other}")), "{error}");
        }
    }

    #[test]
    fn a_workload_has_a_default_nemesis() {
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
    fn the_printed_command_has_the_planners_options() {
        let folder = tempfile::tempdir().unwrap();
        let stored = folder.path().join("schedule.edn");
        std::fs::write(&stored, spec("--nemesis combined").unwrap().schedule().to_edn()).unwrap();
        for (line, printed) in [
            ("--nemesis kill,pause --overlap --long-faults --nemesis-interval 2.5 --time-limit 200", "-interval 2.5"),
            ("--lease-ms 500", "--lease-ms 500"),
            (&format!("--schedule {}", stored.display()), "--schedule"),
        ] {
            let first = spec(line).unwrap();
            assert!(first.command().contains(printed), "{}", first.command());
            assert_eq!(spec(first.command().strip_prefix("gossip-verify test ").unwrap()).unwrap(), first);
        }
        let error = spec(&format!("--schedule {} --time-limit 10", stored.display())).unwrap_err();
        assert!(error.starts_with("--time-limit 10: the last step"), "{error}");
    }

    #[test]
    fn a_replay_is_named_after_the_faults_that_it_has() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let replay = |steps: &str, more: &str| {
            std::fs::write(file.path(), steps).unwrap();
            spec(&format!("--schedule {} {more}", file.path().display()))
        };
        let kill = r#"[{:at 1000 :f :kill :value ["n1"]} {:at 2000 :f :start}]"#;
        assert_eq!(replay(kill, "").unwrap().nemesis, Nemesis::KillRandomNode);
        assert_eq!(replay("[]", "").unwrap().nemesis, Nemesis::None);
        for (steps, nemesis) in [("[]", "kill"), (kill, "pause"), (kill, "combined"), (kill, "none")] {
            let error = replay(steps, &format!("--nemesis {nemesis}")).unwrap_err();
            assert!(error.contains("omit --nemesis"), "{error}");
        }
    }

    #[test]
    fn a_schedule_is_read_only_once() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "[]").unwrap();
        let run = gossip_flags::parse_without_variables::<Line>(["test", "--schedule", file.path().to_str().unwrap()])
            .unwrap()
            .run;
        let first = run.spec().unwrap();
        drop(file);
        assert_eq!(run.spec().unwrap().replay, first.replay);
    }

    #[test]
    fn every_sensible_pair_is_accepted_with_the_defaults() {
        for &workload in Kind::ALL {
            for nemesis in Nemesis::matrix() {
                spec(&format!("--workload {} --nemesis {}", workload.name(), nemesis.name())).unwrap();
            }
        }
    }
}
