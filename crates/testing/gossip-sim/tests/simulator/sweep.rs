//! A short sweep at each fault level finds no violation, and has the expected coverage.

use gossip_check::history::OpType;
use gossip_check::judge::Validity;
use gossip_sim::call_kinds::CallKinds;
use gossip_sim::faults::Fault;
use gossip_sim::faults::options::{Length, Level};
use gossip_sim::reach::RunCoverage;
use gossip_sim::run::{Plan, run};
use gossip_sim::sweep::{LevelResult, Requirements, has_liveness_phase, mixed, sweep, verdict};
use gossip_testkit::sweep::Sweep;

fn passing_sweep(level: Level, seeds: u64) -> LevelResult {
    let plan = |seed| Plan { liveness: has_liveness_phase(seed), ..Plan::new(seed, level, mixed(seed)) };
    let result = sweep(level, &Sweep::of_seeds(1, seeds), plan);
    let failures: Vec<String> = result.failures.iter().map(|(plan, what)| format!("{plan}: {what}")).collect();
    assert!(failures.is_empty(), "{} of {seeds} seeds failed:\n{}", result.failed, failures.join("\n"));
    assert_eq!(result.seeds, seeds);
    assert_eq!(result.undecided, 0, "{:?}", result.unknown);
    assert_eq!(result.call_kinds.never_successful(), Vec::<&str>::new());
    assert!(result.applies > 100 * seeds, "only {} applies were checked", result.applies);
    assert_eq!(result.coverage.foreign(level), Vec::<&str>::new(), "faults that level {level} excludes");
    assert_eq!(result.unjudged(), Vec::<&str>::new(), "invariants were never checked: {:?}", result.judged);
    assert!(
        result.longest.iter().take(3).all(|(delay, _)| *delay > 0),
        "a delay was never measured: {:?}",
        result.longest
    );
    result
}

#[test]
#[ignore = "slow"]
fn level_1_passes_with_full_coverage() {
    let result = passing_sweep(Level::NoFaults, 120);
    assert_eq!(result.coverage.missing(Level::NoFaults), Vec::<&str>::new());
}

#[test]
#[ignore = "slow"]
fn level_2_passes() {
    let result = passing_sweep(Level::CommonFaults, 160);
    // A short sweep may miss a few rare events. `gossip-sim sweep` must reach all of them.
    let missing = result.coverage.missing(Level::CommonFaults);
    assert!(missing.len() <= 6, "never reached: {missing:?}");
}

#[test]
#[ignore = "slow"]
fn level_3_passes() {
    let result = passing_sweep(Level::AllFaults, 160);
    let missing = result.coverage.missing(Level::AllFaults);
    assert!(missing.len() <= 6, "never reached: {missing:?}");
}

#[test]
#[ignore = "slow"]
fn swarm_level_passes() {
    passing_sweep(Level::Swarm, 100);
}

#[test]
#[ignore = "slow"]
fn a_sweep_fails_for_excluded_faults_and_for_missing_coverage() {
    let excluded = |level: Level| Fault::ALL.iter().copied().filter(move |&fault| !level.faults().has(fault));
    assert_eq!(excluded(Level::NoFaults).count(), Fault::ALL.len());
    assert!(excluded(Level::CommonFaults).count() > 0 && excluded(Level::AllFaults).count() == 0);
    let none = Requirements { coverage: false, judged: false };
    for level in [Level::NoFaults, Level::CommonFaults] {
        let plain = || sweep(level, &Sweep::of_seeds(1, 1), |seed| Plan::new(seed, level, mixed(seed)));
        assert_eq!(verdict(&[plain()], none).0, Validity::True);
        let (found, messages) = verdict(&[plain()], Requirements { coverage: true, ..none });
        assert!(found == Validity::False && messages[0].contains("never reached"), "{messages:?}");
        for fault in excluded(level) {
            let mut result = plain();
            let mut reach = RunCoverage::default();
            reach.fault(fault);
            result.coverage.add(&reach);
            let (found, messages) = verdict(&[plain(), result], none);
            assert!(
                found == Validity::False && messages.concat().contains(fault.name()),
                "level {level}: {messages:?}"
            );
        }
    }
}

#[test]
fn a_kind_of_call_may_fail_throughout_one_seed_but_not_throughout_a_sweep() {
    // This seed sets the run's limit only before the first election.
    let plan = |seed| Plan::new(seed, Level::NoFaults, Length::Short);
    let mut results = [sweep(Level::NoFaults, &Sweep::of_seeds(186_083_410, 1), plan)];
    let verdict_of = |results: &[LevelResult]| verdict(results, Requirements { coverage: false, judged: false });
    assert_eq!(verdict_of(&results).0, Validity::True);

    let history = run(&plan(1)).history;
    let mut without_success = history.clone();
    without_success.retain(|op| op.f != "register" || op.typ != OpType::Ok);
    results[0].call_kinds = CallKinds::default();
    for _ in 0..20 {
        results[0].call_kinds.add(&without_success);
    }
    let (found, messages) = verdict_of(&results);
    assert_eq!(found, Validity::Unknown);
    assert!(messages[0].contains("never succeeded") && messages[0].contains("register"), "{messages:?}");

    results[0].call_kinds.add(&history);
    assert!(!results[0].call_kinds.never_successful().contains(&"register"));
}
