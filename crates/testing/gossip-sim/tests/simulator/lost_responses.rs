//! Lost and duplicated responses never make the checker reject a correct history,
//! and they do not hide a wrong response.

use std::collections::HashMap;

use gossip_check::history::{Map, Op, OpType, Process, Value, calls, number};
use gossip_check::judge::{Options, Validity, Verdict, judge};
use gossip_sim::faults::options::Level;
use gossip_sim::run::{Plan, run};
use gossip_sim::sweep::mixed;
use gossip_testkit::rng::Stream;

/// Set `GOSSIP_LOST_RESPONSE_SEEDS` for a longer search.
fn seeds() -> u64 {
    std::env::var("GOSSIP_LOST_RESPONSE_SEEDS").map_or(24, |seeds| seeds.parse().expect("a number of seeds"))
}

fn correct_history(seed: u64) -> Vec<Op> {
    let level = [Level::NoFaults, Level::CommonFaults, Level::AllFaults][seed as usize % 3];
    run(&Plan { judged: false, ..Plan::new(seed, level, mixed(seed)) }).history
}

/// How many calls in a thousand are sent twice, and how many lose their response.
#[derive(Clone, Copy, Debug)]
struct Damage {
    duplicated: u64,
    lost: u64,
}

/// Doubles all log indexes, so that a duplicate has an entry right after the original's. A read sees both.
fn with_room_in_the_log(mut op: Op, is_second: bool) -> Op {
    let Some(mut log) = op.ext.get("log").cloned() else { return op };
    let is_odd = is_second || op.f.starts_with("read-");
    for key in ["index", "status-index", "effect"] {
        if let Some(index) = log.get(key).and_then(Value::as_i64) {
            log = log.with(key, 2 * index + i64::from(is_odd && key != "effect"));
        }
    }
    op.ext.set("log", log);
    op
}

/// The history as a recorder would see it that cannot read the log, and whose network duplicates and loses messages.
fn damaged(history: &[Op], seed: u64, damage: Damage) -> Vec<Op> {
    let mut random = Stream::new(seed, "lost responses");
    let mut happens = |per_thousand| random.next_u64() % 1_000 < per_thousand;
    let mut replaced: HashMap<usize, Vec<Op>> = HashMap::new();
    for (call, copy) in calls(history).expect("the history is well-formed").iter().zip(1_000_000..) {
        let invoke = Op { ext: Map::new(), ..call.invoke.clone() };
        let unanswered = Op { typ: OpType::Info, ..invoke.clone() };
        let is_mutation = call.op_id().is_some();
        let is_final = call.input("final?").is_some();
        let attempts = if is_mutation && happens(damage.duplicated) { 2 } else { 1 };
        for (attempt, process) in [invoke.process, Process::Client(copy)].into_iter().take(attempts).enumerate() {
            replaced.entry(call.at).or_default().push(Op { process, ..invoke.clone() });
            let Some((at, completion)) = call.completed_at.zip(call.completion) else { continue };
            let completion = if !is_final && happens(damage.lost) {
                Op { time: completion.time, ..unanswered.clone() }
            } else {
                with_room_in_the_log(completion.clone(), attempt == 1)
            };
            replaced.entry(at).or_default().push(Op { process, ..completion });
        }
    }
    let each = history.iter().enumerate().flat_map(|(at, op)| replaced.remove(&at).unwrap_or_else(|| vec![op.clone()]));
    let mut ops: Vec<Op> = each.collect();
    number(&mut ops);
    ops
}

fn verdict(ops: &[Op]) -> Verdict {
    judge(ops, &Options::default()).expect("the history is well-formed")
}

#[test]
#[ignore = "slow"]
fn a_correct_history_never_fails() {
    let mut failures = Vec::new();
    let mut verdicts: HashMap<Validity, u64> = HashMap::new();
    for seed in 1..=seeds() {
        let history = correct_history(seed);
        for (duplicated, lost) in [(0, 0), (0, 3), (0, 30), (300, 30), (1_000, 100), (100, 300)] {
            let damage = Damage { duplicated, lost };
            let verdict = verdict(&damaged(&history, seed, damage));
            *verdicts.entry(verdict.validity).or_default() += 1;
            let first = verdict.violations().next();
            failures.extend(first.map(|(id, why)| format!("seed {seed}, {damage:?}: {id} {}", why.message)));
        }
    }
    println!("{verdicts:?}");
    assert!(failures.is_empty(), "{} failures\n{}", failures.len(), failures.join("\n"));
    assert!(verdicts[&Validity::True] > seeds(), "too few histories were decided: {verdicts:?}");
}

/// Each grant gets an unanswered second attempt, which may take effect at any later time if the first was rejected.
#[test]
fn unanswered_attempts_do_not_hide_a_reused_fence() {
    let (mut tried, mut missed) = (0, Vec::new());
    for seed in (3..=seeds()).step_by(3) {
        let mut ops = damaged(&correct_history(seed), seed, Damage { duplicated: 1_000, lost: 0 });
        let is_copy = |op: &Op| op.process >= Process::Client(1_000_000) && op.is_client();
        ops.retain(|op| !is_copy(op) || matches!(&op.f[..], "acquire" | "claim"));
        for op in ops.iter_mut().filter(|op| is_copy(op) && op.typ != OpType::Invoke) {
            (op.typ, op.ext) = (OpType::Info, Map::new());
        }
        let is_new = |log: &Value| log.get("index") == log.get("effect");
        let is_grant = |op: &&mut Op| matches!(&op.f[..], "acquire" | "claim") && op.ext.get("log").is_some_and(is_new);
        let Some(grant) = ops.iter_mut().filter(is_grant).nth(5) else { continue };
        let fence = grant.value.get("fence").and_then(Value::as_i64).expect("a grant has a fence");
        grant.value = grant.value.clone().with("fence", fence - 1);
        tried += 1;
        let verdict = verdict(&ops);
        let is_missed = verdict.violations().all(|(id, _)| id.id() != "S2");
        missed.extend(is_missed.then_some((seed, verdict.linearizability().clone())));
    }
    assert!(tried > 4 && missed.is_empty(), "missed in {missed:?} of {tried} histories");
}
