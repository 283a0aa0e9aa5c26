//! A random history: when commands are sent, which are retries, and which quotas they meet.

use std::collections::BTreeSet;

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::limits::{
    MAX_CHILDREN, MIN_RETENTION_MS, OP_LOG_PER_ITEM, OP_LOG_PER_SHARD, UNUSED_LOCK_MS,
};
use gossip_core::coordination::{Answer, Command, Grant, Op, OpId, QuotaChange, Rejection, RunId, Stamp, TenantId};
use gossip_core::level::Level;
use gossip_testkit::rng::Stream;

use super::details::Records;
use super::draw::{Draw, Kind, LONG_RETENTION_MS, near, percent};
use super::pair::Pair;
use super::{Plan, Report};
use crate::invariants::{Checked, Violation};
use crate::subject::Subject;

struct History<'a> {
    rng: Stream,
    pair: Pair<'a>,
    /// No pools, locks, retention or changes of quotas. Such a history starts at any cluster level.
    has_only_plain_runs: bool,
    /// Sizes are often at their limits. That is slow, so few histories do it.
    has_large_values: bool,
    tenants: [TenantId; 2],
    runs: [(RunId, Kind); 5],
    now: u64,
    /// The times at which something may become due.
    deadlines: BTreeSet<u64>,
    sent: Vec<Command>,
}

pub(super) fn play(plan: &Plan, report: &mut Report) -> Checked {
    let mut rng = Subject::Options.stream(plan.seed);
    let (has_only_plain_runs, has_large_values) = (percent(&mut rng, 50), percent(&mut rng, 5));
    let lowest = if has_only_plain_runs { Level(0) } else { Level::QUOTAS_AND_POOLS };
    let level = Level(rng.between(lowest.0.into(), Level::NEWEST.0.into()) as u32);

    let runs = [
        ("job", Kind::Plain),
        ("other", Kind::Plain),
        ("a", Kind::Plain),
        ("pool", Kind::Pool),
        (RunId::LOCKS, Kind::Locks),
    ];
    let mut history = History {
        rng,
        pair: Pair::new(plan, has_only_plain_runs, report),
        has_only_plain_runs,
        has_large_values,
        tenants: ["t", "u"].map(|name| TenantId::parse("tenant", name).expect("a valid name")),
        runs: runs.map(|(name, kind)| (RunId::parse("run", name).expect("a valid name"), kind)),
        now: 0,
        deadlines: BTreeSet::new(),
        sent: Vec::new(),
    };

    for (level, until) in [(level, plan.operations / 2), (Level::NEWEST, plan.operations)] {
        history.pair.set_level(level);
        while history.pair.index < until {
            history.step()?;
        }
    }
    history.pair.compare_all()
}

