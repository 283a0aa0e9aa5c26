//! A history in which tenants fill a cluster and then work.
//!
//! The model checks each response. This module checks what the rules are meant to achieve: every accepted run finishes,
//! a tenant's growth stops no other tenant, no retry takes effect again, and the state stays bounded.

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::{MAX_LEASE_MS, OP_LOG_PER_SHARD, SMALL_CURSOR};
use gossip_core::coordination::{
    Answer, Command, Cursor, Grant, Item, LeaseRef, Op, OpId, QuotaChange, Range, Rejection, RunId, ShardId, ShardSpec,
    Stamp, TenantId, WorkerId,
};
use gossip_core::level::Level;
use gossip_testkit::rng::Stream;

use super::draw::percent;
use super::pair::{Outcome, Pair};
use super::{Plan, Report};
use crate::invariants::{Checked, Rule, Violation, ensure};
use crate::subject::Subject;

const NAME: &str = "a valid name";
const WORKING_TENANTS: [&str; 3] = ["a", "b", "c"];
/// The part of the cluster's quota that the working tenants' quotas leave to one more tenant.
const BYSTANDER_BYTES: u64 = 32 << 10;
const TENANT_BYTES: u64 = 48 << 10;
/// How far the state may exceed the cluster's ceiling, for each run and for each shard: their allowances,
/// the grant that exhausts them, and the responses and small cursors that are never refused.
const OVERSHOOT_PER_RUN: u64 = 100 << 10;
const OVERSHOOT_PER_SHARD: u64 = 3 << 10;

struct Work {
    tenant: &'static str,
    run: String,
    unfinished: u8,
    held: Vec<Grant>,
}

struct History<'a> {
    rng: Stream,
    pair: Pair<'a>,
    now: u64,
    /// The claims that succeeded, and each shard's last renewal.
    sent: Vec<Command>,
}

pub(super) fn play(plan: &Plan, report: &mut Report) -> Checked {
    // Comparing so large a state after each entry would take minutes.
    let pair = Pair::new(&Plan { is_thorough: false, ..*plan }, false, report);
    let mut history = History { rng: Subject::Options.stream(plan.seed), pair, now: 0, sent: Vec::new() };
    history.pair.set_level(Level::NEWEST);
    let ceiling = history.set_quotas()?;
    let mut works = history.fill()?;
    let totals = history.pair.state.totals();
    let bound = ceiling + totals.runs * OVERSHOOT_PER_RUN + totals.shards * OVERSHOOT_PER_SHARD;
    while !works.is_empty() {
        let which = history.rng.index(works.len());
        history.step(&mut works[which])?;
        if works[which].unfinished == 0 {
            let Work { tenant, run, .. } = works.swap_remove(which);
            history.require(tenant, &run, Op::CompleteRun)?;
        }
        let stored = history.pair.state.totals().stored_bytes;
        ensure(stored <= bound, Rule::State, || format!("the state has {stored} bytes, and its ceiling is {ceiling}"))?;
    }
    history.pair.restore()
}

fn worker(name: &str) -> WorkerId {
    WorkerId::parse("worker", name).expect(NAME)
}

fn lease_of(grant: &Grant) -> LeaseRef {
    LeaseRef { shard: grant.shard.clone(), worker: grant.worker.clone(), fence: grant.fence }
}

fn stopped(command: &Command, outcome: &Outcome) -> Violation {
    let Command { tenant, run, op, .. } = command;
    Violation::new(Rule::S6, format!("{} in {tenant}/{run} must succeed, but got {outcome:?}", op.name()))
}

