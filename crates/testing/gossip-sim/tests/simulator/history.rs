//! A history that is written and read back gets the same verdict as its run.

use std::collections::{BTreeMap, BTreeSet};

use gossip_check::history::{Op, OpType, Process, Value, read_str, write};
use gossip_check::judge::{Options, judge};
use gossip_sim::faults::options::Level;
use gossip_sim::run::{Plan, run};
use gossip_sim::sweep::mixed;

/// Seeds 42 and 90 have clocks beyond the drift margin, so leases overlap. The checker must see from the history that
/// this is allowed.
const SEEDS: [u64; 8] = [42, 90, 4, 8, 12, 16, 20, 24];

#[test]
fn a_history_that_is_read_back_gets_the_same_verdict() {
    let mut skewed = 0;
    let mut beyond_margin = 0;
    for seed in SEEDS {
        let outcome = run(&Plan::new(seed, Level::AllFaults, mixed(seed)));
        assert_eq!(outcome.violation, None, "seed {seed}");
        let mut bytes = Vec::new();
        write(&mut bytes, &outcome.history).expect("writing to memory succeeds");
        let text = String::from_utf8(bytes).expect("EDN is text");
        let read = read_str(&text).expect("the history can be read back");
        assert_eq!(read, outcome.history, "seed {seed}");
        let before = judge(&outcome.history, &Options::default()).expect("the history is well-formed");
        let after = judge(&read, &Options::default()).expect("the history is well-formed");
        assert_eq!(before, after, "seed {seed}");
        skewed += usize::from(read.iter().any(|op| op.process == Process::Nemesis && op.f == "skew"));
        beyond_margin += usize::from(!after.rates_are_sane);
    }
    assert!(
        skewed >= 6 && (1..8).contains(&beyond_margin),
        "{skewed} histories have skewed clocks, {beyond_margin} exceed the drift margin"
    );
}

#[test]
#[ignore = "slow"]
fn faults_are_recorded_under_the_names_that_all_tiers_use() {
    let mut recorded: Vec<String> = Vec::new();
    for seed in (4..200).step_by(4) {
        let outcome = run(&Plan::new(seed, Level::AllFaults, mixed(seed)));
        recorded.extend(outcome.history.iter().filter(|op| op.process == Process::Nemesis).map(|op| op.f.to_string()));
    }
    let names =
        ["kill", "start", "pause", "resume", "start-partition", "stop-partition", "skew", "grow", "shrink", "heal"];
    for name in names {
        assert!(recorded.iter().any(|f| f == name), "no :{name} in fifty histories");
    }
}

/// The operation and run of a successful response that refers to a run.
fn answered(op: &Op) -> Option<(&str, &str)> {
    let run = op.value.get("run").and_then(Value::as_str).filter(|_| op.typ == OpType::Ok)?;
    Some((op.f.as_str(), run))
}

#[test]
#[ignore = "slow"]
fn reads_of_runs_under_load_and_every_step_of_a_creation_are_recorded() {
    let mut recorded: BTreeMap<String, u32> = BTreeMap::new();
    for seed in (4..400).step_by(4) {
        let outcome = run(&Plan::new(seed, Level::CommonFaults, mixed(seed)));
        let heal = outcome.history.iter().position(|op| op.f == "heal").expect("the fault phase ended");
        let mut creation_ids = BTreeSet::new();
        let mut registered = BTreeMap::new();
        let mut note = |what: &str| *recorded.entry(what.to_owned()).or_default() += 1;

        for op in &outcome.history[..heal] {
            if op.typ == OpType::Ok && op.value.get("stale").is_some() {
                note(if op.f == "read-run" { "stale read-run" } else { "stale read-shard" });
                continue;
            }
            let Some((f, run)) = answered(op) else { continue };
            let id = op.value.get("op-id").and_then(Value::as_str);
            match f {
                "read-run" => note("read-run"),
                "create-run" | "register" | "start-run" => {
                    note(f);
                    if !creation_ids.insert(id.expect("an op id")) && run.starts_with('d') {
                        note("retried creation of a temporary run");
                    } else if f == "register" && registered.insert(run, id).is_some_and(|first| first != id) {
                        note("register, second step");
                    }
                }
                _ => {}
            }
        }
    }

    let names = [
        "read-run",
        "stale read-run",
        "stale read-shard",
        "create-run",
        "start-run",
        "register, second step",
        "retried creation of a temporary run",
    ];
    assert!(names.iter().all(|name| recorded.get(*name).is_some_and(|&count| count >= 3)), "{recorded:?}");
}

#[test]
fn a_call_that_definitely_failed_but_took_effect_is_a_violation() {
    fn op_id(op: &Op) -> Option<&str> {
        op.value.get("op-id").and_then(Value::as_str)
    }
    let took_effect =
        |op: &&Op| op.ext.get("unheard").and_then(Value::items).is_some_and(|entries| !entries.is_empty());
    // The history, and the completion of a call that was made once, got no response, and took effect.
    let found = (1..200).find_map(|seed| {
        let history = run(&Plan::new(seed, Level::CommonFaults, mixed(seed))).history;
        let completion = history.iter().filter(took_effect).find_map(|call| {
            let same: Vec<usize> = (0..history.len()).filter(|&at| op_id(&history[at]) == op_id(call)).collect();
            (same.len() == 2 && history[same[1]].typ == OpType::Info).then(|| same[1])
        })?;
        Some((history, completion))
    });
    let (mut history, completion) = found.expect("some seed has such a call");
    let violations = |history: &[Op]| -> Vec<String> {
        let verdict = judge(history, &Options::default()).expect("the history is well-formed");
        verdict.violations().map(|(id, violation)| format!("{id}: {}", violation.message)).collect()
    };
    assert_eq!(violations(&history), Vec::<String>::new());
    history[completion].typ = OpType::Fail;
    let found = violations(&history);
    assert!(found.iter().any(|text| text.starts_with("L: the call took effect")), "{found:?}");
}
