//! `gossip-sim machine`: on random histories, the state machine and the checker's model give the same responses
//! and hold the same state, across snapshots.

use std::process::Command;

use gossip_core::coordination::Rejection;
use gossip_core::mutants::Planted;
use gossip_sim::machine::{Plan, Report, fills_cluster, run};

use crate::model::refusals;

fn thorough_sweep(seeds: u64, operations: u64) -> Report {
    let mut report = Report::default();
    for seed in 0..seeds {
        let plan = Plan { seed, operations, is_thorough: true, planted: Planted::NONE };
        run(&plan, &mut report).unwrap_or_else(|violation| panic!("{plan:?}: {violation}"));
    }
    report
}

/// The exit code and the output of `gossip-sim machine`.
fn machine(arguments: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_gossip-sim"));
    let output = command.env_clear().arg("machine").args(arguments.split_whitespace()).output().expect("it starts");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
#[ignore = "slow"]
fn random_histories_agree_with_the_model_and_reach_every_outcome() {
    let report = thorough_sweep(800, 250);
    assert_eq!(report.missing(), Vec::<String>::new());
    for reason in refusals().iter().map(Rejection::reason) {
        assert!(report.outcomes.keys().any(|(_, outcome)| *outcome == reason), "{reason} never occurred");
    }
    let rare: Vec<_> =
        report.outcomes.iter().filter(|((_, outcome), times)| *outcome == "OK" && **times < 20).collect();
    assert!(rare.is_empty(), "these operations hardly ever succeeded: {rare:?}");
}

#[test]
#[ignore = "slow"]
fn long_histories_agree_with_the_model() {
    thorough_sweep(20, 2_500);
}

#[test]
#[ignore = "slow"]
fn accepted_runs_finish_in_a_full_cluster_and_no_tenant_stops_another() {
    let mut report = Report::default();
    for seed in (0..).filter(|seed| fills_cluster(*seed)).take(12) {
        let plan = Plan { seed, operations: 0, is_thorough: false, planted: Planted::NONE };
        run(&plan, &mut report).unwrap_or_else(|violation| panic!("{plan:?}: {violation}"));
    }
    for outcome in [
        ("claim", "allowance"),
        ("claim", "SHARD_TERMINAL"),
        ("renew", "SHARD_TERMINAL"),
        ("checkpoint", "quota.tenant_ceiling"),
        ("checkpoint", "quota.ceiling"),
        ("join-pool", "quota.ceiling"),
        ("set-run-limit", "quota.ceiling"),
    ] {
        assert!(report.outcomes.contains_key(&outcome), "{outcome:?} never occurred");
    }
}

#[test]
fn a_seed_replays_exactly_however_thoroughly_it_is_checked() {
    let first = machine("--replay --seed 5");
    assert!(first.0 == Some(0) && first.1.lines().count() > 100, "{first:?}");
    assert_eq!(machine("--replay --seed 5"), first);
    assert_eq!(machine("--replay --seed 5 --thorough"), first);
    assert_ne!(machine("--replay --seed 6").1.lines().nth(50), first.1.lines().nth(50));
}

#[test]
fn a_sweep_that_misses_an_outcome_does_not_pass() {
    let (code, output) = machine("--seeds 2");
    assert!(
        code == Some(2) && output.contains("never occurred") && output.ends_with("\nUNKNOWN\n"),
        "{code:?} {output}"
    );
}

#[cfg(feature = "mutants")]
mod mutants {
    use gossip_testkit::mutants::{Tier, entries};

    use super::*;

    #[test]
    fn the_machine_mode_catches_each_planted_bug_of_the_state_machine() {
        for (mutant, _) in entries().filter(|(_, tier)| matches!(tier, Tier::Machine)) {
            let (code, found) = machine(&format!("--seeds 5000 --mutant {mutant}"));
            assert!(code == Some(1) && !found.starts_with("VIOLATION panic"), "{mutant}: {found}");
            let (_, replay) = found.rsplit_once(" machine").expect("a command to replay the seed");
            let replay = replay.strip_suffix("\nFAIL\n").expect("the verdict comes last");
            println!("{}", replay.trim());
            let (code, replayed) = machine(replay);
            assert!(code == Some(1) && replayed.ends_with(&found), "{replay} gave {replayed}");
        }
    }
}
