//! On random histories with pools, locks, byte quotas and retention, the state machine and the checker's model give the same
//! responses and hold the same state, across snapshots.
//!
//! Sizes and times are often exactly at a limit, or one away from it.

use std::collections::{BTreeMap, BTreeSet};

use gossip_check::service;
use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::Quotas;
use gossip_core::coordination::*;
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_sim::invariants::model::Model;
use gossip_sim::invariants::{Checked, Rule, Violation};
use gossip_sim::rng::{Rng, Subject};

use crate::details::Records;
use crate::model::{register, shard, spec, worker};

const QUOTAS: Quotas = Quotas { shards_per_tenant: 12, runs_per_tenant: 3 };
const LOCKS: &str = RunId::LOCKS;
const LOCK_KEPT_MS: u64 = 60_000;
const RETENTIONS: [u64; 2] = [1_000, 2_500];

/// How often each operation had each outcome. A rejection at a limit is counted under the limit's name.
type OutcomeCounts = BTreeMap<(&'static str, String), u64>;

/// A random history in progress.
struct History {
    rng: Rng,
    planted: Planted,
    /// Restored from its own snapshot now and then.
    state: State,
    /// Never restored.
    original: State,
    model: Model,
    index: u64,
    now: u64,
    /// The times at which something may become due.
    deadlines: BTreeSet<u64>,
    sent: Vec<Command>,
    outcomes: OutcomeCounts,
}

fn empty_state(quotas: Quotas, planted: Planted) -> State {
    let mut state = State::new(quotas, planted);
    state.set_level(Level::NEWEST);
    state
}

impl History {
    fn new(seed: u64, planted: Planted) -> Self {
        let mut model =
            Model::new(service::Quotas { runs: QUOTAS.runs_per_tenant as usize, shards: QUOTAS.shards_per_tenant });
        model.set_level(Level::NEWEST.0);
        History {
            rng: Rng::stream(seed, Subject::Options),
            planted,
            state: empty_state(QUOTAS, planted),
            original: empty_state(QUOTAS, planted),
            model,
            index: 0,
            now: 0,
            deadlines: BTreeSet::new(),
            sent: Vec::new(),
            outcomes: OutcomeCounts::new(),
        }
    }

    fn run(seed: u64, steps: usize, planted: Planted) -> Result<OutcomeCounts, Violation> {
        let mut history = History::new(seed, planted);
        (0..steps).try_for_each(|_| history.step())?;
        Ok(history.outcomes)
    }

    fn step(&mut self) -> Checked {
        self.advance_time();
        let mut command = self.draw_command();
        if self.rng.chance(100_000) && !self.sent.is_empty() {
            let back = self.rng.index(self.sent.len().min(40));
            let earlier = self.sent[self.sent.len() - 1 - back].clone();
            command = if self.rng.chance(700_000) { earlier } else { Command { op_id: earlier.op_id, ..command } };
            if let Op::Lock { waited_ms, .. } = &mut command.op {
                *waited_ms += 1;
            }
        }
        match self.rng.below(12) {
            0 | 1 => self.apply_at_quota(&command)?,
            2 | 3 => self.apply_at_ceiling(&command)?,
            _ => self.apply(&command)?,
        }
        self.sent.push(command);
        if self.rng.chance(50_000) {
            let bytes = self.state.snapshot();
            assert!(bytes == self.original.snapshot(), "an earlier restore changed the state");
            self.state = empty_state(Quotas::default(), self.planted);
            self.state.restore(&bytes).expect("its own snapshot");
            self.model.compare_all(&self.state)?;
        }
        Ok(())
    }

    fn advance_time(&mut self) {
        self.deadlines = self.deadlines.split_off(&(self.now + 1));
        let due = match self.rng.below(100) {
            0 => self.deadlines.iter().nth(self.rng.index(self.deadlines.len())),
            1..20 => self.deadlines.first().filter(|due| **due < self.now + 3_000),
            _ => None,
        };
        self.now = due.map_or(self.now + self.rng.below(10), |due| due - self.rng.below(2));
    }

    /// Applies a command, and compares only its response.
    fn respond(&mut self, command: &Command) -> Result<Result<Answer, Rejection>, Violation> {
        self.index += 1;
        let (index, now) = (self.index, Stamp(self.now));
        let outcome = self.state.apply(index, now, command);
        assert_eq!(outcome, self.original.apply(index, now, command), "a restore changed the response to {command:?}");
        self.model.applied(index, now, command, &outcome, self.state.effect(index))?;
        Ok(outcome)
    }

    fn apply(&mut self, command: &Command) -> Checked {
        let outcome = self.respond(command)?;
        let after =
            |violation: Violation| Violation::new(violation.rule, format!("after {command:?}: {}", violation.what));
        self.model.compare_all(&self.state).map_err(after)?;
        self.state.check_invariants().map_err(|violation| after(Violation::new(Rule::State, violation.to_string())))?;
        match (&command.op, &outcome) {
            (_, Ok(Answer::Granted(Grant { deadline, .. }) | Answer::Renewed { deadline, .. })) => {
                self.deadlines.extend([deadline.0, deadline.0 + LOCK_KEPT_MS]);
            }
            (_, Ok(Answer::Released)) => self.deadlines.extend([self.now + LOCK_KEPT_MS]),
            (_, Ok(Answer::Run(_))) => self.deadlines.extend(RETENTIONS.map(|ms| self.now + ms)),
            (Op::JoinPool { lease_ms, .. }, Ok(_)) => self.deadlines.extend([self.now + lease_ms]),
            _ => {}
        }
        let name = match outcome {
            Ok(_) => "OK".to_owned(),
            Err(Rejection::LimitExceeded { field, .. }) => field,
            Err(why) => why.reason().to_owned(),
        };
        *self.outcomes.entry((command.op.name(), name)).or_default() += 1;
        Ok(())
    }

    fn command(&mut self, tenant: &str, run: &str, op: Op) -> Command {
        let run = RunId::parse("run", run).expect("a valid name");
        let tenant = TenantId::parse("tenant", tenant).expect("a valid name");
        Command { tenant, run, op_id: OpId(self.rng.wide()), op }
    }

    /// Applies a change of the cluster's byte quota and of one tenant's.
    fn set_byte_quotas(&mut self, tenant: &TenantId, cluster_bytes: u64, bytes: u64) -> Checked {
        let (cluster_bytes, bytes) = (Some(cluster_bytes), Some(bytes));
        let change = QuotaChange { is_for_tenant: true, cluster_bytes, bytes, shards: None, runs: None };
        let command = self.command(tenant.as_str(), "quotas", Op::SetQuotas(change));
        self.apply(&command)
    }

    /// Applies a command under a byte quota that it just meets or just exceeds.
    fn apply_at_quota(&mut self, command: &Command) -> Checked {
        let is_for_cluster = self.rng.chance(500_000);
        let quotas = |bytes| if is_for_cluster { (bytes, u64::MAX) } else { (u64::MAX, bytes) };
        let (cluster, tenant) = quotas(1);
        self.set_byte_quotas(&command.tenant, cluster, tenant)?;
        // The rejection on a copy tells which size the command needs.
        let trial = self.state.clone().apply(self.index + 1, Stamp(self.now), command);
        if let Err(Rejection::LimitExceeded { actual, .. }) = trial {
            let (cluster, tenant) = quotas(actual - self.rng.below(2));
            self.set_byte_quotas(&command.tenant, cluster, tenant)?;
        }
        self.apply(command)?;
        self.set_byte_quotas(&command.tenant, 0, 0)
    }

    /// Applies a command when the cluster has just reached its ceiling, or is just below it.
    fn apply_at_ceiling(&mut self, command: &Command) -> Checked {
        self.set_byte_quotas(&command.tenant, 0, 0)?;
        let higher = (self.model.bytes() * 2).div_ceil(3) + self.rng.below(2);
        let lower = higher / 2 * self.rng.below(2);
        let (set, default_quota) = if self.rng.chance(500_000) { (higher, lower) } else { (lower, higher) };
        self.set_byte_quotas(&command.tenant, set, 0)?;
        let [tick, reset] =
            [default_quota, 0].map(|default_quota| self.command("t", "quotas", Op::Tick { default_quota }));
        self.apply(&tick)?;
        self.apply(command)?;
        self.apply(&reset)?;
        self.set_byte_quotas(&command.tenant, 0, 0)
    }

    fn draw_command(&mut self) -> Command {
        let tenant = if self.rng.chance(850_000) { "t" } else { "u" };
        let run = ["pool", LOCKS, "job", "other"][self.rng.weighted(&[20, 8, 10, 1])];
        let mut command = self.command(tenant, run, Op::StartRun);
        let records = Records::read(&self.state, &command.tenant, &command.run);
        let status = records.as_ref().map(|run| run.summary.status);
        let shards = records.map(|run| run.shards).unwrap_or_default();
        let rng = &mut self.rng;
        // One request in ten is meant for another kind of run.
        let kind = if rng.chance(100_000) { ["pool", LOCKS, "job"][rng.index(3)] } else { run };
        let is_guided = rng.chance(900_000);
        command.op = match (kind, status) {
            _ if run != LOCKS && rng.chance(30_000) => Op::SetQuotas(quota_change(rng)),
            (LOCKS, _) => on_locks(rng, &shards),
            ("pool", None) if is_guided => Op::CreatePool { metadata: bytes(rng, 9), items: items(rng, 0) },
            (_, None) if is_guided => Op::CreateRun { metadata: bytes(rng, 9) },
            (_, Some(RunStatus::Open)) if is_guided => {
                register(vec![spec("low", "", "m"), spec("high", "m", "")], rng.chance(900_000))
            }
            (_, Some(status)) if status.is_terminal() && rng.chance(300_000) => {
                if rng.chance(500_000) {
                    Op::DeleteRun
                } else {
                    retention(rng)
                }
            }
            _ if rng.chance(150_000) => on_run(rng),
            ("pool", _) if rng.chance(450_000) => on_pool(rng, &shards),
            ("job", _) if rng.chance(300_000) => on_job(rng, &shards),
            _ => on_shard(rng, &shards),
        };
        command
    }
}

fn bytes(rng: &mut Rng, most: u64) -> Vec<u8> {
    vec![b'x'; rng.within(0, most) as usize]
}

fn text(rng: &mut Rng) -> String {
    "x".repeat(rng.index(4))
}

fn item(rng: &mut Rng) -> Item {
    // A text, bytes that are no valid name, and an item that is too long for a name.
    Item([&b"a"[..], b"b", b"orders-7", b"a b/\0\xff", &[b'x'; 300], b"a~0"][rng.index(6)].to_vec())
}

fn items(rng: &mut Rng, least: u64) -> Vec<Item> {
    let count = if rng.chance(600_000) { 1 } else { rng.within(least, 3) };
    (0..count).map(|_| item(rng)).collect()
}

fn any_worker(rng: &mut Rng) -> WorkerId {
    worker(["w1", "w2", "w3"][rng.index(3)])
}

fn retention(rng: &mut Rng) -> Op {
    let retention_ms = [None, Some(999), Some(RETENTIONS[0]), Some(RETENTIONS[1]), Some(u64::MAX)];
    Op::SetRunRetention { retention_ms: retention_ms[rng.weighted(&[2, 1, 8, 3, 1])] }
}

fn quota_change(rng: &mut Rng) -> QuotaChange {
    let is_for_tenant = rng.chance(500_000);
    let mut amount = |least, most| [None, Some(0), Some(0), Some(rng.within(least, most))][rng.index(4)];
    QuotaChange {
        is_for_tenant,
        cluster_bytes: amount(10_000, 60_000),
        bytes: amount(10_000, 60_000),
        shards: amount(4, 14),
        runs: amount(2, 4),
    }
}

/// Usually the recorded lease of one of the shards, with that shard.
fn lease<'a>(rng: &mut Rng, shards: &'a [ShardView]) -> (LeaseRef, Option<&'a ShardView>) {
    let leased: Vec<&ShardView> = shards.iter().filter(|view| view.lease.is_some()).collect();
    let view = rng.pick(&leased).copied().or_else(|| rng.pick(shards));
    let holder = view.and_then(|view| Some(view.lease.as_ref()?.worker.clone())).filter(|_| rng.chance(950_000));
    let lease = LeaseRef {
        shard: view.map_or_else(|| shard("none"), |view| view.shard.clone()),
        worker: holder.unwrap_or_else(|| any_worker(rng)),
        fence: Fence(view.map_or(0, |view| view.fence.0) + u64::from(rng.chance(30_000))),
    };
    (lease, view)
}