impl History<'_> {
    fn step(&mut self) -> Checked {
        self.advance_time();
        let command = self.draw_command()?;
        if self.has_large_values {
            self.pair.validate(&command)?;
        }
        // The leader rejects a command above the cluster level. The longest lists would take the model too long.
        if self.pair.state.required_level(&command) > self.pair.state.level() || list_length(&command.op) > MAX_CHILDREN
        {
            return Ok(());
        }
        match self.rng.below(32) {
            0 | 1 if !self.has_only_plain_runs => self.apply_at_quota(&command)?,
            2 if !self.has_only_plain_runs => self.apply_at_ceiling(&command)?,
            3 if matches!(command.op, Op::Renew { .. } | Op::Checkpoint { .. }) && percent(&mut self.rng, 20) => {
                self.retry_at_eviction(&command)?;
            }
            4 if !self.has_only_plain_runs && self.pair.state.level() >= Level::ISOLATED_TENANTS => {
                self.apply_with_low_disk(&command)?;
            }
            _ => self.apply(&command)?,
        }
        self.sent.push(command);
        if percent(&mut self.rng, 2) { self.pair.restore() } else { Ok(()) }
    }

    fn advance_time(&mut self) {
        while self.deadlines.first().is_some_and(|due| *due <= self.now) {
            self.deadlines.pop_first();
        }
        let due = match self.rng.below(100) {
            0 => self.deadlines.iter().nth(self.rng.index(self.deadlines.len())),
            1..10 => self.deadlines.first().filter(|due| **due < self.now + 3_000),
            _ => None,
        };
        self.now = match due {
            Some(due) => near(&mut self.rng, *due),
            None => self.now + self.rng.below(10),
        };
    }

    fn draw_command(&mut self) -> Result<Command, Violation> {
        let retried = (percent(&mut self.rng, 10) && !self.sent.is_empty()).then(|| {
            let window = if percent(&mut self.rng, 70) { self.sent.len().min(20) } else { self.sent.len() };
            &self.sent[self.sent.len() - 1 - self.rng.index(window)]
        });
        if let Some(earlier) = retried.filter(|_| percent(&mut self.rng, 70)) {
            let mut command = earlier.clone();
            if let Op::Lock { waited_ms, .. } = &mut command.op {
                *waited_ms += 1;
            }
            return Ok(command);
        }
        let tenant = self.tenants[usize::from(percent(&mut self.rng, 8))].clone();
        let weights = if self.has_only_plain_runs { [30, 2, 1, 0, 0] } else { [12, 1, 0, 18, 8] };
        let (run, mut kind) = self.runs[self.rng.weighted(&weights)].clone();
        if !self.has_only_plain_runs && percent(&mut self.rng, 10) {
            kind = [Kind::Plain, Kind::Pool, Kind::Locks][self.rng.index(3)];
        }
        let records = Records::read(&self.pair.state, &tenant, &run)?;
        let mut draw =
            Draw { rng: &mut self.rng, now: self.now, is_large: self.has_large_values, run: records.as_ref() };
        let op = match draw.rng.below(100) {
            0..2 if !self.has_only_plain_runs => draw.quota_change(&self.pair.state.totals()),
            2..7 if !self.has_only_plain_runs => draw.retention(),
            _ => draw.op(kind),
        };
        let op_id = retried.map_or_else(|| OpId(self.rng.wide()), |earlier| earlier.op_id);
        Ok(Command { tenant, run, op_id, op })
    }

    fn apply(&mut self, command: &Command) -> Checked {
        let now = self.now;
        match (&command.op, self.pair.apply(Stamp(now), command)?) {
            (_, Ok(Answer::Granted(Grant { deadline, .. }) | Answer::Renewed { deadline, .. })) => {
                self.deadlines.insert(deadline.0);
                self.deadlines.extend(command.run.is_locks().then_some(deadline.0 + UNUSED_LOCK_MS));
            }
            (_, Ok(Answer::Released)) if command.run.is_locks() => self.deadlines.extend([now + UNUSED_LOCK_MS]),
            (_, Ok(Answer::Run(_))) if !self.has_only_plain_runs => {
                self.deadlines.extend([now + MIN_RETENTION_MS, now + LONG_RETENTION_MS]);
            }
            (Op::JoinPool { lease_ms, .. }, Ok(_)) => self.deadlines.extend([now + lease_ms]),
            _ => {}
        }
        Ok(())
    }

    /// Applies a command, and retries it when the op log has just evicted it, or is about to.
    fn retry_at_eviction(&mut self, command: &Command) -> Checked {
        self.apply(command)?;
        let capacity = if command.run == self.runs[0].0 { OP_LOG_PER_SHARD } else { OP_LOG_PER_ITEM };
        for _ in 0..near(&mut self.rng, capacity as u64) {
            let op_id = OpId(self.rng.wide());
            self.apply(&Command { op_id, ..command.clone() })?;
        }
        self.apply(command)
    }

    /// Applies an operation whose run does not matter.
    fn administer(&mut self, tenant: &TenantId, op: Op) -> Checked {
        let op_id = OpId(self.rng.wide());
        self.apply(&Command { tenant: tenant.clone(), run: self.runs[0].0.clone(), op_id, op })
    }

    /// Applies a change of the cluster's byte quota and of one tenant's.
    fn set_byte_quotas(&mut self, tenant: &TenantId, cluster_bytes: u64, bytes: u64) -> Checked {
        let (cluster_bytes, bytes) = (Some(cluster_bytes), Some(bytes));
        let change = QuotaChange { is_for_tenant: true, cluster_bytes, bytes, shards: None, runs: None };
        self.administer(tenant, Op::SetQuotas(change))
    }

    /// Applies a command under a byte quota that it just meets or just exceeds.
    fn apply_at_quota(&mut self, command: &Command) -> Checked {
        let is_for_cluster = percent(&mut self.rng, 50);
        let quotas = |bytes| if is_for_cluster { (bytes, u64::MAX) } else { (u64::MAX, bytes) };
        let (cluster, tenant) = quotas(1);
        self.set_byte_quotas(&command.tenant, cluster, tenant)?;
        // The rejection on a copy tells which size the command needs.
        let trial = self.pair.state.clone().apply(self.pair.index + 1, Stamp(self.now), command);
        if let Err(Rejection::LimitExceeded { actual, .. }) = trial {
            let (cluster, tenant) = quotas(near(&mut self.rng, actual));
            self.set_byte_quotas(&command.tenant, cluster, tenant)?;
        }
        self.apply(command)?;
        self.set_byte_quotas(&command.tenant, 0, 0)
    }

    fn apply_with_low_disk(&mut self, command: &Command) -> Checked {
        self.administer(&command.tenant, Op::LowDiskTick { default_quota: 0 })?;
        if percent(&mut self.rng, 10) {
            self.pair.restore()?;
        }
        self.apply(command)?;
        self.administer(&command.tenant, Op::Tick { default_quota: 0 })
    }

    /// Applies a command when the cluster has just reached its ceiling, or is just below it.
    fn apply_at_ceiling(&mut self, command: &Command) -> Checked {
        self.set_byte_quotas(&command.tenant, 0, 0)?;
        let higher = (self.pair.model.bytes() * 2).div_ceil(3) + self.rng.below(2);
        let lower = higher / 2 * self.rng.below(2);
        let (set, default_quota) = if percent(&mut self.rng, 50) { (higher, lower) } else { (lower, higher) };
        self.set_byte_quotas(&command.tenant, set, 0)?;
        self.administer(&command.tenant, Op::Tick { default_quota })?;
        self.apply(command)?;
        self.administer(&command.tenant, Op::Tick { default_quota: 0 })?;
        self.set_byte_quotas(&command.tenant, 0, 0)
    }
}

fn list_length(op: &Op) -> usize {
    match op {
        Op::RegisterShards { shards, .. } => shards.len(),
        Op::CreatePool { items, .. } | Op::AddItems { items } | Op::RemoveItems { items } => items.len(),
        _ => 0,
    }
}
