//! The planted bugs that the local tests must catch, each with the workload and nemesis that expose it.
//!
//! The other planted bugs are caught only by the simulator or the core's tests. They need exact timing
//! (`expiry-off-by-one`, `entries-joined-unfollowed`, `campaigns-while-installing`, `empty-learner-votes`,
//! `removed-leader-stays`), two crashes in one election (`vote-not-persisted`),
//! corruption that sled does not detect (`checksum-unchecked`), a bug in the offline restore (`restore-keeps-fences`),
//! an old copy of a disk (`set-back-unnoticed`), or the separate clocks of several machines
//! (`lease-clock-restarts`, `lives-share-incarnations`). Failure detector bugs need a fault of more than 30 s
//! (`death-believed-unheard`, `dead-are-heard`, `refutation-keeps-incarnation`, `suspicion-ignores-confirmations`),
//! or show only in statistics (`no-local-health`).
//!
//! `outsider-believed` needs a second cluster with the same flags.
//! `change-commit-not-stored` needs a crash just after a membership change.

pub mod search;

use gossip_check::guarantees::Invariant::{self, A1, A2, A3, A4, A5, G1, G2, L, S1, S2, S3, S4, S5, S6, S7, S8, S9};

use crate::record::result::{Check, RunResult};
use crate::schedule::{Action, FaultTarget, Nemesis, PartitionShape, Planner, Schedule, SlowNodes};
use crate::workload::Kind;

/// The rows of Jepsen's checkers in a report.
pub const KNOSSOS: &str = "Knossos";
pub const ELLE: &str = "Elle";
pub const CLOJURE: &str = "Clojure S1-S4";

/// The planted bug in which the set's storage accepts any fence. It needs no special build.
pub const IGNORES_FENCE: &str = "lock-ignores-fence";

/// A planted bug, the run that catches it, and the expected violation.
#[derive(Clone, Copy, Debug)]
pub struct Planted {
    /// The bug's name, as in `gossip_core::mutants`, `gossip_scan::mutants` or the harness's `power_loss`.
    pub name: &'static str,
    /// The workload that catches it.
    pub workload: Kind,
    /// The nemesis under which the bug is caught.
    pub nemesis: Nemesis,
    /// The run must violate one of these guarantees, or fail one of `cluster_checks`.
    pub violates: &'static [Invariant],
    /// [`Check::Node`] is listed only if the bug makes a node stop itself.
    cluster_checks: &'static [Check],
    /// For a bug of [`OF_PROPERTIES`], the property whose row must fail.
    pub property: Option<&'static str>,
    /// The checkers in Clojure whose own rows must fail, each with the guarantee that it must report.
    pub checkers: &'static [(&'static str, Invariant)],
    /// Whether `make test-all` checks that this bug is caught.
    pub always: bool,
    /// The seed that last caught the bug locally, if it was not the first of the search. It is tried first.
    pub failing_seed: Option<u64>,
    /// The minimum time limit. A shorter run does not reach the fault that exposes the bug.
    pub min_time_limit: u64,
    /// The `--nemesis-interval` in seconds, if the bug needs faults that outlast a bound.
    pub interval: Option<u64>,
    /// Whether a schedule has the fault that exposes the bug, if some schedules of the nemesis lack it.
    needs: Option<fn(&Schedule) -> bool>,
}

impl Planted {
    /// The name of this row in results. A bug can have a row in both tables.
    pub fn label(&self) -> String {
        self.property.map_or_else(|| self.name.to_owned(), |property| format!("{property}:{}", self.name))
    }

    /// Whether a run failed in the way that this bug is known to cause.
    pub fn is_caught_by(&self, result: &RunResult) -> bool {
        let fails_its_row =
            self.property.is_none_or(|property| result.failed_properties.iter().any(|id| id == property));
        fails_its_row && self.expected().any(|expected| result.violated.iter().any(|id| id == expected))
    }

