//! Requests for locks and for a pool with a retention, in a tenant with a byte quota.
//!
//! These requests occur in only some seeds. A separate random stream picks those seeds, so the others are unaffected.
//! The history does not record them: the ledger compares each entry with the model.

use gossip_core::coordination::{Answer, Command, Cursor, Item, LeaseRef, Op, QuotaChange, RunId, ShardId, TenantId};
use gossip_testkit::rng::Stream;

use super::{Draft, Worker};
use crate::faults::options::Builds;
use crate::subject::Subject;
use crate::time::MILLI;
use crate::world::World;

/// The share of seeds with these requests, in ppm.
const SEEDS: u32 = 200_000;
/// The share of steps that these requests replace in such a seed, in ppm.
const STEPS: u32 = 400_000;
const TENANT: &str = "pools";
/// The names of the items and of the locks.
const NAMES: [&str; 3] = ["a", "b", "c/d"];
/// The tenant's byte quotas to choose from. 0 is no limit.
const QUOTAS: [u64; 3] = [0, 5_000, 14_000];

pub(super) fn is_pool_tenant(tenant: &TenantId) -> bool {
    tenant.as_str() == TENANT
}

/// The name of the lock with this shard.
pub(in crate::world) fn lock_name(shard: &ShardId) -> Option<Item> {
    NAMES.into_iter().map(|name| Item(name.into())).find(|name| name.shard() == *shard)
}

fn name(rng: &mut Stream) -> Item {
    Item(NAMES[rng.index(NAMES.len())].into())
}

fn run(name: &str) -> RunId {
    RunId::parse("run", name).expect("a valid name")
}

impl Worker {
    /// A write under one of the worker's last leases in this tenant, which may have ended.
    fn write_in_pool_tenant(&mut self, lease_ms: u64) -> Option<(RunId, Op)> {
        let (run, lease) = self.pool_leases.pop()?;
        let choice = self.rng.below(if run.is_locks() { 2 } else { 5 });
        if choice > 0 {
            self.pool_leases.push((run.clone(), lease.clone()));
        }
        let op = match choice {
            0 => Op::Release { lease },
            1 => Op::Renew { lease, lease_ms },
            2 => Op::ReportItem { lease, reason: "no connection".into() },
            3 => Op::Checkpoint { cursor: cursor(&lease), lease },
            _ => Op::Complete { lease, cursor: None },
        };
        Some((run, op))
    }

    fn pool_op(&mut self, lease_ms: u64) -> Op {
        let (worker, rng) = (self.name.clone(), &mut self.rng);
        match rng.weighted(&[8, 8, 5, 5, 4, 1, 2, 1, 2, 1, 1]) {
            0 => Op::CreatePool { metadata: vec![1], items: vec![name(rng)] },
            1 => Op::Claim { worker, lease_ms },
            2 => Op::AddItems { items: vec![name(rng)] },
            3 => Op::RemoveItems { items: vec![name(rng)] },
            4 => Op::JoinPool { worker, lease_ms, capacity: None },
            5 => Op::LeavePool { worker },
            6 => Op::SetRunRetention { retention_ms: Some(1_000) },
            7 => Op::CancelRun { reason: "enough".into() },
            8 => {
                let bytes = rng.try_pick(&QUOTAS).copied();
                Op::SetQuotas(QuotaChange { is_for_tenant: true, cluster_bytes: None, bytes, shards: None, runs: None })
            }
            9 => Op::CompleteRun,
            // A default quota would also apply to the recorded runs, and histories do not record quotas.
            _ => Op::Tick { default_quota: 0 },
        }
    }

    /// Handles a success in this tenant.
    pub(super) fn learn_in_pool_tenant(&mut self, command: &Command, answer: &Answer) {
        if let Answer::Granted(grant) = answer {
            let lease = LeaseRef { shard: grant.shard.clone(), worker: grant.worker.clone(), fence: grant.fence };
            self.pool_leases.push((command.run.clone(), lease));
        }
    }
}

/// A cursor that rises with the fence.
fn cursor(lease: &LeaseRef) -> Cursor {
    let key = [lease.shard.as_str().as_bytes(), &[0], &lease.fence.0.to_be_bytes()].concat();
    Cursor { key: key.into(), token: vec![7] }
}

impl World {
    /// Sometimes replaces a worker's step with a request in this tenant.
    pub(super) fn pool_request(&mut self, place: usize) -> Option<Draft> {
        let is_enabled =
            self.options.builds != Builds::Old && Subject::Pools.stream(self.options.seed).chance_ppm(SEEDS);
        let worker = &mut self.workers[place];
        if !is_enabled || !worker.rng.chance_ppm(STEPS) {
            return None;
        }
        let lease_ms = worker.rng.between(100, 800);
        let write = if worker.rng.chance_ppm(400_000) { worker.write_in_pool_tenant(lease_ms) } else { None };
        let (run, op) = match write {
            Some(write) => write,
            None if worker.rng.chance_ppm(300_000) => {
                let (name, waited_ms) = (name(&mut worker.rng), worker.rng.below(2) * 500);
                (run(RunId::LOCKS), Op::Lock { name, worker: worker.name.clone(), lease_ms, waited_ms })
            }
            None => (run("pool"), worker.pool_op(lease_ms)),
        };
        let waits = matches!(op, Op::Lock { .. } | Op::Claim { .. }) && worker.rng.chance_ppm(600_000);
        let wait = if waits { worker.rng.between(50, 600) * MILLI } else { 0 };
        let tenant = TenantId::parse("tenant", TENANT).expect("a valid name");
        Some(Draft::submit(Command { tenant, run, op_id: worker.op_id(), op }, wait))
    }
}
