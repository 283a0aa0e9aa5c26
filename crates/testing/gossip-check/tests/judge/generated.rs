//! Generated histories are linearizable and must pass. With one wrong response they must fail at that response.

use std::time::Duration;

use gossip_check::history::{Op, OpType, Value};
use gossip_check::judge::{Findings, Options, Validity, judge};
use gossip_check::search::Partitions;
use gossip_check::wgl::{Limits, Outcome, check};

use crate::synthetic::generate::{self, Shape};
use crate::synthetic::{Register, RegisterInput, RegisterOutput};

const SHAPE: Shape = Shape { seed: 0, shards: 3, clients: 4, operations: 240, lost: 20 };

fn checked(ops: &[Op]) -> Findings {
    Partitions::new(ops).unwrap().search(Limits::default())
}

/// The positions of the responses with this operation and outcome.
fn answers(ops: &[Op], f: &str, typ: OpType) -> Vec<usize> {
    (0..ops.len()).filter(|i| ops[*i].f == f && ops[*i].typ == typ).collect()
}

fn add(op: &mut Op, key: &str, by: i64) {
    let value = op.value.some(key).and_then(Value::as_i64).unwrap();
    op.value = std::mem::take(&mut op.value).with(key, value + by);
}

#[test]
#[ignore = "slow"]
fn valid_histories_pass() {
    for seed in 0..300 {
        let ops = generate::shards(&Shape { seed, ..SHAPE });
        let checked = checked(&ops);
        assert_eq!(checked.validity(), Validity::True, "seed {seed}: {:?}", checked.broken);
        let entries = generate::register(&Shape { seed, ..SHAPE });
        let outcome = check(&Register::default(), &entries, Limits::default());
        assert!(matches!(outcome, Outcome::Linearizable(_)), "seed {seed}: {outcome:?}");
    }
}

#[test]
fn generated_history_covers_all_operations_and_outcomes() {
    let ops = generate::shards(&Shape { operations: 2_000, ..SHAPE });
    for f in ["acquire", "renew", "checkpoint", "release", "read-shard"] {
        assert!(!answers(&ops, f, OpType::Ok).is_empty(), "no {f} was answered");
    }
    assert!(ops.iter().any(|op| op.typ == OpType::Info), "no answer was lost");
    assert!(ops.iter().any(|op| op.typ == OpType::Fail), "nothing was refused");
    assert_eq!(ops.iter().filter(|op| op.typ == OpType::Invoke).count(), 2_002);
}

/// The position of the invocation that belongs to this response.
fn invoked(ops: &[Op], answered: usize) -> usize {
    ops[..answered].iter().rposition(|op| op.process == ops[answered].process).unwrap()
}

/// Corrupts one response for each seed. The violation must point at it, or at a response that overlaps its call.
fn assert_corruption_is_found(f: &str, corrupt: impl Fn(&mut Op)) {
    // A first response may contradict nothing.
    let histories = (0..).map(|seed| (seed, generate::shards(&Shape { seed, shards: 1, lost: 0, ..SHAPE })));
    for (seed, mut ops) in histories.filter(|(_, ops)| answers(ops, f, OpType::Ok).len() > 1).take(100) {
        let answers = answers(&ops, f, OpType::Ok);
        let corrupted = answers[answers.len() / 2 + seed as usize % (answers.len() / 2)];
        corrupt(&mut ops[corrupted]);
        let checked = checked(&ops);
        let [anomaly] = &checked.broken[..] else { panic!("seed {seed}: {:?}", checked.broken) };
        let stuck = *anomaly.violation.ops.last().unwrap() as usize;
        assert!((invoked(&ops, corrupted)..=corrupted).contains(&stuck), "seed {seed}: {stuck} and not {corrupted}");
    }
}

#[test]
#[ignore = "slow"]
fn a_wrong_fence_or_lease_clock_is_found() {
    assert_corruption_is_found("read-shard", |op| add(op, "fence", 100));
    assert_corruption_is_found("acquire", |op| add(op, "fence", 100));
    assert_corruption_is_found("acquire", |op| add(op, "granted", -1_000_000));
}

#[test]
fn a_read_that_forgets_the_cursor_is_found() {
    // The shard must have a cursor by then. Before the first checkpoint, nil would be correct.
    for seed in 0..100 {
        let mut ops = generate::shards(&Shape { seed, lost: 0, shards: 1, ..SHAPE });
        let Some(corrupted) = answers(&ops, "read-shard", OpType::Ok).pop() else { continue };
        assert!(ops[corrupted].value.some("cursor").is_some());
        ops[corrupted].value = std::mem::take(&mut ops[corrupted].value).with("cursor", Value::Nil);
        assert_eq!(checked(&ops).validity(), Validity::False, "seed {seed}");
    }
}

#[test]
fn wrong_register_reads_are_found() {
    for seed in 0..100 {
        let mut entries = generate::register(&Shape { seed, ..SHAPE });
        let is_read = |i: &usize| entries[*i].input == RegisterInput::Read && entries[*i].answered.is_some();
        let corrupted = (0..entries.len()).filter(is_read).nth(seed as usize % 20).unwrap();
        entries[corrupted].output = Some(RegisterOutput::Read(Some(99)));
        match check(&Register::default(), &entries, Limits::default()) {
            Outcome::Illegal(failure) => assert_eq!(failure.stuck, corrupted),
            other => panic!("seed {seed}: {other:?}"),
        }
    }
}

#[test]
fn parallel_search_is_deterministic() {
    let shape = Shape { shards: 40, operations: 12_000, lost: 1, ..SHAPE };
    let mut ops = generate::shards(&shape);
    assert_eq!(checked(&ops).validity(), Validity::True);
    for corrupted in answers(&ops, "read-shard", OpType::Ok).into_iter().step_by(500) {
        add(&mut ops[corrupted], "fence", 100);
    }
    let first = checked(&ops);
    let second = checked(&ops);
    assert!(first.broken.len() > 3);
    assert_eq!(first, second);
    assert!(first.broken.is_sorted_by_key(|a| a.violation.ops.last()));
}

#[test]
fn search_timeout_is_unknown_with_a_note() {
    let shape = Shape { shards: 1, clients: 10, operations: 4000, ..SHAPE };
    let limits = Limits { time: Duration::ZERO, ..Limits::default() };
    let verdict = judge(&generate::shards(&shape), &Options { limits, replay: false, ..Options::default() }).unwrap();
    assert_eq!(verdict.validity, Validity::Unknown);
    assert_eq!(verdict.linearizability().note.as_deref(), Some("gave up: shard s000 out of time"));
}
