//! On random histories, the state machine and the checker's model give the same responses and end in the same state,
//! across snapshots.

use std::collections::BTreeMap;

use gossip_check::service;
use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::*;
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_sim::invariants::model::Model;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use crate::details::{self, Change, Records};
use crate::model::{refusals, register, shard as shard_id, spec, worker as worker_id};

const QUOTAS: Quotas = Quotas { shards_per_tenant: 16, runs_per_tenant: 2 };

/// One step. It is relative to the current state, so that most commands are valid.
#[derive(Clone, Debug)]
struct Step {
    tenant: &'static str,
    run: &'static str,
    op: usize,
    /// Selects one of the existing shards.
    shard: prop::sample::Index,
    worker: &'static str,
    /// Uses the lease as `worker` rather than as its holder.
    wrong_worker: bool,
    /// An offset from the current fence.
    fence: i64,
    keys: Vec<String>,
    lease_ms: u64,
    elapsed_ms: u64,
    /// Reuses an earlier op id, either with its original command or with this one.
    reuse: Option<(prop::sample::Index, bool)>,
    flag: bool,
    /// Prefers a command that makes progress, such as creating a missing run or starting an open one.
    guided: bool,
    restore: bool,
}

fn step() -> impl Strategy<Value = Step> {
    let tenant = prop_oneof![9 => Just("t"), 1 => Just("u")];
    let run = prop_oneof![24 => Just("r"), 2 => Just("q"), 1 => Just("p")];
    let fence = prop_oneof![20 => Just(0), 1 => Just(-1), 1 => Just(1)];
    let elapsed_ms = prop_oneof![20 => 0..10u64, 4 => 10..150u64, 1 => 150..1_000u64];
    let reuse = prop::option::weighted(0.12, (any::<prop::sample::Index>(), prop::bool::weighted(0.8)));
    let who =
        (any::<prop::sample::Index>(), prop::sample::select(vec!["w1", "w2", "w3"]), prop::bool::weighted(0.08), fence);
    let what = (0..WEIGHTED.len(), prop::collection::vec("[a-f]{1,2}", 1..4), 100..400u64, any::<bool>());
    let course = (prop::bool::weighted(0.7), prop::bool::weighted(0.05));
    (tenant, run, who, what, elapsed_ms, reuse, course).prop_map(
        |(
            tenant,
            run,
            (shard, worker, wrong_worker, fence),
            (op, keys, lease_ms, flag),
            elapsed_ms,
            reuse,
            (guided, restore),
        )| {
            Step {
                tenant,
                run,
                op: WEIGHTED[op],
                shard,
                worker,
                wrong_worker,
                fence,
                keys,
                lease_ms,
                elapsed_ms,
                reuse,
                flag,
                guided,
                restore,
            }
        },
    )
}

const CREATE: usize = 0;
const REGISTER: usize = 1;
const START: usize = 2;
const COMPLETE_RUN: usize = 3;
const FAIL: usize = 4;
const CANCEL: usize = 5;
const DELETE: usize = 6;
const ACQUIRE: usize = 7;
const CLAIM: usize = 8;
const RENEW: usize = 9;
const CHECKPOINT: usize = 10;
const RELEASE: usize = 11;
const COMPLETE: usize = 12;
const PARK: usize = 13;
const UNPARK: usize = 14;
const REPLACE: usize = 15;
const RESIDUAL: usize = 16;
const SKIP: usize = 17;
const SET_LIMIT: usize = 18;

#[rustfmt::skip]
const WEIGHTED: [usize; 118] = [
    CREATE, REGISTER, REGISTER, START, COMPLETE_RUN, COMPLETE_RUN, FAIL, DELETE,
    ACQUIRE, ACQUIRE, ACQUIRE, ACQUIRE, ACQUIRE, ACQUIRE, CLAIM, CLAIM, CLAIM, CLAIM, CLAIM, CLAIM,
    RENEW, RENEW, RENEW, RENEW, CHECKPOINT, CHECKPOINT, CHECKPOINT, CHECKPOINT, CHECKPOINT, CHECKPOINT, CHECKPOINT, CHECKPOINT,
    RELEASE, RELEASE, RELEASE, RELEASE, COMPLETE, COMPLETE, COMPLETE, PARK, PARK, PARK, UNPARK, UNPARK, UNPARK, UNPARK,
    REPLACE, REPLACE, REPLACE, REPLACE, REPLACE, REPLACE, REPLACE,
    RESIDUAL, RESIDUAL, RESIDUAL, RESIDUAL, RESIDUAL, RESIDUAL, RESIDUAL,
    ACQUIRE, ACQUIRE, ACQUIRE, ACQUIRE, ACQUIRE, ACQUIRE, CLAIM, CLAIM, CLAIM, CLAIM, CLAIM, CLAIM,
    RENEW, RENEW, RENEW, RENEW, CHECKPOINT, CHECKPOINT, CHECKPOINT, CHECKPOINT, CHECKPOINT, CHECKPOINT, CHECKPOINT, CHECKPOINT,
    RELEASE, RELEASE, RELEASE, RELEASE, COMPLETE, COMPLETE, COMPLETE, PARK, PARK, PARK, UNPARK, UNPARK, UNPARK, UNPARK,
    REPLACE, REPLACE, REPLACE, REPLACE, REPLACE, REPLACE, REPLACE,
    RESIDUAL, RESIDUAL, RESIDUAL, RESIDUAL, RESIDUAL, RESIDUAL, CANCEL,
    SKIP, SKIP, SKIP, SKIP, SET_LIMIT, SET_LIMIT,
];