    /// The entries of [`RunResult::violated`] that show this bug.
    pub fn expected(&self) -> impl Iterator<Item = &'static str> {
        self.violates.iter().map(|guarantee| guarantee.id()).chain(self.cluster_checks.iter().map(|check| check.id()))
    }

    /// The same bug, which these checks of the running nodes may find instead.
    const fn or(self, cluster_checks: &'static [Check]) -> Planted {
        Planted { cluster_checks, ..self }
    }

    /// The same bug, which these checkers must find in Jepsen.
    const fn failing(self, checkers: &'static [(&'static str, Invariant)]) -> Planted {
        Planted { checkers, ..self }
    }

    /// Whether the Jepsen tier must catch this bug too.
    pub fn is_for_jepsen(&self) -> bool {
        (is_node_bug(self.name) || self.name == IGNORES_FENCE) && self.cluster_checks != [Check::Contract]
    }

    /// The planner for this bug's runs.
    pub fn planner(&self, usual: Planner) -> Planner {
        Planner { interval_ms: self.interval.map(|seconds| seconds * 1_000).or(usual.interval_ms), ..usual }
    }

    /// The seeds whose schedule has the fault that exposes the bug. A run that is too short for that fault has none.
    pub fn useful_seeds<S: Copy>(
        &self,
        candidates: impl Iterator<Item = S>,
        schedule: impl Fn(S) -> Schedule,
    ) -> impl Iterator<Item = S> {
        const MAX_CANDIDATES: usize = 1_000;
        let needs = self.needs;
        candidates.take(MAX_CANDIDATES).filter(move |&seed| needs.is_none_or(|needs| needs(&schedule(seed))))
    }
}

/// The reason for an unknown result if [`Planted::useful_seeds`] finds none.
pub const NO_USEFUL_SEED: &str = "no seed plans the fault that exposes the bug; raise the time limit";

const fn row(name: &'static str, workload: Kind, nemesis: Nemesis, violates: &'static [Invariant]) -> Planted {
    Planted {
        name,
        workload,
        nemesis,
        violates,
        cluster_checks: &[],
        property: None,
        checkers: &[],
        always: false,
        failing_seed: None,
        min_time_limit: 0,
        interval: None,
        needs: None,
    }
}

/// A bug in the scanner. If the scanners notice it and exit, the scan never finishes.
const fn of_scanner(name: &'static str) -> Planted {
    row(name, Kind::ScanExactlyOnce, Nemesis::None, &[S9, S6])
}

/// A bug that only the contract load reaches. The Jepsen tier has no such load.
const fn of_contract(name: &'static str) -> Planted {
    Planted { min_time_limit: 30, ..row(name, Kind::ShardAcquisition, Nemesis::None, &[]).or(&[Check::Contract]) }
}

const fn always(row: Planted) -> Planted {
    Planted { always: true, ..row }
}

/// A bug that delays a queued caller or a watcher. Only a wait that ends within the run is checked.
const fn of_waits(name: &'static str, min_time_limit: u64) -> Planted {
    Planted { min_time_limit, ..row(name, Kind::ShardAcquisition, Nemesis::None, &[A3]) }
}

/// A bug that causes an election during a large write. The run must include the largest one.
const fn of_narrow_links(name: &'static str) -> Planted {
    Planted { min_time_limit: 20, ..row(name, Kind::ShardAcquisition, Nemesis::NarrowLinks, &[A5]) }
}

const fn with_long_faults(row: Planted) -> Planted {
    Planted { min_time_limit: 50, interval: Some(14), ..row }
}

/// With an unlimited backoff, peers retry a killed node after 15 s and then after 31 s.
/// One node must return soon after the first of these, and early enough for the run to observe the second.
fn restarts_between_retries(schedule: &Schedule) -> bool {
    let [kill, start, ..] = &schedule.steps[..] else { return false };
    matches!(&kill.action, Action::Kill(victims) if victims.len() == 1)
        && (16_500..=19_500).contains(&(start.at_ms - kill.at_ms))
}