/// A key inside the shard and after its cursor.
fn next_key(view: Option<&ShardView>, suffix: &[u8]) -> Key {
    let last = view.map(|view| view.cursor.as_ref().map_or(&view.range.start, |cursor| &cursor.key));
    [last.map_or(&[][..], |key| key), suffix].concat().into()
}

/// A cursor that is small, or close to the 1 KiB that the ceiling allows.
fn next_cursor(rng: &mut Rng, view: Option<&ShardView>) -> Cursor {
    let key = next_key(view, b"a");
    let size = [0, 1_024, 1_025, 1_026][rng.weighted(&[3, 1, 1, 1])];
    Cursor { token: vec![7; usize::saturating_sub(size, key.len())], key }
}

fn on_locks(rng: &mut Rng, shards: &[ShardView]) -> Op {
    let (lease, _) = lease(rng, shards);
    let lease_ms = rng.within(100, 600);
    match rng.weighted(&[6, 1, 3]) {
        0 => Op::Lock { name: item(rng), worker: any_worker(rng), lease_ms, waited_ms: 0 },
        1 => Op::Renew { lease, lease_ms },
        _ => Op::Release { lease },
    }
}

fn on_run(rng: &mut Rng) -> Op {
    match rng.weighted(&[5, 2, 1, 2, 1, 1, 1, 1]) {
        0 => retention(rng),
        1 => Op::CancelRun { reason: text(rng) },
        2 => Op::FailRun { reason: text(rng) },
        3 => Op::CompleteRun,
        4 => Op::DeleteRun,
        5 => Op::SetRunLimit { limit: rng.chance(300_000).then_some(1) },
        6 => Op::CreatePool { metadata: Vec::new(), items: items(rng, 0) },
        _ => Op::StartRun,
    }
}

