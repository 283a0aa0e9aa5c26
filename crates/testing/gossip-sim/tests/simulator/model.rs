//! The model accepts each response of the real state machine, and fails if any wrong rejection is substituted for it.

use gossip_check::model::Quotas as Allowed;
use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::*;
use gossip_core::mutants::Planted;
use gossip_sim::invariants::model::{Model, check_validation};

const ALLOWED: Allowed = Allowed { runs: 2, shards: 9 };
const LEASE: u64 = 1_000;

fn shard(name: &str) -> ShardId {
    ShardId::parse("shard", name).expect("a valid name")
}

pub(crate) fn worker(name: &str) -> WorkerId {
    WorkerId::parse("worker", name).expect("a valid name")
}

fn spec(name: &str, start: &str, end: &str) -> ShardSpec {
    ShardSpec { shard: shard(name), range: Range::new(start.as_bytes(), end.as_bytes()), metadata: name.into() }
}

fn lease(name: &str, holder: &str, fence: u64) -> LeaseRef {
    LeaseRef { shard: shard(name), worker: worker(holder), fence: Fence(fence) }
}

fn cursor(at: &str) -> Cursor {
    Cursor { key: at.as_bytes().into(), token: vec![7] }
}

fn keys(all: &[&str]) -> Vec<Box<[u8]>> {
    all.iter().map(|key| key.as_bytes().into()).collect()
}

fn items(all: &[&str]) -> Vec<Item> {
    all.iter().map(|item| Item(item.as_bytes().into())).collect()
}

fn acquire(name: &str, holder: &str) -> Op {
    Op::Acquire { shard: shard(name), worker: worker(holder), lease_ms: LEASE }
}

fn checkpoint(name: &str, holder: &str, fence: u64, at: &str) -> Op {
    Op::Checkpoint { lease: lease(name, holder, fence), cursor: cursor(at) }
}

fn replace(cuts: &[&str]) -> Op {
    Op::SplitReplace { lease: lease("b", "w1", 1), cuts: keys(cuts) }
}

fn residual(at: &str) -> Op {
    Op::SplitResidual { lease: lease("a", "w1", 1), at: at.as_bytes().into() }
}

fn register(shards: Vec<ShardSpec>, start: bool) -> Op {
    Op::RegisterShards { shards, start }
}

fn reason() -> String {
    "enough".to_owned()
}