/// All planted bugs that the local tests must catch.
pub const ALL: &[Planted] = &[
    always(row("acquire-ignores-live-lease", Kind::LeaseExclusivity, Nemesis::PauseRandomNode, &[S1, L]))
        .failing(&[(KNOSSOS, L), (CLOJURE, S1)]),
    always(row("fence-unchecked", Kind::LeaseExclusivity, Nemesis::PauseRandomNode, &[S2, L])),
    always(row("done-is-acquirable", Kind::ShardAcquisition, Nemesis::None, &[S3, L])),
    always(row("split-drops-boundary", Kind::SplitCorrectness, Nemesis::None, &[S4])),
    row("fence-not-raised-on-takeover", Kind::LeaseExclusivity, Nemesis::PauseRandomNode, &[S2, L]),
    // The holder must stall past its deadline without a takeover, so that only the expiry check can reject its write.
    row("expiry-unchecked", Kind::ProcessPause, Nemesis::PauseRandomNode, &[S1, L]),
    row("waiter-granted-unasked", Kind::ConcurrentAcquisition, Nemesis::None, &[S1, S2, L]),
    row("wall-clock-lease", Kind::LeaseExclusivity, Nemesis::ClockSkew, &[S1]),
    row("unpark-keeps-fence", Kind::FullLifecycle, Nemesis::None, &[S2, L]),
    row("complete-run-ignores-active", Kind::FullLifecycle, Nemesis::None, &[S3, L]),
    // The workload tries to delete each throwaway run while it is active.
    row("live-run-deletable", Kind::FullLifecycle, Nemesis::None, &[S3]),
    // Runs must end while workers still hold leases in them.
    row("cancel-does-not-fence", Kind::FullLifecycle, Nemesis::None, &[S2, S3, L]),
    // Claim requests must target several different runs.
    row("run-of-claim-ignored", Kind::FullLifecycle, Nemesis::None, &[S3, S4, L]),
    row("residual-overlaps", Kind::SplitCorrectness, Nemesis::None, &[S4]),
    row("op-log-forgotten", Kind::CheckpointFence, Nemesis::FlakyLinks, &[S5, L]),
    row("op-id-conflict-unchecked", Kind::CheckpointFence, Nemesis::None, &[S5]),
    row("op-log-after-lease", Kind::CheckpointFence, Nemesis::None, &[S5]),
    row("cursor-moves-back", Kind::CheckpointFence, Nemesis::None, &[S7, L]),
    row("cursor-leaves-range", Kind::SplitCorrectness, Nemesis::None, &[S7, L]),
    row("release-forgets-cursor", Kind::CheckpointFence, Nemesis::None, &[S7, S8, L]).failing(&[(ELLE, L)]),
    row("ack-before-sync", Kind::CrashRecovery, Nemesis::KillRandomNode, &[S8, S2, L]),
    row("ack-before-commit", Kind::FullPartition, Nemesis::PartitionRandomHalves, &[S8, S2, L]),
    // The node detects that acknowledged entries are missing, and stops.
    row("restart-drops-tail", Kind::CrashRecovery, Nemesis::KillRandomNode, &[S8, S2, L]).or(&[Check::Node]),
    // A new node catches up from a snapshot, and then receives retries of requests that other nodes have answered.
    row("snapshot-without-op-log", Kind::CheckpointFence, Nemesis::Membership, &[S5, S2, L]).or(&[Check::Node]),
    // A restarted node rebuilds its op logs from a snapshot.
    row("oplog-order-lost", Kind::CrashRecovery, Nemesis::KillRandomNode, &[]).or(&[Check::Digest, Check::Contract]),
    // The nodes compare their states after each restart, and log a difference as an error.
    row("entry-applied-differently", Kind::CrashRecovery, Nemesis::KillRandomNode, &[]).or(&[Check::Node]),
    of_contract("limit-off-by-one"),
    of_contract("lease-length-unchecked"),
    row("stale-read", Kind::AsymmetricPartition, Nemesis::PartitionAsymmetric, &[L, S7, S8, S2]),
    row("lease-based-read", Kind::FullPartition, Nemesis::PartitionRandomNode, &[L, S7, S8, S2]),
    // Gossip must be relayed through a third node, which needs a bridge partition. A run's first partition is
    // never a bridge.
    Planted {
        min_time_limit: 45,
        needs: Some(|plan| plan.has(|action| matches!(action, Action::StartPartition(PartitionShape::Bridge(_), _)))),
        ..row("gossip-own-facts-only", Kind::GossipConvergence, Nemesis::PartitionAsymmetric, &[G1, G2])
    },
    // A node that was cut off must exchange its old values before a push replaces them.
    // That is rare, so it needs many partitions.
    Planted {
        min_time_limit: 90,
        interval: Some(2),
        ..row("older-fact-overwrites", Kind::GossipConvergence, Nemesis::PartitionRandomNode, &[G1, G2])
    },
    // The leader must stay slow for longer than the 15 s that it has to hand over.
    Planted {
        min_time_limit: 22,
        needs: Some(|plan| {
            plan.has(|action| matches!(action, Action::SlowDisk(SlowNodes::One(FaultTarget::Leader(_)), 200..)))
        }),
        ..row("slow-leader-stays", Kind::ShardAcquisition, Nemesis::SlowDisk, &[A1])
    },
    of_narrow_links("heartbeats-behind-entries"),
    of_narrow_links("transfer-time-ignored"),
    // A node that finds durable writes missing refuses to start.
    always(row("journal-no-sync", Kind::CrashRecovery, Nemesis::PowerLoss, &[S8, S2, L]).or(&[Check::Node])),
    row("journal-no-folder-sync", Kind::CrashRecovery, Nemesis::PowerLoss, &[S8, S2, L]).or(&[Check::Node]),
    row("snapshot-no-sync", Kind::CrashRecovery, Nemesis::PowerLoss, &[S8, S2, L]).or(&[Check::Node]),
    Planted { nemesis: Nemesis::PowerLoss, ..of_scanner("scan-page-no-sync") },
    of_scanner("scan-checkpoint-before-store"),
    always(Planted { failing_seed: Some(842_242_047), ..of_scanner("scan-report-reads-orphans") }),
    of_scanner("scan-resumes-one-key-late"),
    of_scanner("scan-walks-by-names"),
    of_scanner("scan-keeps-refused-page"),
    Planted {
        needs: Some(restarts_between_retries),
        ..with_long_faults(row("backoff-uncapped", Kind::CrashRecovery, Nemesis::KillRandomNode, &[A2, A1]))
    },
    always(Planted { failing_seed: Some(697_609_101), ..of_waits("cancel-blocks-queue", 15) }),
    of_waits("release-wakes-no-waiter", 15),
    of_waits("watch-interval-grows", 30),
    // A follower must hear the leader, and be unable to respond.
    Planted {
        needs: Some(|plan| plan.has(|action| matches!(action, Action::StartPartition(PartitionShape::Mute(_), _)))),
        ..with_long_faults(row("ready-while-behind", Kind::AsymmetricPartition, Nemesis::PartitionAsymmetric, &[A4]))
    },
    row("job-split-skips-item", Kind::JobWithFailures, Nemesis::None, &[S4]),
    row("job-results-no-sync", Kind::JobWithFailures, Nemesis::PowerLoss, &[S4]),
    always(row(IGNORES_FENCE, Kind::Lock, Nemesis::None, &[S2])),
    // The item must be added again and claimed while its last owner still works.
    Planted { min_time_limit: 20, ..row("removal-ends-lease", Kind::Rebalance, Nemesis::None, &[S1]) },
];