fn kind_of(step: &Step, run: Option<&Records>) -> usize {
    match run.map(|run| run.summary.status) {
        _ if !step.guided => step.op,
        None => CREATE,
        Some(RunStatus::Open) if run.is_some_and(|run| run.shards.is_empty()) || step.wrong_worker => REGISTER,
        Some(RunStatus::Open) => START,
        Some(RunStatus::Active) if run.is_some_and(|run| run.shards.iter().all(|s| s.status.is_terminal())) => {
            COMPLETE_RUN
        }
        Some(RunStatus::Active)
            if step.op >= RENEW && ![UNPARK, SKIP, SET_LIMIT].contains(&step.op) && !run.is_some_and(has_lease) =>
        {
            CLAIM
        }
        Some(RunStatus::Active) => step.op,
        Some(_) => DELETE,
    }
}

fn has_lease(run: &Records) -> bool {
    run.shards.iter().any(|shard| shard.lease.is_some())
}

/// Keys that mostly lie inside the shard and beyond its cursor.
fn keys_in(step: &Step, chosen: Option<&ShardView>) -> Vec<Key> {
    let base = match chosen {
        Some(shard) if step.guided => shard.cursor.as_ref().map_or(&shard.range.start, |cursor| &cursor.key),
        _ => &Key::default(),
    };
    step.keys.iter().map(|suffix| [base, suffix.as_bytes()].concat().into()).collect()
}

/// Selects a shard, usually one on which the operation can succeed.
fn choose<'a>(step: &Step, kind: usize, shards: &'a [ShardView]) -> Option<&'a ShardView> {
    let is_suitable = |shard: &&ShardView| match kind {
        UNPARK | SKIP => shard.status == ShardStatus::Parked,
        ACQUIRE => shard.status == ShardStatus::Active,
        _ => shard.lease.is_some(),
    };
    let some: Vec<&ShardView> = shards.iter().filter(is_suitable).collect();
    if step.guided && !some.is_empty() {
        return Some(some[step.shard.index(some.len())]);
    }
    (!shards.is_empty()).then(|| step.shard.get(shards))
}

fn op_of(step: &Step, run: Option<&Records>) -> Op {
    let shards = run.map_or(&[][..], |run| &run.shards[..]);
    let kind = kind_of(step, run);
    let chosen = choose(step, kind, shards);
    let shard = chosen.map_or_else(|| shard_id("none"), |s| s.shard.clone());
    let holder = chosen.and_then(|s| s.lease.as_ref()).map(|lease| lease.worker.clone());
    let worker = worker_id(step.worker);
    let lease = LeaseRef {
        shard: shard.clone(),
        worker: holder.filter(|_| !step.wrong_worker).unwrap_or_else(|| worker.clone()),
        fence: Fence(chosen.map_or(0, |s| s.fence.0).saturating_add_signed(step.fence)),
    };
    let mut keys = keys_in(step, chosen);
    let first = keys[0].clone();
    let cursor = Cursor { key: first.clone(), token: step.keys[0].clone().into_bytes() };
    let reason = step.keys[0].clone();
    let lease_ms = step.lease_ms;
    match kind {
        CREATE => Op::CreateRun { metadata: first.into() },
        REGISTER => register(specs_of(step), step.flag),
        START => Op::StartRun,
        COMPLETE_RUN => Op::CompleteRun,
        FAIL => Op::FailRun { reason },
        CANCEL => Op::CancelRun { reason },
        DELETE => Op::DeleteRun,
        ACQUIRE => Op::Acquire { shard, worker, lease_ms },
        CLAIM => Op::Claim { worker, lease_ms },
        RENEW => Op::Renew { lease, lease_ms },
        CHECKPOINT => Op::Checkpoint { lease, cursor },
        RELEASE => Op::Release { lease },
        COMPLETE => Op::Complete { lease, cursor: step.flag.then_some(cursor) },
        PARK => Op::Park { lease, reason },
        UNPARK => Op::Unpark { shard },
        SKIP => Op::Skip { shard },
        SET_LIMIT => Op::SetRunLimit { limit: step.flag.then_some((lease_ms % 4) as u32) },
        REPLACE => {
            if step.flag {
                keys.sort();
            }
            Op::SplitReplace { lease, cuts: keys }
        }
        RESIDUAL => Op::SplitResidual { lease, at: first },
        other => unreachable!("{other}"),
    }
}