/// The calls in order: run, op id, operation and expected reason, which is empty for a success.
fn scenario() -> Vec<(&'static str, u128, Op, &'static str)> {
    let create = || Op::CreateRun { metadata: vec![3] };
    let claim = || Op::Claim { worker: worker("w2"), lease_ms: LEASE };
    let lock = || Op::Lock { name: Item(vec![0]), worker: worker("w1"), lease_ms: LEASE, waited_ms: 0 };
    let wide = (0..6).map(|n| spec(&format!("n{n}"), &format!("{n}"), &format!("{n}a"))).collect::<Vec<_>>();

    vec![
        ("r", 1, Op::StartRun, "RUN_NOT_FOUND"),
        ("r", 2, Op::DeleteRun, "RUN_NOT_FOUND"),
        ("r", 3, create(), ""),
        ("r", 3, create(), ""),
        ("r", 3, Op::StartRun, "OP_ID_CONFLICT"),
        ("r", 4, create(), "RUN_EXISTS"),
        ("q", 5, create(), ""),
        ("p", 6, create(), "LIMIT_EXCEEDED"),
        ("r", 7, register(vec![spec("a", "a", "m"), spec("a", "n", "o")], false), "SHARD_EXISTS"),
        ("r", 7, register(vec![spec("a", "a", "m"), spec("b", "l", "o")], false), "SHARD_OVERLAP"),
        ("r", 7, register(vec![spec("a", "a", "m"), spec("b", "m", "")], false), ""),
        ("r", 8, register(vec![spec("c", "", "b")], false), "SHARD_OVERLAP"),
        ("r", 8, register(vec![spec("c", "b", "a")], false), "INVALID_ARGUMENT"),
        ("q", 9, register(wide.clone(), false), ""),
        ("q", 10, register(vec![spec("x", "x", "y"), spec("y", "y", "z")], false), "LIMIT_EXCEEDED"),
        ("r", 11, acquire("a", "w1"), "RUN_NOT_STARTED"),
        ("r", 11, Op::CompleteRun, "RUN_NOT_STARTED"),
        ("r", 12, Op::StartRun, ""),
        ("r", 13, register(vec![spec("c", "", "a")], false), "RUN_NOT_OPEN"),
        ("r", 14, acquire("z", "w1"), "SHARD_NOT_FOUND"),
        ("r", 15, acquire("a", "w1"), ""),
        ("r", 16, acquire("a", "w1"), "LEASE_HELD"),
        ("r", 17, acquire("b", "w1"), ""),
        ("r", 18, claim(), "NO_SHARD_FREE"),
        ("r", 19, Op::CompleteRun, "RUN_UNFINISHED"),
        ("r", 20, Op::DeleteRun, "RUN_NOT_ENDED"),
        ("r", 21, Op::Unpark { shard: shard("a") }, "SHARD_NOT_PARKED"),
        ("r", 22, checkpoint("a", "w1", 2, "c"), "FENCE_MISMATCH"),
        ("r", 22, checkpoint("a", "w2", 1, "c"), "NOT_OWNER"),
        ("r", 22, checkpoint("a", "w1", 1, "m"), "CURSOR_OUT_OF_RANGE"),
        ("r", 22, checkpoint("a", "w1", 1, "c"), ""),
        ("r", 22, checkpoint("a", "w1", 1, "d"), "OP_ID_CONFLICT"),
        ("r", 23, checkpoint("a", "w1", 1, "b"), "CURSOR_REGRESSION"),
        ("r", 24, Op::Renew { lease: lease("a", "w1", 1), lease_ms: LEASE }, ""),
        ("r", 24, Op::Renew { lease: lease("a", "w1", 1), lease_ms: 1 }, "INVALID_ARGUMENT"),
        ("r", 25, residual("c"), "SPLIT_POINT_INVALID"),
        ("r", 25, residual("m"), "SPLIT_POINT_INVALID"),
        ("r", 25, residual("k"), ""),
        ("r", 26, replace(&["p", "p"]), "SPLIT_POINT_INVALID"),
        ("r", 26, replace(&["p"]), "LIMIT_EXCEEDED"),
        ("r", 27, Op::Park { lease: lease("a", "w1", 1), reason: reason() }, ""),
        ("r", 28, acquire("a", "w2"), "SHARD_PARKED"),
        ("r", 28, Op::Unpark { shard: shard("a") }, ""),
        ("r", 29, Op::Release { lease: lease("b", "w1", 1) }, ""),
        ("r", 30, Op::Release { lease: lease("b", "w1", 1) }, "LEASE_EXPIRED"),
        ("r", 31, claim(), ""),
        ("r", 32, Op::Complete { lease: lease("a", "w2", 3), cursor: Some(cursor("d")) }, ""),
        ("r", 33, acquire("a", "w2"), "SHARD_TERMINAL"),
        ("r", 40, Op::SetRunLimit { limit: Some(0) }, ""),
        ("r", 41, acquire("b", "w1"), "LEASE_HELD"),
        ("r", 41, Op::SetRunLimit { limit: Some(1) }, ""),
        ("r", 42, acquire("b", "w1"), ""),
        ("r", 43, claim(), "NO_SHARD_FREE"),
        ("r", 43, Op::Skip { shard: shard("b") }, "SHARD_NOT_PARKED"),
        ("r", 43, Op::Park { lease: lease("b", "w1", 2), reason: reason() }, ""),
        ("r", 44, Op::Skip { shard: shard("b") }, ""),
        ("r", 44, Op::Skip { shard: shard("b") }, ""),
        ("r", 45, Op::Skip { shard: shard("b") }, "SHARD_TERMINAL"),
        ("q", 34, Op::FailRun { reason: reason() }, ""),
        ("q", 35, acquire("n0", "w1"), "RUN_ENDED"),
        ("q", 36, Op::DeleteRun, ""),
        ("q", 36, Op::DeleteRun, ""),
        ("q", 36, Op::DeleteRun, ""),
        ("r", 36, Op::DeleteRun, "OP_ID_CONFLICT"),
        ("r", 37, Op::CancelRun { reason: "x".repeat(1_025) }, "LIMIT_EXCEEDED"),
        ("r", 37, Op::CancelRun { reason: reason() }, ""),
        ("r", 3, Op::DeleteRun, "OP_ID_CONFLICT"),
        ("r", 38, Op::DeleteRun, ""),
        ("p", 50, Op::CreatePool { metadata: vec![3], items: items(&["a", "a"]) }, "SHARD_EXISTS"),
        ("p", 50, Op::CreatePool { metadata: vec![3], items: items(&["a"]) }, ""),
        ("p", 51, Op::CompleteRun, "WRONG_RUN_KIND"),
        ("p", 51, Op::AddItems { items: Vec::new() }, "INVALID_ARGUMENT"),
        ("p", 51, Op::RemoveItems { items: items(&["a", "b"]) }, "SHARD_NOT_FOUND"),
        // The tenant's deleted runs reached fence 3.
        ("p", 51, acquire("a", "w1"), ""),
        ("p", 52, Op::RemoveItems { items: items(&["a"]) }, ""),
        ("p", 52, Op::AddItems { items: items(&["a"]) }, "OP_ID_CONFLICT"),
        ("p", 53, Op::ReportItem { lease: lease("a", "w1", 4), reason: reason() }, ""),
        ("p", 54, Op::Release { lease: lease("a", "w1", 4) }, ""),
        ("p", 54, Op::Release { lease: lease("a", "w1", 4) }, "SHARD_NOT_FOUND"),
        ("p", 55, Op::SetRunRetention { retention_ms: Some(999) }, "INVALID_ARGUMENT"),
        ("p", 55, lock(), "INVALID_ARGUMENT"),
        (RunId::LOCKS, 55, lock(), ""),
        (RunId::LOCKS, 56, lock(), "LEASE_HELD"),
        (RunId::LOCKS, 56, claim(), "INVALID_ARGUMENT"),
        ("p", 56, Op::SetQuotas(QuotaChange { bytes: Some(10_000), ..QuotaChange::default() }), ""),
        ("p", 57, Op::AddItems { items: items(&["a"]) }, "LIMIT_EXCEEDED"),
    ]
}