fn on_pool(rng: &mut Rng, shards: &[ShardView]) -> Op {
    match rng.weighted(&[6, 5, 3, 1, 2]) {
        0 => Op::AddItems { items: items(rng, 1) },
        1 => Op::RemoveItems { items: items(rng, 1) },
        2 => {
            let capacity = rng.chance(500_000).then(|| rng.below(3) as u32);
            Op::JoinPool { worker: any_worker(rng), lease_ms: rng.within(100, 1_500), capacity }
        }
        3 => Op::LeavePool { worker: any_worker(rng) },
        _ => Op::ReportItem { lease: lease(rng, shards).0, reason: text(rng) },
    }
}

fn on_job(rng: &mut Rng, shards: &[ShardView]) -> Op {
    let (lease, view) = lease(rng, shards);
    let any = rng.pick(shards).map_or_else(|| shard("none"), |view| view.shard.clone());
    match rng.weighted(&[3, 2, 2, 1, 2, 2]) {
        0 => Op::Complete { lease, cursor: rng.chance(700_000).then(|| next_cursor(rng, view)) },
        1 => Op::Park { lease, reason: text(rng) },
        2 => Op::Unpark { shard: any },
        3 => Op::Skip { shard: any },
        4 => Op::SplitReplace { lease, cuts: vec![next_key(view, b"b")] },
        _ => Op::SplitResidual { lease, at: next_key(view, b"b") },
    }
}

