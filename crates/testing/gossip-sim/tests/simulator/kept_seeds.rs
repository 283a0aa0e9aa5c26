//! Regression seeds for fixed bugs. A build with planted bugs checks that each seed still fails
//! with its bug reintroduced, because a change to the random choices can make a seed miss the bug.
//!
//! To find new seeds, run this for a few minutes:
//! `gossip-sim sweep --unjudged --length normal --levels LEVEL --mutant NAME`.
//!
//! `lives-share-incarnations` and `campaigns-while-installing` are too rare for that. The core has a test of each.

use gossip_core::mutants::{Mutant as M, Planted};
use gossip_sim::faults::options::Length;
use gossip_sim::faults::options::Level::{self, AllFaults, CommonFaults};
use gossip_sim::run::{Outcome, Plan, run};

/// A bug, its fault level, its seeds, and the start of its violation message.
type Row = (M, Level, &'static [u64], &'static str);

const KEPT: [Row; 2] = [
    (M::EntriesJoinedUnfollowed, CommonFaults, &[142], "stopped: "),
    (M::EntriesJoinedUnfollowed, AllFaults, &[509], "stopped: "),
];

fn play(seed: u64, level: Level, planted: Planted) -> Outcome {
    run(&Plan { planted, ..Plan::new(seed, level, Length::Normal) })
}

#[test]
fn regression_seeds_pass() {
    for (bug, level, seeds, _) in KEPT {
        for &seed in seeds {
            let outcome = play(seed, level, Planted::NONE);
            assert!(outcome.stats.applies > 0, "level {level} seed {seed} applied nothing");
            assert!(outcome.violation.is_none(), "{}, level {level} seed {seed}: {:?}", bug.name(), outcome.violation);
        }
    }
}

/// In this seed two of five nodes are down, and a crash made the others forget that a promotion was committed.
#[test]
fn a_new_node_counts_towards_the_majority_only_once_it_knows_that_it_votes() {
    assert_eq!(play(1_022_961_912, AllFaults, Planted::NONE).violation, None);
}

/// In this seed the leader's clock runs 60 % fast, so the holders' lease intervals may overlap.
#[test]
fn clock_skew_of_a_stopped_node_is_recorded_in_the_history() {
    assert_eq!(run(&Plan::new(261_243_945, AllFaults, Length::Short)).violation, None);
}

#[test]
fn a_retry_in_the_first_millisecond_is_recorded_as_a_retry() {
    assert_eq!(run(&Plan::new(300_074_920, CommonFaults, Length::Short)).violation, None);
}

#[test]
fn a_paused_run_is_finished_although_the_leaders_clock_is_slow() {
    assert_eq!(run(&Plan::new(7_100_002_977, AllFaults, Length::Short)).violation, None);
}

#[test]
fn a_learner_that_is_cut_off_stops_redirecting_workers_to_a_dead_leader() {
    let plan = Plan { scan: true, liveness: true, ..Plan::new(1_610_586_780, AllFaults, Length::Normal) };
    assert_eq!(run(&plan).violation, None);
}

#[test]
fn a_leader_that_is_being_removed_stops_handing_over_to_a_node_whose_entries_are_lost() {
    let plan = Plan { liveness: true, ..Plan::new(800_290_216, AllFaults, Length::Normal) };
    assert_eq!(run(&plan).violation, None);
}

#[cfg(feature = "mutants")]
mod mutants {
    use super::*;

    /// About one normal-length seed in a hundred finds this bug at fault level 2.
    #[test]
    fn a_reused_read_context_causes_a_stale_read() {
        for seed in [233, 326, 357] {
            let plan = Plan::new(seed, CommonFaults, Length::Normal);
            assert_eq!(run(&plan).violation, None, "{plan}");
            let violation = run(&Plan { planted: M::ReadContextReused.into(), ..plan }).violation;
            assert_eq!(violation.map(|violation| violation.rule.name()), Some("S8"), "seed {seed}");
        }
    }

    #[test]
    fn every_seed_fails_with_its_bug_reintroduced() {
        std::panic::set_hook(Box::new(|_| {}));
        let mut missed = Vec::new();
        for (bug, level, seeds, words) in KEPT {
            for &seed in seeds {
                let message = play(seed, level, Planted::from(bug)).violation.map(|violation| violation.to_string());
                if !message.as_ref().is_some_and(|message| message.starts_with(words)) {
                    missed.push(format!("{}, level {level} seed {seed}: {message:?}", bug.name()));
                }
            }
        }
        let _ = std::panic::take_hook();
        assert!(missed.is_empty(), "these seeds no longer reach their bug; find new ones:\n{}", missed.join("\n"));
    }
}

/// In this seed every node's disk is full and the workers have finished,
/// so the event queue empties before the fault phase ends.
#[test]
fn the_fault_phase_ends_although_no_node_is_running() {
    assert_eq!(run(&Plan::new(2_096_255_328, AllFaults, Length::Normal)).violation, None);
}
