//! Histories that the model itself makes: as they are, and with one wrong answer each. Both the replay and the search judge them.

use gossip_check::history::{Op, OpType, Process, Value, number};
use gossip_check::judge::{Options, Validity, Verdict, judge};
use gossip_check::model::generate::ModelService;
use gossip_check::service::{Answer, Ask, Cursor, Grant, Held, Id, Range, Request, Root, Write};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const STEPS: usize = 300;
const LEASE_MS: u64 = 500;

/// One client after the other calls a service that does what the model says.
struct Load {
    random: ChaCha8Rng,
    model: ModelService,
    ops: Vec<Op>,
    /// Of the lease clock, and of the recorder.
    now_ms: i64,
    sent: Vec<Request>,
    grants: Vec<Grant>,
}

fn history(seed: u64) -> Vec<Op> {
    let mut load = Load {
        random: ChaCha8Rng::seed_from_u64(seed),
        model: ModelService::default(),
        ops: Vec::new(),
        now_ms: 1_000,
        sent: Vec::new(),
        grants: Vec::new(),
    };
    let root = |name: &str, start: &[u8], end: &[u8]| Root {
        shard: name.into(),
        range: Range { start: start.into(), end: end.into() },
        metadata: [].into(),
    };
    load.call(Ask::CreateRun { metadata: [].into() });
    load.call(Ask::Register { shards: vec![root("a", &[], &[0x80]), root("b", &[0x80], &[])], start: true });
    load.call(Ask::DeleteRun);
    load.sent.pop();
    for _ in 0..STEPS {
        let ask = load.draw();
        let again = load.sent.choose(&mut load.random).cloned();
        match again.filter(|_| load.random.random_range(0..20) == 0) {
            Some(request) => load.send(request),
            None => load.call(ask),
        }
        if load.random.random_range(0..10) == 0 {
            load.read();
        }
    }
    load.call(Ask::CancelRun { reason: "enough".into() });
    load.call(Ask::FailRun { reason: "too late".into() });
    load.read();
    load.call(Ask::DeleteRun);
    number(&mut load.ops);
    load.ops
}

impl Load {
    fn draw(&mut self) -> Ask {
        let worker: Id = format!("w{}", self.random.random_range(0..3)).into();
        let shards: Vec<Id> = self.model.service.run("", "r").unwrap().shards.keys().cloned().collect();
        let shard = shards.choose(&mut self.random).unwrap().clone();
        let held = self.grants.choose(&mut self.random).cloned();
        let (key, token) = ([self.random.random::<u8>()].into(), [7].into());
        let Some(grant) = held.filter(|_| self.random.random_range(0..4) > 0) else {
            return match self.random.random_range(0..40) {
                0..12 => Ask::Claim { worker, lease_ms: LEASE_MS },
                12..15 => Ask::Unpark { shard },
                15 => Ask::CompleteRun,
                16 => Ask::StartRun,
                _ => Ask::Acquire { shard, worker, lease_ms: LEASE_MS },
            };
        };
        let write = match self.random.random_range(0..20) {
            0..10 => Write::Checkpoint(Cursor { key, token }),
            10..14 => Write::Renew { lease_ms: LEASE_MS },
            14 => Write::Release,
            15 => Write::Complete(None),
            16 => Write::Park { reason: "odd".into() },
            17 => Write::SplitReplace { cuts: vec![key] },
            _ => Write::SplitResidual { at: key },
        };
        Ask::Write(Held { shard: grant.shard, worker: grant.worker, fence: grant.fence }, write)
    }

    fn call(&mut self, ask: Ask) {
        let op_id = format!("{:032x}", self.ops.len()).into();
        self.send(Request { tenant: "".into(), run: "r".into(), op_id, ask });
    }

    fn exchange(&mut self, f: &str, value: Value) -> Option<Answer> {
        self.now_ms += self.random.random_range(2..40);
        let invoke = Op::new(Process::Client(0), OpType::Invoke, f, value, self.now_ms * 1_000_000);
        let (completion, answer) = self.model.complete(invoke.clone());
        self.ops.extend([invoke, completion]);
        answer
    }

    fn send(&mut self, request: Request) {
        if let Some(Answer::Granted(grant)) = self.exchange(request.ask.name(), request.to_value()) {
            self.grants.push(grant);
        }
        self.sent.push(request);
    }

    fn read(&mut self) {
        self.exchange("read-run", Value::map([("run", "r")]));
    }
}

fn judged(ops: &[Op], replay: bool) -> Verdict {
    let verdict = judge(ops, &Options { replay, ..Options::default() }).unwrap();
    assert_eq!(verdict.linearizability.as_ref().unwrap().checker, if replay { "replay" } else { "wgl" });
    verdict
}

#[test]
fn what_the_model_did_is_right() {
    for (seed, replay) in (0..100).flat_map(|seed| [(seed, true), (seed, false)]) {
        let verdict = judged(&history(seed), replay);
        assert_eq!(verdict.validity, Validity::True, "seed {seed}: {:?}", verdict.violations().next());
    }
}

#[test]
fn the_search_passes_whichever_answers_are_lost() {
    for seed in 0..300 {
        let (mut ops, mut random) = (history(seed), ChaCha8Rng::seed_from_u64(seed));
        // Without the deletion, after which a lost call might make the run again.
        ops.truncate(ops.len() - 2);
        for call in ops[6..].chunks_mut(2).filter(|_| random.random_range(0..5) == 0) {
            call[1] = Op { typ: OpType::Info, index: call[1].index, ..call[0].clone() };
        }
        let verdict = judged(&ops, false);
        assert_eq!(verdict.validity, Validity::True, "seed {seed}: {:?}", verdict.violations().next());
    }
}

