//! Recordings with log indexes are judged by replaying the log through the model.

use gossip_check::history::Map;
use gossip_check::judge::{Options, Validity, judge};
use gossip_check::replay::replay;
use gossip_sim::faults::options::Level;
use gossip_sim::run::{Plan, run};
use gossip_sim::sweep::mixed;

#[test]
fn honest_runs_are_replayed_as_a_whole_and_found_right() {
    let mut wrong = Vec::new();
    for level in [Level::Sunny, Level::Stormy, Level::Radioactive] {
        for seed in 1..=60 {
            let plan = Plan { judged: false, ..Plan::new(seed, level, mixed(seed)) };
            let outcome = run(&plan);
            // The judge learns from the history whether clock rates left the drift margin.
            let found = replay(&outcome.history, false).expect("it is a history");
            let found = found.unwrap_or_else(|| panic!("{plan}: an answer has no log index"));
            wrong.extend(found.broken.iter().take(1).map(|why| format!("{plan}: {} {}", why.id, why.message)));
            wrong.extend(found.unsure.iter().take(1).map(|what| format!("{plan}: not followed: {what}")));
        }
    }
    assert!(wrong.is_empty(), "{} wrong\n{}", wrong.len(), wrong.join("\n"));
}

/// As in a run during which nodes of the last release answer.
#[test]
fn honest_runs_without_log_indexes_pass_the_search() {
    let mut wrong = Vec::new();
    for level in [Level::Sunny, Level::Stormy, Level::Radioactive] {
        for seed in 1..=60 {
            let plan = Plan { judged: false, ..Plan::new(seed, level, mixed(seed)) };
            let mut history = run(&plan).history;
            history.iter_mut().for_each(|op| op.ext = Map::new());
            let verdict = judge(&history, &Options::default()).expect("it is a history");
            let found = verdict.linearizability.as_ref().expect("it was searched");
            assert_eq!(found.checker, "wgl");
            wrong.extend(verdict.violations().next().map(|(id, why)| format!("{plan}: {id} {}", why.message)));
            assert!(verdict.validity == Validity::True || !wrong.is_empty(), "{plan}: {verdict:?}");
        }
    }
    assert!(wrong.is_empty(), "{} wrong\n{}", wrong.len(), wrong.join("\n"));
}
