//! The runs that the nightly executes and a sign-off requires, and their seeds.

use std::cmp::Reverse;
use std::collections::HashSet;

use anyhow::Result;
use gossip_testkit::mutants::{self, Planted};
use gossip_testkit::schedule::Nemesis;
use gossip_testkit::workload::Kind;
use sha2::{Digest, Sha256};

use crate::settings::{Part, Purpose, ROTATION_NIGHTS, Selection, Settings};
use crate::suite::Suite;

/// The simulator's fault levels.
pub(crate) const LEVELS: [&str; 3] = ["1", "2", "3"];

/// The name of the row of `make sim-client`.
pub(crate) const CLIENT_SIMULATION: &str = "sim-client";

/// The checks of `tools/lint` that compare this commit with the last release.
pub(crate) const COMPATIBILITY_CHECKS: [&str; 2] = ["contract", "api"];

/// Where `tools/build-released` puts the last release's node binary.
pub(crate) const RELEASED_WORKER: &str = "target/released/gossip-worker";

/// The minimum seconds of load in an upgrade run, so that several nodes are upgraded and rolled back.
const UPGRADE_SECONDS: u64 = 60;

/// The minimum seconds of load that leave room for two long faults.
const LONG_FAULT_SECONDS: u64 = 120;

/// The minimum seconds of load in which `fault-points` reaches its last point, the snapshot transfer, more than once.
const FAULT_POINT_SECONDS: u64 = 90;

/// The minimum seconds of load in which a cluster grows to five nodes and shrinks to one, beside other faults.
const RECONFIGURE_SECONDS: u64 = 90;

/// The newest cluster level that refuses some RPCs with `LEVEL_TOO_LOW`. An upgrade starts above it.
const HELD_LEVEL: u32 = 2;

/// The most workloads that a nemesis meets by rotation.
const ROTATING_WORKLOADS: usize = 2;

/// The workloads that a sign-off runs under each main nemesis.
const MAIN_WORKLOADS: [Kind; 9] = [
    Kind::ShardAcquisition,
    Kind::LeaseExclusivity,
    Kind::CheckpointFence,
    Kind::SplitCorrectness,
    Kind::ConcurrentAcquisition,
    Kind::CrashRecovery,
    Kind::FullPartition,
    Kind::AsymmetricPartition,
    Kind::ProcessPause,
];

/// One test run, on local processes or with Jepsen.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) workload: String,
    pub(crate) nemesis: String,
    pub(crate) nodes: usize,
    /// Seconds of load.
    pub(crate) seconds: u64,
    pub(crate) tls: bool,
    pub(crate) long_faults: bool,
    /// Whether the cluster stays at [`HELD_LEVEL`]. Only the local tier supports this.
    pub(crate) holds_level: bool,
    /// Whether the nodes have the server's defaults instead of the test tuning.
    pub(crate) shipped_settings: bool,
    /// The number of workers. Only the [`acceptance_runs`] set it.
    pub(crate) concurrency: Option<u64>,
}

impl Run {
    /// A run without TLS, on three nodes unless the nemesis needs more.
    pub(crate) fn new(workload: &str, nemesis: &str, seconds: u64) -> Run {
        let nodes = Nemesis::named(nemesis).unwrap_or(Nemesis::None).default_nodes();
        Run {
            workload: workload.into(),
            nemesis: nemesis.into(),
            nodes,
            seconds,
            tls: false,
            long_faults: false,
            holds_level: false,
            shipped_settings: false,
            concurrency: None,
        }
    }

    pub(crate) fn is_acceptance(&self) -> bool {
        self.concurrency.is_some()
    }

    /// Whether the nodes start on the last release.
    pub(crate) fn is_upgrade(&self) -> bool {
        self.nemesis == Nemesis::Upgrade.name()
    }

    pub(crate) fn needs_idle_machine(&self) -> bool {
        Nemesis::named(&self.nemesis).is_some_and(Nemesis::requires_stable_leader)
    }

    /// The options of this run. `root` is the path to the checkout from the part's working directory.
    pub(crate) fn options(&self, root: &str) -> Vec<String> {
        let Run { workload, nemesis, nodes, seconds, tls, long_faults, holds_level, shipped_settings, concurrency } =
            self;
        let mut options = format!("--workload {workload} --nemesis {nemesis} --nodes {nodes} --time-limit {seconds}");
        if let Some(concurrency) = concurrency {
            options += &format!(" --concurrency {concurrency}");
        }
        if *shipped_settings {
            options += " --node-flags=";
        }
        if *long_faults {
            options += " --long-faults";
        }
        if *tls {
            options += " --tls";
        }
        if *holds_level {
            options += &format!(" --hold-level {HELD_LEVEL}");
        }
        if self.is_upgrade() {
            options += &format!(" --old-bin {root}{RELEASED_WORKER}");
        }
        options.split(' ').map(str::to_owned).collect()
    }