const fn of_property(property: &'static str, name: &'static str, violates: &'static [Invariant]) -> Planted {
    Planted { property: Some(property), ..row(name, Kind::LeaseExclusivity, Nemesis::PauseRandomNode, violates) }
}

/// For each main property of the report, a bug that fails its row in Jepsen's default run.
pub const OF_PROPERTIES: &[Planted] = &[
    of_property("linearizability", "stale-read", &[L, S2, S7, S8]),
    of_property("fences", "fence-unchecked", &[S2]).failing(&[(CLOJURE, S2)]),
    of_property("gossip-convergence", "gossip-ignores-updates", &[G1]),
    of_property("gossip-speed", "gossip-too-rare", &[G2]),
    of_property("terminal-states", "done-is-acquirable", &[S3]).failing(&[(CLOJURE, S3)]),
    of_property("split-coverage", "split-drops-boundary", &[S4]).failing(&[(CLOJURE, S4)]),
    of_property("exactly-once", "scan-resumes-one-key-late", &[S9]),
    of_property("secrets", "scan-drops-last-finding", &[S9]),
];

/// The bugs whose nemesis the local tier lacks.
pub const ONLY_IN_JEPSEN: &[Planted] = &[
    // Clients that read from the wiped founder see a second cluster, which lacks their runs.
    row("lone-founder-starts-again", Kind::ShardAcquisition, Nemesis::Reconfigure, &[S8, L]),
];