fn on_shard(rng: &mut Rng, shards: &[ShardView]) -> Op {
    let (lease, view) = lease(rng, shards);
    let (worker, lease_ms) = (any_worker(rng), rng.within(100, 1_500));
    match rng.weighted(&[4, 2, 2, 4, 2]) {
        0 => Op::Claim { worker, lease_ms },
        1 => Op::Acquire { shard: rng.pick(shards).map_or(lease.shard, |view| view.shard.clone()), worker, lease_ms },
        2 => Op::Renew { lease, lease_ms },
        3 => Op::Checkpoint { lease, cursor: next_cursor(rng, view) },
        _ => Op::Release { lease },
    }
}

const SEEDS: u64 = 100;
const STEPS: usize = 500;

#[test]
fn random_histories_agree_with_the_model_and_reach_every_limit() {
    let mut outcomes = OutcomeCounts::new();
    for seed in 0..SEEDS {
        let counts = History::run(seed, STEPS, Planted::NONE).unwrap_or_else(|found| panic!("seed {seed}: {found}"));
        counts.into_iter().for_each(|(what, times)| *outcomes.entry(what).or_default() += times);
    }
    // Agreement with the model is only tested on the outcomes that occur.
    let adding = "create-run register split-replace split-residual create-pool add-items lock";
    let required = [
        ("OK", adding),
        ("OK", "remove-items join-pool leave-pool report-item set-run-retention set-quotas tick delete-run"),
        ("quota.bytes_per_tenant", adding),
        ("quota.cluster_bytes", "create-run create-pool add-items lock"),
        ("quota.ceiling", "acquire claim lock checkpoint"),
        ("quota.shards_per_tenant", "add-items lock"),
        ("WRONG_RUN_KIND", "start-run complete-run complete add-items remove-items join-pool report-item"),
        ("OP_ID_CONFLICT", "add-items lock"),
    ];
    let pairs = required.iter().flat_map(|(outcome, ops)| ops.split(' ').map(move |op| (op, outcome.to_string())));
    let missing: Vec<_> = pairs.filter(|pair| !outcomes.contains_key(pair)).collect();
    assert!(missing.is_empty(), "{missing:?} never occurred: {outcomes:#?}");
}