    /// Identifies this run within its part. Used for its seed and its file names.
    pub(crate) fn key(&self) -> Vec<String> {
        let key = [self.workload.clone(), self.nemesis.clone(), self.nodes.to_string(), self.seconds.to_string()];
        let features = [
            self.tls.then_some("tls"),
            self.long_faults.then_some("long-faults"),
            self.holds_level.then_some("held-level"),
            self.is_acceptance().then_some("acceptance"),
        ];
        key.into_iter().chain(features.into_iter().flatten().map(str::to_owned)).collect()
    }
}

pub(crate) fn suite(part: Part) -> Result<Suite> {
    if part == Part::Jepsen { Suite::jepsen() } else { Ok(Suite::local()) }
}

/// The selected runs of the part `local` or `jepsen`, in order of priority. A selection never changes a run.
pub(crate) fn runs(part: Part, settings: &Settings) -> Result<Vec<Run>> {
    let Settings { selection, time_limit, long_limit, .. } = settings;
    let mut runs = Vec::from(feature_runs(*time_limit));
    if part == Part::Jepsen {
        runs.extend(long_limit.iter().flat_map(|&seconds| long_runs(seconds, settings)));
        runs.push(reconfiguration_run(*time_limit));
    } else {
        runs.push(Run::new("crash-recovery", "fault-points", FAULT_POINT_SECONDS.max(*time_limit)));
        runs.push(Run { holds_level: true, ..Run::new("split-correctness", "combined", *time_limit) });
        runs.push(Run::new("job-with-failures", "power-loss", *time_limit));
    }
    runs.extend(pairs(part, &suite(part)?, settings));
    if settings.purpose == Purpose::Nightly {
        runs = share_of_night(runs, settings.master_seed.parse()?);
    }

    // A run above may also be among the pairs.
    let mut keys = HashSet::new();
    runs.retain(|run| is_selected(run, selection) && keys.insert(run.key()));
    if part == Part::Jepsen {
        runs = runs.into_iter().skip(selection.slice.number - 1).step_by(selection.slice.count).collect();
    }

    // Overlapping faults are the most likely to fail. A long run at the end would leave processors idle.
    runs.sort_by_key(|run| (!run.is_acceptance(), run.nemesis != Nemesis::Combined.name(), Reverse(run.seconds)));
    Ok(runs)
}

/// The acceptance runs, and every seventh of the others. A required pair has the same position under every seed, so
/// seeds with all seven remainders cover those pairs.
fn share_of_night(runs: Vec<Run>, master_seed: u64) -> Vec<Run> {
    let (mut share, mut others): (Vec<Run>, Vec<Run>) = runs.into_iter().partition(Run::is_acceptance);
    // An upgrade would need another build, that of the last release.
    others.retain(|run| !run.is_upgrade());

    let first = master_seed % ROTATION_NIGHTS;
    share.extend(others.into_iter().skip(first as usize).step_by(ROTATION_NIGHTS as usize));
    share
}

fn is_selected(run: &Run, selection: &Selection) -> bool {
    let allows = |names: &[String], name: &String| names.is_empty() || names.contains(name);
    allows(&selection.workload, &run.workload) && allows(&selection.nemesis, &run.nemesis)
}

/// The nemeses under which the weekly plan runs every workload, each with its number of nodes.
pub(crate) fn main_nemeses(part: Part) -> &'static [(Nemesis, usize)] {
    match part {
        Part::Jepsen => &[
            (Nemesis::PartitionRandomHalves, 5),
            (Nemesis::PartitionRandomNode, 5),
            (Nemesis::KillRandomNode, 3),
            (Nemesis::PauseRandomNode, 3),
            (Nemesis::ClockSkew, 3),
            (Nemesis::Combined, 5),
        ],
        _ => &[(Nemesis::Combined, 3)],
    }
}

/// Whether a sign-off requires this workload under one of the [`main_nemeses`].
pub(crate) fn is_required(workload: &str, main: Nemesis) -> bool {
    main == Nemesis::Combined || MAIN_WORKLOADS.iter().any(|kind| kind.name() == workload)
}