/// The nemeses that are not needed to catch any planted bug, each with the reason for keeping it.
pub const WITHOUT_A_BUG: &[(Nemesis, &str)] = &[
    (
        Nemesis::ClockSkewStrong,
        "beyond the drift margin only fencing is safe, and fencing bugs also appear without skew: this nemesis checks that fencing \
         does not depend on clocks, and that lease overlap is then not reported",
    ),
    (
        Nemesis::DamageDisk,
        "the database drops corrupt records before our checksums are verified (`checksum-unchecked`): this nemesis checks that \
         a node detects the loss of acknowledged writes",
    ),
    (Nemesis::FaultPoints, "its faults have their own planted bugs; this nemesis aims them at exchanges in progress"),
    (Nemesis::PartitionRing, "simpler partitions expose the known bugs; this nemesis checks overlapping majorities"),
    (Nemesis::Combined, "each of its faults has its own planted bug; this nemesis looks for unknown bugs"),
];

/// Whether a planted bug is in the scanner rather than the nodes.
pub fn is_of_scanner(mutant: &str) -> bool {
    mutant.starts_with("scan-")
}

/// Whether a planted bug belongs to `gossipctl`.
pub fn is_job_bug(mutant: &str) -> bool {
    mutant.starts_with("job-")
}

/// Whether a bug is planted in the nodes, and not in the programs that use them.
pub fn is_node_bug(name: &str) -> bool {
    !is_of_scanner(name) && !is_job_bug(name) && name != IGNORES_FENCE
}

/// Whether Jepsen can plant a bug.
/// It does so in the nodes and their disks, in `gossip-scan work` and in the lock's storage.
pub fn can_plant_in_jepsen(name: &str) -> bool {
    !is_job_bug(name) && !["scan-report-reads-orphans", "scan-page-no-sync"].contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::Shape;

    #[test]
    fn every_workload_and_every_nemesis_is_needed_by_a_bug_or_says_why_not() {
        for &kind in Kind::ALL {
            assert!(ALL.iter().any(|row| row.workload == kind), "{}", kind.name());
        }
        for nemesis in Nemesis::matrix() {
            let excused = WITHOUT_A_BUG.iter().any(|(without, _)| *without == nemesis);
            assert_ne!(ALL.iter().any(|row| row.nemesis == nemesis), excused, "{}", nemesis.name());
        }
    }

    #[test]
    fn each_of_s1_to_s4_has_a_bug_that_make_test_checks() {
        for id in [S1, S2, S3, S4] {
            assert!(ALL.iter().any(|row| row.always && row.violates.contains(&id)), "{id}");
        }
    }

    #[test]
    fn a_bug_that_needs_a_fault_has_seeds_only_if_the_run_is_long_enough() {
        for bug in ALL.iter().filter(|bug| bug.needs.is_some()) {
            let has_seeds = |seconds: u64| {
                let lease_ms = bug.workload.lease_ms();
                let shape = Shape { nodes: 3, workers: 1, time_limit_ms: seconds * 1_000, lease_ms };
                let schedule = |seed| bug.planner(Planner::default()).build(bug.nemesis, seed, shape);
                bug.useful_seeds(0.., schedule).next().is_some()
            };
            assert_eq!([1, bug.min_time_limit].map(has_seeds), [false, true], "{}", bug.name);
        }
    }

    #[test]
    fn each_main_property_has_a_bug() {
        let properties: Vec<&str> = OF_PROPERTIES.iter().filter_map(|row| row.property).collect();
        assert_eq!(properties, gossip_check::guarantees::Property::MAIN.map(|main| main.id));
    }

    #[test]
    fn each_checker_of_jepsen_has_a_bug_that_it_must_find_itself() {
        let bugs = ALL.iter().filter(|bug| bug.is_for_jepsen()).chain(OF_PROPERTIES);
        let required: Vec<_> = bugs.flat_map(|bug| bug.checkers).collect();
        for row in [S1, S2, S3, S4].map(|id| (CLOJURE, id)).into_iter().chain([(KNOSSOS, L), (ELLE, L)]) {
            assert!(required.contains(&&row), "{row:?}");
        }
    }

    #[test]
    fn no_bug_is_listed_twice() {
        let mut names: Vec<&str> = ALL.iter().map(|row| row.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), ALL.len());
    }
}