/// Ranges between the keys. They are sometimes unbounded, and may overlap existing shards.
fn specs_of(step: &Step) -> Vec<ShardSpec> {
    let mut bounds = step.keys.clone();
    bounds.sort();
    bounds.dedup();
    if step.lease_ms.is_multiple_of(2) {
        bounds.insert(0, String::new());
    }
    let ends = bounds.iter().skip(1).cloned().chain([String::new()]);
    let all =
        bounds.iter().zip(ends).map(|(start, end)| spec(&format!("s{}", &start[..start.len().min(1)]), start, &end));
    all.take(if step.wrong_worker { 1 } else { 9 }).collect()
}

fn ids(tenant: &str, run: &str) -> (TenantId, RunId) {
    (TenantId::parse("tenant", tenant).expect("a valid name"), RunId::parse("run", run).expect("a valid name"))
}

fn runs_of(state: &State, tenant: &str) -> Vec<Records> {
    ["p", "q", "r"]
        .map(|run| ids(tenant, run))
        .iter()
        .filter_map(|(tenant, run)| Records::read(state, tenant, run))
        .collect()
}

/// The state machine and the model, fed with the same log.
struct Pair {
    state: State,
    model: Model,
    /// The successful responses, by log index.
    answers: BTreeMap<u64, Answer>,
}

impl Pair {
    /// Applies one entry and checks the result. Returns the reason of the rejection, or `OK`.
    fn apply(&mut self, index: u64, now: Stamp, command: &Command) -> &'static str {
        let Pair { state, model, answers } = self;
        let Command { tenant, run, op, .. } = command;
        let mut before = Records::read(state, tenant, run);
        let outcome = state.apply(index, now, command);
        let after = Records::read(state, tenant, run);
        let effect = state.effect(index);
        assert_eq!(model.applied(index, now, command, &outcome, effect), Ok(()));
        assert_eq!(model.compare_all(state), Ok(()), "{command:?}");
        state.check_invariants().unwrap_or_else(|violation| panic!("{command:?}: {violation}"));
        if outcome.is_err() || effect != index {
            // Leases expire as the clock advances, so their count may change.
            let leased = after.as_ref().and_then(|run| run.summary.leased);
            before.iter_mut().for_each(|run| run.summary.leased = leased);
            assert_eq!(before, after, "{command:?} was rejected or replayed, and changed the run");
        }
        match &outcome {
            Err(refusal @ Rejection::LimitExceeded { .. }) => {
                assert_eq!(*refusal, details::over_quota(&QUOTAS, &runs_of(state, tenant.as_str()), op));
            }
            Err(refusal) => before.iter().for_each(|run| details::check_refusal(run, op, now, refusal)),
            Ok(answer) if *op == Op::DeleteRun => {
                assert_eq!(*answer, Answer::RunDeleted);
                assert!(effect != index || after.is_none(), "the deleted run still exists");
            }
            Ok(answer) if effect != index => assert_eq!(Some(answer), answers.get(&effect)),
            Ok(answer) => {
                let after = after.as_ref().expect("the run exists");
                let change = Change { op, before: before.as_ref().unwrap_or(after), after };
                change.check_answer_and_summary(index, answer);
                change.check_shards((state.level() >= Level(1)).then_some(now));
                answers.insert(index, answer.clone());
            }
        }
        outcome.as_ref().map_or_else(Rejection::reason, |_| "OK")
    }

    fn restore_from_snapshot(&mut self) {
        let all_runs = |state: &State| ["t", "u"].map(|tenant| runs_of(state, tenant));
        let bytes = self.state.snapshot();
        let mut restored = State::new(Quotas::default(), Planted::NONE);
        restored.set_level(self.state.level());
        restored.restore(&bytes).expect("its own snapshot");
        assert_eq!((restored.snapshot(), all_runs(&restored)), (bytes, all_runs(&self.state)));
        self.state = restored;
    }
}

