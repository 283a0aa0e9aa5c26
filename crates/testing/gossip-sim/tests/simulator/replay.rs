//! Histories with log indexes are checked by replaying the log through the model.

use gossip_check::history::Map;
use gossip_check::judge::{Options, Validity, judge};
use gossip_check::replay::replay;
use gossip_sim::faults::options::Level;
use gossip_sim::run::{Plan, run};
use gossip_sim::sweep::mixed;

#[test]
#[ignore = "slow"]
fn correct_runs_pass_the_log_replay() {
    let mut failures = Vec::new();
    for level in [Level::NoFaults, Level::CommonFaults, Level::AllFaults] {
        for seed in 1..=60 {
            let plan = Plan { judged: false, ..Plan::new(seed, level, mixed(seed)) };
            let outcome = run(&plan);
            // The checker learns from the history whether clock rates exceeded the drift margin.
            let found = replay(&outcome.history, false).expect("the history is well-formed");
            let found = found.unwrap_or_else(|| panic!("{plan}: a response has no log index"));
            failures.extend(found.broken.iter().take(1).map(|why| format!("{plan}: {why:?}")));
            failures.extend(found.unsure.iter().take(1).map(|what| format!("{plan}: undecided: {what}")));
        }
    }
    assert!(failures.is_empty(), "{} failures\n{}", failures.len(), failures.join("\n"));
}

/// Nodes of the previous release send no log indexes.
#[test]
#[ignore = "slow"]
fn correct_runs_without_log_indexes_pass_the_linearizability_search() {
    let mut failures = Vec::new();
    for level in [Level::NoFaults, Level::CommonFaults, Level::AllFaults] {
        for seed in 1..=60 {
            let plan = Plan { judged: false, ..Plan::new(seed, level, mixed(seed)) };
            let mut history = run(&plan).history;
            history.iter_mut().for_each(|op| op.ext = Map::new());
            let verdict = judge(&history, &Options::default()).expect("the history is well-formed");
            assert!(!verdict.is_replayed);
            failures.extend(verdict.violations().next().map(|(id, why)| format!("{plan}: {id} {}", why.message)));
            assert!(verdict.validity == Validity::True || !failures.is_empty(), "{plan}: {verdict:?}");
        }
    }
    assert!(failures.is_empty(), "{} failures\n{}", failures.len(), failures.join("\n"));
}
