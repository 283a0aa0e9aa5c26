//! Wait queues: an acquire waits for its shard, and a claim for any shard of its run.

use std::collections::BTreeMap;
use std::time::Duration;

use super::answer::Answer;
use super::command::{Command, Op};
use super::error::Rejection;
use super::ids::{RunId, ShardId, Stamp, TenantId};
use super::operations::Wakes;
use super::state::State;
use crate::consensus::Turn;

/// Identifies a wait queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitKey {
    /// Acquires that wait for one shard.
    Shard(TenantId, RunId, ShardId),
    /// Claims that wait for any shard of a run.
    Run(TenantId, RunId),
}

impl WaitKey {
    fn shard(command: &Command, shard: &ShardId) -> WaitKey {
        WaitKey::Shard(command.tenant.clone(), command.run.clone(), shard.clone())
    }

    fn run(command: &Command) -> WaitKey {
        WaitKey::Run(command.tenant.clone(), command.run.clone())
    }

    fn of(command: &Command) -> WaitKey {
        command.op.shard().map_or_else(|| WaitKey::run(command), |shard| WaitKey::shard(command, shard))
    }

    pub(super) fn of_released_lock(command: &Command) -> Option<WaitKey> {
        let Op::Release { lease } = &command.op else { return None };
        command.run.is_locks().then(|| WaitKey::shard(command, &lease.shard))
    }

    /// Those of the queues that belong to the command's run.
    fn in_run_of<Q>(command: &Command, waiting: &BTreeMap<WaitKey, Q>) -> Vec<WaitKey> {
        let is_in_run = |key: &&WaitKey| matches!(key, WaitKey::Shard(tenant, run, _) if (tenant, run) == (&command.tenant, &command.run));
        let first = WaitKey::shard(command, &ShardId::lowest());
        let acquires = waiting.range(first..).map(|(key, _)| key).take_while(is_in_run).cloned();
        let claims = Some(WaitKey::run(command)).filter(|key| waiting.contains_key(key));
        acquires.chain(claims).collect()
    }
}

impl State {
    /// A request for a lock waits its turn, unless it is the retry of one that has taken effect.
    pub(super) fn turn_for_lock(&self, command: &Command) -> Option<Turn<WaitKey>> {
        let Op::Lock { name, waited_ms, .. } = &command.op else { return None };
        let run = self.run(&command.tenant, &command.run).ok().filter(|run| !run.log.contains(command.op_id))?;
        let shard = name.shard();
        let deadline = run.shard(run.slot(&shard).ok()?).lease.as_ref().map(|lease| lease.deadline);
        let waited = Duration::from_millis(*waited_ms);
        Some(Turn { key: WaitKey::shard(command, &shard), waited, free_at: deadline.unwrap_or_default() })
    }

    pub(super) fn wait_of(&self, command: &Command, answer: &Result<Answer, Rejection>) -> Option<(WaitKey, Stamp)> {
        let now = self.data.clock;
        let run = self.run(&command.tenant, &command.run).ok()?;
        match (&command.op, answer) {
            (Op::Acquire { shard, .. }, Err(Rejection::LeaseHeld { .. })) => {
                let deadline = run.shard(run.slot(shard).ok()?).lease.as_ref().map(|lease| lease.deadline);
                Some((WaitKey::shard(command, shard), deadline.unwrap_or(now)))
            }
            (Op::Lock { .. }, Err(Rejection::LeaseHeld { .. })) => {
                self.turn_for_lock(command).map(|turn| (turn.key, turn.free_at))
            }
            // Without an Active shard, only an unpark or the run's end can change the result. Both wake the queue.
            (Op::Claim { .. }, Err(Rejection::NoShardFree { .. })) => {
                let earliest = run.claims.next_deadline().unwrap_or(Stamp(u64::MAX));
                Some((WaitKey::run(command), if run.claims.has_free() { now } else { earliest }))
            }
            (_, Err(Rejection::RunAtLimit { remaining_ms, .. })) => {
                Some((WaitKey::of(command), remaining_ms.map_or(Stamp(u64::MAX), |ms| now.after(ms))))
            }
            (_, Err(Rejection::RunAtCeiling { retry_ms, .. })) => Some((WaitKey::of(command), now.after(*retry_ms))),
            _ => None,
        }
    }

    /// The queues to retry after a command.
    /// A retry may also get a final rejection, for example because the shard is Done.
    pub(super) fn woken_by<Q>(
        &self,
        command: &Command,
        answer: &Result<Answer, Rejection>,
        waiting: &BTreeMap<WaitKey, Q>,
    ) -> Vec<WaitKey> {
        if answer.is_err() {
            return Vec::new();
        }
        let whole_run = || WaitKey::in_run_of(command, waiting);
        let has_limit = || self.run(&command.tenant, &command.run).is_ok_and(|run| run.limit.is_some());
        match command.op.wakes() {
            Wakes::Nothing => Vec::new(),
            Wakes::Claims => vec![WaitKey::run(command)],
            // With a lease limit, the end of any lease may unblock requests for any shard of the run.
            Wakes::Acquires | Wakes::AcquiresAndClaims if has_limit() => whole_run(),
            Wakes::Acquires => vec![WaitKey::of(command)],
            Wakes::AcquiresAndClaims => vec![WaitKey::of(command), WaitKey::run(command)],
            Wakes::WholeRun => whole_run(),
        }
    }
}
