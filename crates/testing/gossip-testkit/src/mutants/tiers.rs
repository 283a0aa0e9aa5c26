//! Which tier must catch which planted bug. Each tier's tests read their entries from this table.
//!
//! Real nodes cannot show a bug that needs exact timing, two crashes in one election, an old copy of a disk or the
//! clocks of several machines. The history checker alone cannot show one that stops a node before a worker notices it.

use std::sync::LazyLock;

use gossip_check::guarantees::Invariant::{self, A1, A2, A3, A4, A5, G1, G2, L, S1, S2, S3, S4, S5, S6, S7, S8, S9};

use self::Tier::{History, Jepsen, Lifecycle, Machine, Nodes, Simulator, Stall, Test};
use super::{CLOJURE, ELLE, IGNORES_FENCE, KNOSSOS, Planted};
use crate::record::result::Check;
use crate::schedule::Nemesis::{
    self, ClockSkew, FlakyLinks, KillRandomNode, Membership, NarrowLinks, PartitionAsymmetric, PartitionRandomHalves,
    PartitionRandomNode, PauseRandomNode, PowerLoss, Reconfigure, SlowDisk,
};
use crate::schedule::{Action, FaultTarget, PartitionShape, Schedule, SlowNodes};
use crate::workload::Kind::{self, *};