/// The workloads under the main nemeses, and each other nemesis with workloads that the master seed selects. Every
/// second run has the shipped settings, and the master seed selects which.
///
/// The runs are ordered by nemesis, so that each night's share has every main nemesis.
fn pairs(part: Part, suite: &Suite, settings: &Settings) -> Vec<Run> {
    let mut shuffled: Vec<&String> = suite.workloads.iter().collect();
    shuffled.sort_by_cached_key(|workload| seed_for(&settings.master_seed, ["rotation", part.name(), workload]));
    let rotating = match (part, settings.purpose) {
        _ if settings.selection.has_all_pairs() => shuffled.len(),
        (Part::Jepsen, Purpose::Nightly | Purpose::Signoff) => 1,
        _ => ROTATING_WORKLOADS,
    };

    let mut runs = Vec::new();
    let is_reduced = settings.purpose != Purpose::Weekly && !settings.selection.has_all_pairs();
    let offset = seed_for(&settings.master_seed, ["settings"]) as usize;
    for (nemesis, first) in suite.nemeses.iter().zip(offset..) {
        let run = |(workload, number): (&String, usize)| Run {
            shipped_settings: number.is_multiple_of(2),
            ..Run::new(workload, nemesis, settings.time_limit)
        };

        if let Some(&(main, nodes)) = main_nemeses(part).iter().find(|(main, _)| main.name() == *nemesis) {
            let seconds = match (part, main) {
                (Part::Jepsen, Nemesis::Combined) => settings.combined_limit,
                (Part::Jepsen, _) => settings.single_fault_limit,
                _ => settings.time_limit,
            };
            let all = suite.workloads.iter().zip(first..).map(|numbered| Run { nodes, seconds, ..run(numbered) });
            runs.extend(all.filter(|run| !is_reduced || is_required(&run.workload, main)));
        } else {
            runs.extend(shuffled[..rotating].iter().copied().zip(first..).map(run));
            shuffled.rotate_left(ROTATING_WORKLOADS);
        }
    }
    runs
}

/// The three Jepsen runs with which a night and a sign-off begin, at the length that a sign-off requires.
pub(crate) fn acceptance_runs() -> [Run; 3] {
    let run = |workload, nemesis, nodes, seconds, concurrency| Run {
        nodes,
        concurrency: Some(concurrency),
        shipped_settings: true,
        ..Run::new(workload, nemesis, seconds)
    };
    [
        run("full-lifecycle", "combined", 5, 300, 20),
        run("lease-exclusivity", "pause-random-node", 3, 120, 5),
        run("shard-acquisition", "partition-random-halves", 3, 60, 10),
    ]
}

/// The acceptance runs, of which the longest lasts `limit` seconds, and the weekly endurance run.
fn long_runs(limit: u64, settings: &Settings) -> Vec<Run> {
    let [longest, others @ ..] = acceptance_runs();
    let mut runs = vec![Run { seconds: limit, ..longest }];
    runs.extend(others.map(|run| Run { seconds: run.seconds.min(limit), ..run }));
    if settings.purpose == Purpose::Weekly {
        runs.push(Run { nodes: 5, ..Run::new("full-lifecycle", "combined", settings.endurance_limit) });
    }
    runs
}

/// The local and Jepsen runs in addition to the matrix: with TLS, an upgrade from the last release, and with
/// partitions that last long enough for a false "dead" verdict.
pub(crate) fn feature_runs(seconds: u64) -> [Run; 3] {
    [
        Run { tls: true, ..Run::new("full-lifecycle", "combined", seconds) },
        Run::new("full-lifecycle", &Nemesis::Upgrade.name(), seconds.max(UPGRADE_SECONDS)),
        Run {
            long_faults: true,
            ..Run::new("asymmetric-partition", "partition-asymmetric", seconds.max(LONG_FAULT_SECONDS))
        },
    ]
}

/// The Jepsen run in which the members change beside kills and partitions.
pub(crate) fn reconfiguration_run(seconds: u64) -> Run {
    let nemesis = Nemesis::turns(&[Nemesis::Reconfigure, Nemesis::KillRandomNode, Nemesis::PartitionRandomHalves]);
    Run { nodes: 5, ..Run::new("full-lifecycle", &nemesis.name(), seconds.max(RECONFIGURE_SECONDS)) }
}

/// The bugs that the Jepsen tier must catch.
pub(crate) fn jepsen_mutants() -> impl Iterator<Item = &'static Planted> {
    let in_both_tiers = mutants::ALL.iter().filter(|bug| bug.is_for_jepsen());
    mutants::OF_PROPERTIES.iter().chain(in_both_tiers).chain(mutants::ONLY_IN_JEPSEN.iter())
}

/// Derives a seed from the master seed and a run's key alone, so a subset of the matrix uses the same seeds as the full
/// matrix.
pub(crate) fn seed_for<'a>(master: &'a str, key: impl IntoIterator<Item = &'a str>) -> u32 {
    let mut hash = Sha256::new();
    for word in std::iter::once(master).chain(key) {
        hash.update(word);
        hash.update("/");
    }
    let hash = hash.finalize();
    u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]) & 0x7fff_ffff
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_seed_gives_the_seeds_of_earlier_releases() {
        assert_eq!(seed_for("7", ["simulation", "2"]), 1188045027);
        assert_eq!(seed_for("007", ["jepsen", "full-lifecycle", "combined", "5", "300"]), 1350640291);
    }
}