#[test]
fn the_model_agrees_at_the_limits_on_members_items_tenants_and_op_ids() {
    let mut history = History::new(0, Planted::NONE);
    let mut call = |tenant: &str, op_id: u64, op| {
        let command = Command { op_id: OpId(op_id.into()), ..history.command(tenant, "pool", op) };
        let outcome = history.respond(&command).unwrap_or_else(|found| panic!("{found}"));
        outcome.err().map_or("OK", |why| why.reason())
    };
    let shards =
        |shards| Op::SetQuotas(QuotaChange { is_for_tenant: true, shards: Some(shards), ..QuotaChange::default() });
    let add =
        |numbers: std::ops::Range<u64>| Op::AddItems { items: numbers.map(|n| Item(n.to_string().into())).collect() };
    let join = |n: u64| Op::JoinPool { worker: worker(&format!("w{n}")), lease_ms: 100, capacity: None };

    (0..10_000).for_each(|n| assert_eq!(call(&format!("t{n}"), n, shards(200_000)), "OK"));
    assert_eq!(call("other", 10_000, shards(1)), "LIMIT_EXCEEDED");
    assert_eq!(call("t1", 10_000 - 1_024, shards(1)), "OP_ID_CONFLICT");
    assert_eq!(call("t1", 10_000 - 1_025, shards(1)), "OK");

    assert_eq!(call("t0", 9_999, Op::CreatePool { metadata: Vec::new(), items: Vec::new() }), "OK");
    (0..1_024).for_each(|n| assert_eq!(call("t0", 0, join(n)), "OK"));
    assert_eq!([call("t0", 0, join(1_024)), call("t0", 0, join(0))], ["LIMIT_EXCEEDED", "OK"]);

    (0..1_025).for_each(|n| assert_eq!(call("t0", n, add(n..n + 1)), "OK"));
    assert_eq!([call("t0", 1, add(1..2)), call("t0", 0, add(0..1))], ["OK", "SHARD_EXISTS"]);
    for first in (1_025..100_000).step_by(10_000) {
        assert_eq!(call("t0", first, add(first..100_000.min(first + 10_000))), "OK");
    }
    assert_eq!(call("t0", 100_000, add(100_000..100_001)), "LIMIT_EXCEEDED");
    assert_eq!(history.model.compare_all(&history.state), Ok(()));
}

#[cfg(feature = "mutants")]
mod mutants {
    use gossip_core::mutants::Mutant;

    use super::*;

    #[test]
    fn random_histories_catch_each_planted_bug() {
        use Mutant::{LockFenceRestarts, QuotaIgnoresMetadata, RemovalEndsLease, RetentionDeletesLiveRun};
        for mutant in [RemovalEndsLease, LockFenceRestarts, QuotaIgnoresMetadata, RetentionDeletesLiveRun] {
            let found = (0..SEEDS).find_map(|seed| Some((seed, History::run(seed, STEPS, mutant.into()).err()?)));
            let (seed, violation) = found.unwrap_or_else(|| panic!("{} is missed", mutant.name()));
            println!("{} is caught in seed {seed}: {violation}", mutant.name());
        }
    }
}