/// A test that must catch a bug, and how the bug shows there.
#[derive(Clone, Copy, Debug)]
pub enum Tier {
    /// A run on real nodes: in the local tier, and in Jepsen if [`Planted::is_for_jepsen`].
    Nodes(Planted),
    /// A run that only Jepsen has.
    Jepsen(Planted),
    /// The core's simulator at this fault level. One of these rules must fail; spaces separate them.
    Simulator(u8, &'static str),
    /// The same, with only the history checker. It reports the first response that differs from the model, which may
    /// be a side effect of the bug.
    History(u8, &'static str),
    /// The core's simulator in liveness mode, with the guarantee that fails.
    Stall(&'static str),
    /// The state machine alone, beside the checker's model.
    Machine,
    /// The simulation of a cluster's life cycle, with words of its finding.
    Lifecycle(&'static str),
    /// A test with a set-up of its own, in this file below `crates`.
    Test(&'static str),
}

const CORE_GOSSIP: &str = "gossip-core/tests/gossip/mutants.rs";
const CORE_CONSENSUS: &str = "gossip-core/tests/consensus/mutants.rs";
const SIMULATOR_CHECKS: &str = "testing/gossip-sim/tests/simulator/mutants/table/planted.rs";
const SIMULATOR_UPGRADE: &str = "testing/gossip-sim/tests/simulator/upgrade.rs";
const SIMULATOR_SCAN: &str = "testing/gossip-sim/tests/simulator/scan.rs";
const SIMULATOR_COST: &str = "testing/gossip-sim/tests/simulator/cost.rs";
const CLIENT_CHECKS: &str = "testing/gossip-client-sim/src/table/scripts/nodes.rs";
const SERVICE_RIGHTS: &str = "gossip-worker/tests/service/rights.rs";

const NO_FAULTS: Nemesis = Nemesis::None;

/// The planted bugs by name. Those that only [`OF_PROPERTIES`] needs are there.
// The formatter would give each entry a line of its own, and make the table three times as long.
#[rustfmt::skip]
const BUGS: &[(&str, &[Tier])] = &[
    ("acquire-ignores-live-lease", &[
        Nodes(always(run(LeaseExclusivity, PauseRandomNode, &[S1, L])).failing(&[(KNOSSOS, L), (CLOJURE, S1)])),
        History(1, "S1"), Machine, Test(SIMULATOR_CHECKS), Test(CLIENT_CHECKS)]),
    ("fence-unchecked", &[Nodes(always(run(LeaseExclusivity, PauseRandomNode, &[S2, L]))), History(1, "L S1 S2"),
        Machine, Test(SIMULATOR_CHECKS)]),
    ("done-is-acquirable", &[Nodes(always(run(ShardAcquisition, NO_FAULTS, &[S3, L]))), History(1, "S3"), Machine,
        Test(SIMULATOR_CHECKS)]),
    ("split-drops-boundary", &[Nodes(always(run(SplitCorrectness, NO_FAULTS, &[S4]))), History(1, "S4"), Machine,
        Test(SIMULATOR_CHECKS)]),
    ("fence-not-raised-on-takeover", &[Nodes(run(LeaseExclusivity, PauseRandomNode, &[S2, L])), Simulator(1, "S2"),
        History(1, "S2"), Machine]),
    // The holder must stall past its deadline without a takeover, so that only the expiry check can reject its write.
    ("expiry-unchecked", &[Nodes(run(ProcessPause, PauseRandomNode, &[S1, L])), Simulator(1, "S1"), History(1, "S1 S2"),
        Machine]),
    // A waiter that is rejected again gets its response before the end of its wait.
    ("waiter-granted-unasked", &[Nodes(run(ConcurrentAcquisition, NO_FAULTS, &[S1, S2, L])),
        Simulator(1, "A3 applied-prefix"), History(1, "L S1 S3 S7")]),
    ("wall-clock-lease", &[Nodes(run(LeaseExclusivity, ClockSkew, &[S1])), Simulator(2, "S1 S6 lease-clock"),
        History(2, "S1")]),
    ("unpark-keeps-fence", &[Nodes(run(FullLifecycle, NO_FAULTS, &[S2, L])), Simulator(1, "S2"), History(1, "S2"),
        Machine]),
    ("complete-run-ignores-active", &[Nodes(run(FullLifecycle, NO_FAULTS, &[S3, L])), Simulator(1, "S3"),
        History(1, "L S3"), Machine]),
    // The workload tries to delete each throwaway run while it is active.
    ("live-run-deletable", &[Nodes(run(FullLifecycle, NO_FAULTS, &[S3])), Simulator(1, "S3"), History(1, "S2 S3"),
        Machine]),
    // Runs must end while workers still hold leases in them.
    ("cancel-does-not-fence", &[Nodes(run(FullLifecycle, NO_FAULTS, &[S2, S3, L])), Simulator(1, "S3"),
        History(1, "S3"), Machine]),
    // Claim requests must target several different runs.
    ("run-of-claim-ignored", &[Nodes(run(FullLifecycle, NO_FAULTS, &[S3, S4, L])), Simulator(1, "S1 S3 S4 state"),
        History(1, "L S1 S2 S3 S4"), Machine]),
    ("residual-overlaps", &[Nodes(run(SplitCorrectness, NO_FAULTS, &[S4])), Simulator(1, "S4"), History(1, "S4"),
        Machine]),
    ("op-log-forgotten", &[Nodes(run(CheckpointFence, FlakyLinks, &[S5, L])), History(1, "L S5"), Machine,
        Test(SIMULATOR_CHECKS)]),
    ("op-id-conflict-unchecked", &[Nodes(run(CheckpointFence, NO_FAULTS, &[S5])), Simulator(1, "S5"),
        History(1, "S4 S5"), Machine]),
    ("op-log-after-lease", &[Nodes(run(CheckpointFence, NO_FAULTS, &[S5])), Simulator(1, "S5"), History(1, "S5"),
        Machine]),
    ("cursor-moves-back", &[Nodes(run(CheckpointFence, NO_FAULTS, &[S7, L])), History(1, "S7"), Machine,
        Test(SIMULATOR_CHECKS)]),
    ("cursor-leaves-range", &[Nodes(run(SplitCorrectness, NO_FAULTS, &[S7, L])), Simulator(1, "S7"), History(1, "S7"),
        Machine]),
    ("release-forgets-cursor", &[Nodes(run(CheckpointFence, NO_FAULTS, &[S7, S8, L]).failing(&[(ELLE, L)])),
        Simulator(1, "S7"), History(1, "S2 S7"), Machine]),
    ("ack-before-sync", &[Nodes(run(CrashRecovery, KillRandomNode, &[S8, S2, L])), Simulator(2, "disk"),
        Test(CLIENT_CHECKS)]),
    // A registered run that was lost appears in no final read.
    ("ack-before-commit", &[Nodes(run(FullPartition, PartitionRandomHalves, &[S8, S2, L])),
        Simulator(1, "applied-prefix"), History(1, "S2 S3 S6 S8")]),
    // The node detects that acknowledged entries are missing, and stops.
    ("restart-drops-tail", &[Nodes(run(CrashRecovery, KillRandomNode, &[S8, S2, L]).or(&[Check::Node])),
        Simulator(2, "applied-prefix stopped"), History(2, "S1 S2 S3 S7")]),
    // A new node catches up from a snapshot, and then receives retries of requests that other nodes have answered.
    ("snapshot-without-op-log", &[Nodes(run(CheckpointFence, Membership, &[S5, S2, L]).or(&[Check::Node])),
        History(2, "S1 S2 S3 S5"), Machine, Test(SIMULATOR_CHECKS)]),
    // A restarted node rebuilds its op logs from a snapshot.
    ("oplog-order-lost", &[Nodes(run(CrashRecovery, KillRandomNode, &[]).or(&[Check::Digest, Check::Contract])),
        Machine]),
    // The nodes compare their states after each restart, and log a difference as an error.
    ("entry-applied-differently", &[Nodes(run(CrashRecovery, KillRandomNode, &[]).or(&[Check::Node])),
        Test(CLIENT_CHECKS)]),
    ("limit-off-by-one", &[Nodes(of_contract()), Simulator(1, "S1"), History(1, "S1"), Machine]),
    ("lease-length-unchecked", &[Nodes(of_contract()), Machine, Test(SIMULATOR_CHECKS)]),
    // A stale listing can also omit a shard that the operator needs to finish the run.
    ("stale-read", &[Nodes(run(AsymmetricPartition, PartitionAsymmetric, &[L, S7, S8, S2])),
        Simulator(2, "L S3 S6 S7 S8"), History(2, "L S2 S3 S6 S7 S8")]),
    ("lease-based-read", &[Nodes(run(FullPartition, PartitionRandomNode, &[L, S7, S8, S2])), Simulator(2, "L S3 S7 S8"),
        History(2, "L S2 S3 S7 S8")]),
    // Gossip must be relayed through a third node, which needs a bridge partition. A run's first partition is
    // never a bridge.
    ("gossip-own-facts-only", &[
        Nodes(Planted { min_time_limit: 45, needs: Some(has_bridge),
            ..run(GossipConvergence, PartitionAsymmetric, &[G1, G2]) }),
        Simulator(2, "G1"), History(2, "G1"), Test(CORE_GOSSIP)]),
    // A node that was cut off must exchange its old values before a push replaces them.
    // That is rare, so it needs many partitions.
    // A node that accepted an outdated metadata entry may forward it.
    // Its peers reject that message, which fails a simulator assertion.
    ("older-fact-overwrites", &[
        Nodes(Planted { min_time_limit: 90, interval: Some(2),
            ..run(GossipConvergence, PartitionRandomNode, &[G1, G2]) }),
        Simulator(2, "G1 panic"), History(2, "G1"), Test(CORE_GOSSIP)]),
    // The leader must stay slow for longer than the 15 s that it has to hand over.
    ("slow-leader-stays", &[
        Nodes(Planted { min_time_limit: 22, needs: Some(slows_the_leader), ..run(ShardAcquisition, SlowDisk, &[A1]) }),
        Stall("A1")]),
    ("heartbeats-behind-entries", &[Nodes(of_narrow_links()), Stall("A5")]),
    ("transfer-time-ignored", &[Nodes(of_narrow_links()), Stall("A5")]),
    // A node that finds durable writes missing refuses to start.
    ("journal-no-sync", &[Nodes(always(run(CrashRecovery, PowerLoss, &[S8, S2, L]).or(&[Check::Node])))]),
    ("journal-no-folder-sync", &[Nodes(run(CrashRecovery, PowerLoss, &[S8, S2, L]).or(&[Check::Node]))]),
    ("snapshot-no-sync", &[Nodes(run(CrashRecovery, PowerLoss, &[S8, S2, L]).or(&[Check::Node]))]),
    ("scan-page-no-sync", &[Nodes(Planted { nemesis: PowerLoss, ..of_scanner() })]),
    ("scan-checkpoint-before-store", &[Nodes(of_scanner()), Test(SIMULATOR_SCAN)]),
    ("scan-report-reads-orphans", &[Nodes(always(Planted { failing_seed: Some(842_242_047), ..of_scanner() })),
        Test(SIMULATOR_SCAN)]),
    ("scan-resumes-one-key-late", &[Nodes(of_scanner()), Test(SIMULATOR_CHECKS)]),
    ("scan-walks-by-names", &[Nodes(of_scanner()), Test(SIMULATOR_SCAN)]),
    ("scan-keeps-refused-page", &[Nodes(of_scanner()), Test(SIMULATOR_SCAN)]),
    ("backoff-uncapped", &[
        Nodes(Planted { needs: Some(restarts_between_retries),
            ..with_long_faults(run(CrashRecovery, KillRandomNode, &[A2, A1])) })]),
    ("cancel-blocks-queue", &[Nodes(always(Planted { failing_seed: Some(697_609_101), ..of_waits(15) })), Stall("A3")]),
    ("release-wakes-no-waiter", &[Nodes(of_waits(15)), Stall("A3")]),
    ("watch-interval-grows", &[Nodes(of_waits(30))]),
    // A follower must hear the leader, and be unable to respond.
    ("ready-while-behind", &[
        Nodes(Planted { needs: Some(mutes_a_follower),
            ..with_long_faults(run(AsymmetricPartition, PartitionAsymmetric, &[A4])) }),
        Stall("A4")]),
    ("job-split-skips-item", &[Nodes(run(JobWithFailures, NO_FAULTS, &[S4]))]),
    ("job-results-no-sync", &[Nodes(run(JobWithFailures, PowerLoss, &[S4]))]),
    (IGNORES_FENCE, &[Nodes(always(run(Lock, NO_FAULTS, &[S2])))]),
    // The item must be added again and claimed while its last owner still works.
    ("removal-ends-lease", &[Nodes(Planted { min_time_limit: 20, ..run(Rebalance, NO_FAULTS, &[S1]) }), Machine]),
    // Clients that read from the wiped founder see a second cluster, which lacks their runs.
    ("lone-founder-starts-again", &[Jepsen(run(ShardAcquisition, Reconfigure, &[S8, L])), Lifecycle("VIOLATION")]),
    ("expiry-off-by-one", &[Simulator(1, "S1 state"), History(1, "L S1 S2"), Machine]),
    ("split-moves-cursor", &[Simulator(1, "S7"), History(1, "S7"), Machine]),
    ("end-counts-as-inside", &[Simulator(1, "S4 S7"), History(1, "S4 S7"), Machine]),
    ("limit-counts-expired", &[Simulator(1, "state"), History(1, "L"), Machine]),
    ("active-shard-skippable", &[Simulator(1, "S3"), History(1, "S3"), Machine]),
    ("failed-run-undeletable", &[Simulator(1, "state"), History(1, "L"), Machine]),
    ("failed-run-reads-cancelled", &[Simulator(1, "S3"), History(1, "S3"), Machine]),
    ("holder-counts-from-answer", &[Simulator(2, "S1"), History(2, "S1")]),
    // Lost entries can also keep a run from finishing.
    ("set-back-unnoticed", &[Simulator(3, "S6 applied-prefix leader-per-term log-matching stopped panic")]),
    ("ended-run-forgotten", &[History(1, "S8"), Machine, Test(SIMULATOR_CHECKS)]),
    ("lease-clock-restarts", &[History(2, "S1"), Test(SIMULATOR_CHECKS)]),
    ("takeover-uncompared", &[Stall("A5")]),
    ("election-timeout-fixed", &[Stall("A1")]),
    ("follower-abandoned", &[Stall("A2")]),
    ("wait-ends-late", &[Stall("A3")]),
    ("wait-ends-early", &[Stall("A3")]),
    ("outsider-believed", &[Lifecycle("it exited")]),
    ("cluster-unchecked", &[Lifecycle("took effect in another cluster")]),
    ("change-commit-not-stored", &[Lifecycle("had no leader"), Test(CORE_CONSENSUS)]),
    ("lock-fence-restarts", &[Machine]),
    ("quota-ignores-metadata", &[Machine]),
    ("ceiling-stops-runs", &[Machine]),
    ("growth-charged-to-cluster", &[Machine]),
    ("dropped-grant-forgotten", &[Machine]),
    ("retention-deletes-live-run", &[Machine]),
    ("command-before-level", &[Machine, Test(SIMULATOR_CHECKS)]),
    ("claims-ignore-turns", &[Machine, Test(SIMULATOR_UPGRADE)]),
    ("read-context-reused", &[Test(CORE_CONSENSUS)]),
    ("vote-not-persisted", &[Test(SIMULATOR_CHECKS)]),
    ("recovery-sees-a-hole", &[Test(SIMULATOR_CHECKS)]),
    ("entries-joined-unfollowed", &[Test(CORE_CONSENSUS)]),
    ("campaigns-while-installing", &[Test(CORE_CONSENSUS)]),
    ("empty-learner-votes", &[Test(CORE_CONSENSUS), Test(SIMULATOR_CHECKS)]),
    ("removed-leader-stays", &[Test(CORE_CONSENSUS)]),
    ("level-raised-unasked", &[Test(SIMULATOR_UPGRADE)]),
    ("format-before-level", &[Test(SIMULATOR_UPGRADE)]),
    ("restore-keeps-fences", &[Test(SIMULATOR_CHECKS)]),
    ("checksum-unchecked", &[Test(SIMULATOR_CHECKS)]),
    ("lives-share-incarnations", &[Test(CORE_GOSSIP)]),
    ("refutation-keeps-incarnation", &[Test(CORE_GOSSIP)]),
    ("no-local-health", &[Test(CORE_GOSSIP)]),
    ("no-stall-detection", &[Test(CORE_GOSSIP)]),
    ("hearsay-confirms", &[Test(CORE_GOSSIP)]),
    ("nack-forgets-helper", &[Test(CORE_GOSSIP)]),
    ("death-believed-unheard", &[Test(CORE_GOSSIP)]),
    ("dead-are-heard", &[Test(CORE_GOSSIP)]),
    ("suspicion-ignores-confirmations", &[Test(CORE_GOSSIP)]),
    ("stop-and-wait", &[Test(SIMULATOR_COST)]),
    ("member-listed-twice", &[Test(CLIENT_CHECKS)]),
    ("tenant-unchecked", &[Test(SERVICE_RIGHTS)]),
];

/// Each entry of the table, with the name of its bug.
pub fn entries() -> impl Iterator<Item = (&'static str, Tier)> {
    BUGS.iter().flat_map(|(name, tiers)| tiers.iter().map(|tier| (*name, *tier)))
}

/// All planted bugs that the local tests must catch.
pub static ALL: LazyLock<Vec<Planted>> = LazyLock::new(|| {
    let local = |(name, tier)| if let Nodes(run) = tier { Some(Planted { name, ..run }) } else { None };
    entries().filter_map(local).collect()
});

/// The bugs whose nemesis the local tier lacks.
pub static ONLY_IN_JEPSEN: LazyLock<Vec<Planted>> = LazyLock::new(|| {
    let of_jepsen = |(name, tier)| if let Jepsen(run) = tier { Some(Planted { name, ..run }) } else { None };
    entries().filter_map(of_jepsen).collect()
});

const fn of_property(property: &'static str, name: &'static str, violates: &'static [Invariant]) -> Planted {
    Planted { name, property: Some(property), ..run(LeaseExclusivity, PauseRandomNode, violates) }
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

/// [`ALL`] adds the bug's name.
const fn run(workload: Kind, nemesis: Nemesis, violates: &'static [Invariant]) -> Planted {
    Planted {
        name: "",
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
const fn of_scanner() -> Planted {
    run(ScanExactlyOnce, NO_FAULTS, &[S9, S6])
}

/// A bug that only the contract load reaches. The Jepsen tier has no such load.
const fn of_contract() -> Planted {
    Planted { min_time_limit: 30, ..run(ShardAcquisition, NO_FAULTS, &[]).or(&[Check::Contract]) }
}

const fn always(run: Planted) -> Planted {
    Planted { always: true, ..run }
}

/// A bug that delays a queued caller or a watcher. Only a wait that ends within the run is checked.
const fn of_waits(min_time_limit: u64) -> Planted {
    Planted { min_time_limit, ..run(ShardAcquisition, NO_FAULTS, &[A3]) }
}

/// A bug that causes an election during a large write. The run must include the largest one.
const fn of_narrow_links() -> Planted {
    Planted { min_time_limit: 20, ..run(ShardAcquisition, NarrowLinks, &[A5]) }
}

const fn with_long_faults(run: Planted) -> Planted {
    Planted { min_time_limit: 50, interval: Some(14), ..run }
}

/// With an unlimited backoff, peers retry a killed node after 15 s and then after 31 s.
/// One node must return soon after the first of these, and early enough for the run to observe the second.
fn restarts_between_retries(schedule: &Schedule) -> bool {
    let [kill, start, ..] = &schedule.steps[..] else { return false };
    matches!(&kill.action, Action::Kill(victims) if victims.len() == 1)
        && (16_500..=19_500).contains(&(start.at_ms - kill.at_ms))
}

fn has_bridge(schedule: &Schedule) -> bool {
    schedule.has(|action| matches!(action, Action::StartPartition(PartitionShape::Bridge(_), _)))
}

fn slows_the_leader(schedule: &Schedule) -> bool {
    schedule.has(|action| matches!(action, Action::SlowDisk(SlowNodes::One(FaultTarget::Leader(_)), 200..)))
}

fn mutes_a_follower(schedule: &Schedule) -> bool {
    schedule.has(|action| matches!(action, Action::StartPartition(PartitionShape::Mute(_), _)))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use gossip_core::mutants::Mutant;

    use super::*;
    use crate::schedule::{Planner, Shape};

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
        let mut names: Vec<&str> = BUGS.iter().map(|(name, _)| *name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), BUGS.len());
    }

    #[test]
    fn some_tier_catches_each_bug_of_the_core() {
        let names: Vec<&str> =
            entries().map(|(name, _)| name).chain(OF_PROPERTIES.iter().map(|bug| bug.name)).collect();
        for mutant in Mutant::ALL {
            assert!(names.contains(&mutant.name()), "{} has no entry", mutant.name());
        }
    }

    #[test]
    fn a_test_of_its_own_names_its_bug() {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for (name, tier) in entries() {
            let Test(file) = tier else { continue };
            let source = std::fs::read_to_string(crates.join(file)).unwrap();
            let mutant = Mutant::ALL.iter().find(|mutant| mutant.name() == name).unwrap();
            assert!(source.contains(name) || source.contains(&format!("{mutant:?}")), "{file} lacks {name}");
        }
    }
}