/// One example of each kind of rejection.
pub(crate) fn refusals() -> Vec<Rejection> {
    let named = |name: &str| name.to_owned();
    let run = RunStatus::Active;
    let of_shard = ShardStatus::Done;
    vec![
        Rejection::InvalidArgument(Invalid::new("lease_ms", "is invalid")),
        Rejection::LimitExceeded { field: named("quota.shards_per_tenant"), max: 9, actual: 10 },
        Rejection::OpIdConflict,
        Rejection::RunNotFound,
        Rejection::RunExists,
        Rejection::RunNotOpen { status: run },
        Rejection::RunNotStarted,
        Rejection::RunEnded { status: RunStatus::Failed },
        Rejection::RunUnfinished { active: 1, parked: 0 },
        Rejection::RunNotEnded { status: run },
        Rejection::ShardNotFound,
        Rejection::ShardExists { shard: named("b") },
        Rejection::ShardOverlap { shard: named("b"), other: named("c") },
        Rejection::ShardTerminal { status: of_shard },
        Rejection::ShardParked,
        Rejection::ShardNotParked,
        Rejection::LeaseHeld { remaining_ms: 1 },
        Rejection::NoShardFree { remaining_ms: None },
        Rejection::FenceMismatch { current: Fence(77) },
        Rejection::LeaseExpired,
        Rejection::NotOwner,
        Rejection::CursorRegression,
        Rejection::CursorOutOfRange,
        Rejection::SplitPointInvalid { field: named("at"), problem: named("is invalid") },
        Rejection::WrongRunKind { is_pool: true },
    ]
}

#[test]
fn the_model_accepts_real_responses_and_detects_wrong_rejections() {
    let quotas = Quotas { runs_per_tenant: ALLOWED.runs as u64, shards_per_tenant: ALLOWED.shards };
    let mut state = State::new(quotas, Planted::NONE);
    let mut model = Model::new(ALLOWED);
    let mut reached = std::collections::BTreeSet::new();

    for (index, (run, op_id, op, expected)) in (1..).zip(scenario()) {
        let tenant = TenantId::parse("tenant", "t").unwrap();
        let command = Command { tenant, run: RunId::parse("run", run).unwrap(), op_id: OpId(op_id), op };
        let stamp = Stamp(10_000 + index);
        let level = state.level().max(state.required_level(&command));
        state.set_level(level);
        model.set_level(level.0);

        let answer = state.apply(index, stamp, &command);
        let reason = answer.as_ref().err().map_or("", Rejection::reason);
        assert_eq!(reason, expected, "{command:?}: {answer:?}");
        reached.insert(reason);

        // The quota is exhausted when the invalid split points are sent, so both reasons are correct.
        let due = if reason == "SPLIT_POINT_INVALID" { "LIMIT_EXCEEDED" } else { reason };
        for wrong in refusals().into_iter().filter(|why| ![reason, due].contains(&why.reason())) {
            let verdict = model.clone().applied(index, stamp, &command, &Err(wrong.clone()), 0);
            assert!(verdict.is_err(), "{command:?} is {answer:?}, and {wrong:?} passed");
        }
        if let Err(why) = &answer {
            // The model must also fail if the command succeeds.
            let verdict = model.clone().applied(index, stamp, &command, &Ok(Answer::Released), index);
            assert!(verdict.is_err(), "{command:?} must be rejected with {why:?}");
        }

        let checked = model.applied(index, stamp, &command, &answer, state.effect(index));
        checked.unwrap_or_else(|violation| panic!("{command:?}: {violation}"));
    }

    let missing: Vec<&str> =
        refusals().iter().map(Rejection::reason).filter(|reason| !reached.contains(reason)).collect();
    assert_eq!(missing, Vec::<&str>::new(), "reasons that the scenario never produced");
}