impl History<'_> {
    fn call(&mut self, tenant: &str, run: &str, op: Op) -> Result<(Command, Outcome), Violation> {
        let tenant = TenantId::parse("tenant", tenant).expect(NAME);
        let command = Command { tenant, run: RunId::parse("run", run).expect(NAME), op_id: OpId(self.rng.wide()), op };
        let outcome = self.pair.apply(Stamp(self.now), &command)?;
        Ok((command, outcome))
    }

    /// Applies an operation that must succeed.
    fn require(&mut self, tenant: &str, run: &str, op: Op) -> Result<Command, Violation> {
        let (command, outcome) = self.call(tenant, run, op)?;
        if outcome.is_ok() { Ok(command) } else { Err(stopped(&command, &outcome)) }
    }

    /// Returns the cluster's ceiling. The default quota decides whether the tenants reach their own ceilings before it.
    fn set_quotas(&mut self) -> Result<u64, Violation> {
        let cluster_bytes = WORKING_TENANTS.len() as u64 * TENANT_BYTES + BYSTANDER_BYTES;
        let change = QuotaChange {
            is_for_tenant: false,
            cluster_bytes: Some(cluster_bytes),
            bytes: Some(TENANT_BYTES),
            shards: Some(1_000),
            runs: Some(1_000),
        };
        self.require("-", "-", Op::SetQuotas(change))?;
        let default_quota = cluster_bytes << self.rng.below(4);
        self.require("-", "-", Op::Tick { default_quota })?;
        Ok(default_quota * 3 / 2)
    }

    /// Adds runs to each tenant until one is refused.
    fn fill(&mut self) -> Result<Vec<Work>, Violation> {
        let spec = |number: u8| ShardSpec {
            shard: ShardId::parse("shard", &number.to_string()).expect(NAME),
            range: Range::new([number], [number + 1]),
            metadata: Vec::new(),
        };
        let mut works = Vec::new();
        for tenant in WORKING_TENANTS {
            self.require(tenant, "pool", Op::CreatePool { metadata: Vec::new(), items: vec![Item(vec![b'i'])] })?;
            loop {
                let run = format!("r{}", works.len());
                let unfinished = self.rng.between(10, 55) as u8;
                let shards = (0..unfinished).map(spec).collect();
                let (_, created) = self.call(tenant, &run, Op::CreateRun { metadata: Vec::new() })?;
                let (_, registered) = self.call(tenant, &run, Op::RegisterShards { shards, start: true })?;
                if created.and(registered).is_err() {
                    break;
                }
                works.push(Work { tenant, run, unfinished, held: Vec::new() });
            }
        }
        Ok(works)
    }

    fn step(&mut self, work: &mut Work) -> Checked {
        match self.rng.below(100) {
            0 => self.pair.restore(),
            1 => self.change_settings(work),
            2..5 => self.serve_bystander(),
            5..20 => self.retry(),
            20..70 => self.claim(work),
            _ if work.held.is_empty() => Ok(()),
            _ => self.work_on_shard(work),
        }
    }

    /// A run in which nobody works must grant a shard. Other claims may have to wait.
    fn claim(&mut self, work: &mut Work) -> Checked {
        let claim = Op::Claim { worker: worker("w"), lease_ms: MAX_LEASE_MS };
        match self.call(work.tenant, &work.run, claim)? {
            (command, Ok(Answer::Granted(grant))) => {
                self.sent.push(command);
                work.held.push(grant);
                Ok(())
            }
            (_, Err(why)) if why.reason() == "NO_SHARD_FREE" && !work.held.is_empty() => Ok(()),
            (command, outcome) => Err(stopped(&command, &outcome)),
        }
    }

    fn work_on_shard(&mut self, work: &mut Work) -> Checked {
        let grant = work.held.swap_remove(self.rng.index(work.held.len()));
        let lease = || lease_of(&grant);
        let cursor = |bytes: u64| Cursor { key: grant.range.start.clone(), token: vec![0; bytes as usize - 1] };
        let small = cursor(self.rng.between(1, SMALL_CURSOR));
        self.require(work.tenant, &work.run, Op::Checkpoint { lease: lease(), cursor: small })?;
        if percent(&mut self.rng, 25) {
            return self.require(work.tenant, &work.run, Op::Release { lease: lease() }).map(drop);
        }
        let mut renewal = None;
        for _ in 0..self.rng.index(OP_LOG_PER_SHARD / 4) {
            renewal = Some(self.require(work.tenant, &work.run, Op::Renew { lease: lease(), lease_ms: 100 })?);
        }
        self.sent.extend(renewal);
        // One tenant takes all the room that it can get.
        if work.tenant == WORKING_TENANTS[0] {
            let large = cursor(self.rng.between(SMALL_CURSOR, 60_000));
            self.call(work.tenant, &work.run, Op::Checkpoint { lease: lease(), cursor: large }).map(drop)?;
        }
        work.unfinished -= 1;
        self.require(work.tenant, &work.run, Op::Complete { lease: lease(), cursor: None }).map(drop)
    }

    /// No shard gets enough requests to evict one, so a retry gets its response unless that was dropped.
    fn retry(&mut self) -> Checked {
        let Some(command) = self.rng.try_pick(&self.sent) else { return Ok(()) };
        let outcome = self.pair.apply(Stamp(self.now), command)?;
        let is_harmless = match &outcome {
            Ok(_) => self.pair.state.effect(self.pair.index) < self.pair.index,
            Err(why) => matches!(why, Rejection::ShardTerminal { .. }),
        };
        ensure(is_harmless, Rule::S5, || format!("the retry of {command:?} got {outcome:?}"))
    }

    /// Makes the requests that grow a run without any work. A paused run must be able to resume.
    fn change_settings(&mut self, work: &Work) -> Checked {
        for number in 0..12 {
            let join = Op::JoinPool { worker: worker(&number.to_string()), lease_ms: 100, capacity: None };
            self.call(work.tenant, "pool", join).map(drop)?;
            self.call(work.tenant, &work.run, Op::SetRunRetention { retention_ms: None }).map(drop)?;
            if let (_, Ok(_)) = self.call(work.tenant, &work.run, Op::SetRunLimit { limit: Some(0) })? {
                self.require(work.tenant, &work.run, Op::SetRunLimit { limit: None })?;
            }
        }
        Ok(())
    }

    /// Another tenant takes a new lock, and works in a new pool.
    fn serve_bystander(&mut self) -> Checked {
        // Its previous lock is deleted meanwhile.
        self.now += 100_000;
        let name = Item(vec![b'n']);
        let lock = Op::Lock { name: name.clone(), worker: worker("w"), lease_ms: 100, waited_ms: 0 };
        self.require("bystander", RunId::LOCKS, lock)?;
        let steps = [
            Op::CreatePool { metadata: Vec::new(), items: vec![name] },
            Op::JoinPool { worker: worker("w"), lease_ms: 100, capacity: None },
            Op::Claim { worker: worker("w"), lease_ms: 100 },
            Op::CancelRun { reason: String::new() },
            Op::DeleteRun,
        ];
        steps.into_iter().try_for_each(|op| self.require("bystander", "pool", op).map(drop))
    }
}