/// How often each operation had each outcome.
type OutcomeCounts = BTreeMap<(&'static str, &'static str), u64>;

fn run_history(steps: &[Step]) -> OutcomeCounts {
    let mut outcomes = OutcomeCounts::new();
    let model = Model::new(service::Quotas { runs: QUOTAS.runs_per_tenant as usize, shards: QUOTAS.shards_per_tenant });
    let mut pair = Pair { state: State::new(QUOTAS, Planted::NONE), model, answers: BTreeMap::new() };
    let mut used: Vec<Command> = Vec::new();
    let mut now = 0;
    // The first half runs at cluster level 0, the second at the newest cluster level (format version).
    let raised = steps.len() as u64 / 2;
    for (index, step) in (1..).zip(steps) {
        if index == raised {
            pair.state.set_level(Level::NEWEST);
            pair.model.set_level(Level::NEWEST.0);
        }
        now += step.elapsed_ms;
        let (tenant, run) = ids(step.tenant, step.run);
        let op = op_of(step, Records::read(&pair.state, &tenant, &run).as_ref());
        let mut command = Command { tenant, run, op_id: OpId(index.into()), op };
        if pair.state.required_level(&command) > pair.state.level() {
            // The leader rejects the command before it enters the log.
            continue;
        }
        if let Some((which, same)) = &step.reuse
            && !used.is_empty()
        {
            let before = which.get(&used).clone();
            command = if *same { before } else { Command { op_id: before.op_id, ..command } };
        }
        *outcomes.entry((command.op.name(), pair.apply(index, Stamp(now), &command))).or_default() += 1;
        used.push(command);
        if step.restore {
            pair.restore_from_snapshot();
        }
    }
    let runs: Vec<Records> = ["t", "u"].iter().flat_map(|tenant| runs_of(&pair.state, tenant)).collect();
    let totals = pair.state.totals();
    let shards = runs.iter().map(|run| run.shards.len() as u64).sum();
    assert_eq!((totals.runs, totals.shards), (runs.len() as u64, shards));
    outcomes
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 600, failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..ProptestConfig::default() })]

    #[test]
    fn random_histories_agree_with_the_model(steps in prop::collection::vec(step(), 1..250)) {
        run_history(&steps);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20, failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..ProptestConfig::default() })]

    /// Long enough for the op log to evict entries.
    #[test]
    fn long_histories_agree_with_the_model(steps in prop::collection::vec(step(), 2_000..2_500)) {
        run_history(&steps);
    }
}

/// The generator must produce every outcome, because agreement with the model is only tested on those that occur.
#[test]
fn the_generator_covers_every_operation_and_every_rejection() {
    let mut runner = TestRunner::deterministic();
    let histories = prop::collection::vec(step(), 200..250);
    let mut outcomes = OutcomeCounts::new();
    for _ in 0..200 {
        let history = histories.new_tree(&mut runner).unwrap().current();
        run_history(&history).into_iter().for_each(|(what, times)| *outcomes.entry(what).or_default() += times);
    }
    let times = |op: &str, reason: &str| outcomes.get(&(op, reason)).copied().unwrap_or_default();
    let leased = ["renew", "checkpoint", "release", "complete", "park", "split-replace", "split-residual"];
    for op in leased {
        for reason in ["SHARD_TERMINAL", "FENCE_MISMATCH", "LEASE_EXPIRED", "NOT_OWNER"] {
            assert!(times(op, reason) > 0, "{op} was never rejected with {reason}: {outcomes:#?}");
        }
    }
    let others = ["create-run", "register", "start-run", "complete-run", "fail-run", "cancel-run", "delete-run"];
    for op in leased.into_iter().chain(others).chain(["acquire", "claim", "unpark", "skip", "set-run-limit"]) {
        assert!(times(op, "OK") >= 20, "{op} hardly ever succeeded: {outcomes:#?}");
    }
    // The generator produces no malformed commands, and no pools.
    let absent = ["INVALID_ARGUMENT", "WRONG_RUN_KIND"];
    for reason in refusals().iter().map(Rejection::reason).filter(|reason| !absent.contains(reason)) {
        assert!(outcomes.keys().any(|(_, r)| *r == reason), "{reason} never occurred: {outcomes:#?}");
    }
}