#[test]
fn a_claim_must_take_the_first_free_shard() {
    let mut state = State::new(Quotas::default(), Planted::NONE);
    let mut model = Model::new(ALLOWED);
    let command = |op_id, op| {
        let tenant = TenantId::parse("tenant", "t").unwrap();
        let run = RunId::parse("run", "r").unwrap();
        Command { tenant, run, op_id: OpId(op_id), op }
    };
    let shards = vec![spec("b", "m", ""), spec("a", "a", "m")];
    for (n, op) in (1..).zip([Op::CreateRun { metadata: Vec::new() }, register(shards, true)]) {
        let command = command(n.into(), op);
        let answer = state.apply(n, Stamp(n), &command);
        model.applied(n, Stamp(n), &command, &answer, n).unwrap();
    }
    let acquire = acquire("b", "w1");
    let claim = Op::Claim { worker: worker("w1"), lease_ms: LEASE };
    let acquire = command(3, acquire);
    let claim = command(3, claim);
    let now = Stamp(3);
    let second = state.clone().apply(3, now, &acquire);
    assert_eq!(model.clone().applied(3, now, &acquire, &second, 3), Ok(()));
    let violation = model.clone().applied(3, now, &claim, &second, 3).unwrap_err();
    assert!(violation.what.contains(":shard is"), "{violation}");
    let first = state.apply(3, now, &claim);
    assert_eq!(model.applied(3, now, &claim, &first, 3), Ok(()));
}

#[test]
fn the_model_checks_request_validation_on_both_sides_of_each_limit() {
    let command = |op| {
        let tenant = TenantId::parse("tenant", "t").unwrap();
        let run = RunId::parse("run", "r").unwrap();
        Command { tenant, run, op_id: OpId(1), op }
    };
    let token = |bytes| Op::Checkpoint {
        lease: lease("a", "w1", 1),
        cursor: Cursor { key: vec![1; 4_096].into(), token: vec![0; bytes] },
    };
    let cuts = |count: u32| Op::SplitReplace {
        lease: lease("a", "w1", 1),
        cuts: (1..=count).map(|n| n.to_be_bytes().into()).collect(),
    };
    let metadata = |bytes| Op::CreateRun { metadata: vec![0; bytes] };
    let length = |lease_ms| Op::Claim { worker: worker("w1"), lease_ms };
    let park = |bytes| Op::Park { lease: lease("a", "w1", 1), reason: "x".repeat(bytes) };
    let roots = |count: u32| {
        let one = |n: u32| ShardSpec {
            shard: shard(&format!("s{n}")),
            range: Range::new(n.to_be_bytes(), (n + 1).to_be_bytes()),
            metadata: Vec::new(),
        };
        register((0..count).map(one).collect(), false)
    };
    let add = |count, bytes| Op::AddItems { items: vec![Item(vec![0; bytes]); count] };
    let retention = |ms| Op::SetRunRetention { retention_ms: Some(ms) };
    let member = |lease_ms| Op::JoinPool { worker: worker("w1"), lease_ms, capacity: None };
    let report = |bytes| Op::ReportItem { lease: lease("a", "w1", 1), reason: "x".repeat(bytes) };

    let pairs = [
        (add(1, 1), add(0, 1)),
        (add(1, 1), add(1, 0)),
        (add(1, 16_384), add(1, 16_385)),
        (add(10_000, 1), add(10_001, 1)),
        (retention(1_000), retention(999)),
        (member(100), member(99)),
        (report(1_024), report(1_025)),
        (token(65_536), token(65_537)),
        (cuts(255), cuts(256)),
        (metadata(16_384), metadata(16_385)),
        (length(100), length(99)),
        (length(86_400_000), length(86_400_001)),
        (park(1_024), park(1_025)),
        (roots(10_000), roots(10_001)),
    ];

    for (good, bad) in pairs {
        let good = command(good);
        let bad = command(bad);
        let refused = bad.check().expect_err("it is malformed");
        assert_eq!(check_validation(&good, good.check().err().as_ref()), Ok(()));
        assert_eq!(check_validation(&bad, Some(&refused)), Ok(()));
        assert!(check_validation(&bad, None).is_err(), "an invalid request passed; expected {refused:?}");
        assert!(check_validation(&good, Some(&refused)).is_err(), "{refused:?} was accepted for a valid request");
    }
}