/// Corrupts the answer that `pick` chooses in each history. Both the replay and the search must report it under `id`.
fn breaks(id: &str, what: &str, pick: impl Fn(&[Op]) -> Option<usize>, spoil: impl Fn(&mut Op)) {
    let mut tried = 0;
    for seed in 0..60 {
        let mut ops = history(seed);
        let Some(at) = pick(&ops) else { continue };
        ops.truncate(at + 1);
        spoil(&mut ops[at]);
        for replay in [true, false] {
            let verdict = judged(&ops, replay);
            let found: Vec<_> = verdict.violations().collect();
            let is_named = found.iter().any(|(of, found)| *of == id && found.ops.last() == Some(&ops[at].index));
            assert!(is_named, "{what}, seed {seed}, replay {replay}: {found:?}");
            assert_eq!(verdict.validity, Validity::False);
        }
        tried += 1;
    }
    assert!(tried > 5, "{what} was tried in {tried} histories");
}

fn is_repeated(op: &Op) -> bool {
    op.ext.get("log").is_some_and(|log| log.get("effect").is_some_and(|effect| Some(effect) != log.get("index")))
}

#[test]
fn each_wrong_answer_breaks_its_promise() {
    let other = |value: &Value| match value {
        Value::Int(number) => Value::Int(number - 1_000),
        Value::Vec(items) => Value::Vec(items[..items.len() - 1].to_vec()),
        Value::Map(_) => value.clone().with("start", "0001").with("token", "08"),
        other => Value::from(format!("{}00", other.name().unwrap())),
    };
    for (f, key, id) in [
        ("acquire", "fence", "S2"),
        ("claim", "fence", "S2"),
        ("unpark", "fence", "S2"),
        ("acquire", "end", "S4"),
        ("acquire", "deadline", "S1"),
        ("renew", "granted", "S1"),
        ("renew", "deadline", "S1"),
        ("split-replace", "children", "S4"),
        ("split-residual", "residual", "S4"),
        ("read-run", "status", "S3"),
        ("acquire", "cursor", "S7"),
    ] {
        // The search blames a child's wrong cursor on the split.
        let is_of_child = |op: &Op| key == "cursor" && op.value.get("shard").unwrap().to_string().contains('~');
        let is_one = |op: &Op| {
            op.typ == OpType::Ok && op.f == f && op.value.some(key).is_some() && !is_repeated(op) && !is_of_child(op)
        };
        let spoil = |op: &mut Op| op.value = op.value.clone().with(key, other(op.value.some(key).unwrap()));
        breaks(id, &format!("{f} with another {key}"), |ops| ops.iter().rposition(is_one), spoil);
    }
}

#[test]
fn each_success_that_must_be_a_refusal_breaks_its_promise() {
    for (f, reason, id) in [
        ("acquire", "lease-held", "S1"),
        ("renew", "lease-expired", "S1"),
        ("checkpoint", "fence-mismatch", "S2"),
        ("acquire", "shard-terminal", "S3"),
        ("acquire", "shard-parked", "S3"),
        ("unpark", "shard-not-parked", "S3"),
        ("start-run", "run-not-open", "S3"),
        ("complete-run", "run-unfinished", "S3"),
        ("fail-run", "run-ended", "S3"),
        ("delete-run", "run-not-ended", "S3"),
        ("split-residual", "split-point-invalid", "S4"),
        ("checkpoint", "cursor-regression", "S7"),
        ("checkpoint", "cursor-out-of-range", "S7"),
    ] {
        let is_one = |op: &Op| op.f == f && op.reason().as_deref() == Some(reason);
        breaks(
            id,
            reason,
            |ops| ops.iter().position(is_one),
            |op| {
                let log = op.ext.get("log").unwrap().clone();
                op.value = op.value.clone().with("granted", log.get("clock").cloned());
                for (key, value) in [("fence", 1_000), ("deadline", 1_000_000)] {
                    if op.value.get(key).is_none() {
                        op.value = op.value.clone().with(key, Value::Int(value));
                    }
                }
                op.ext.set("log", log.clone().with("effect", log.get("index").cloned()));
                (op.typ, op.error) = (OpType::Ok, None);
            },
        );
    }
}

#[test]
fn what_is_forgotten_breaks_its_promise() {
    let refuse = |reason| move |op: &mut Op| *op = Op { typ: OpType::Fail, ..op.clone() }.with_error(reason, "");
    let first =
        |is_one: fn(&Op) -> bool| move |ops: &[Op]| ops.iter().position(|op| op.typ == OpType::Ok && is_one(op));
    breaks("S5", "an op id", first(is_repeated), refuse("lease-expired"));
    breaks("S8", "a run", first(|op| op.f == "read-run"), refuse("run-not-found"));
    breaks("S8", "a shard", first(|op| op.f == "acquire"), refuse("shard-not-found"));
}

#[test]
fn a_key_that_is_missing_in_an_answer_is_an_error_of_the_file() {
    for (typ, key) in [(OpType::Ok, "fence"), (OpType::Fail, "error")] {
        let mut ops = history(1);
        let at = ops.iter().position(|op| op.f == "acquire" && op.typ == typ).unwrap();
        (ops[at].value, ops[at].error) = (ops[at - 1].value.clone(), None);
        let error = judge(&ops, &Options::default()).unwrap_err();
        assert_eq!((error.index, error.field.as_deref()), (Some(ops[at].index), Some(key)));
    }
}
