//! Checks the fields that histories do not record, and that the checker's model therefore does not predict: the details
//! of a rejection, a run's summary, and a shard's parent, reason and `moved`.
//!
//! Nothing here decides whether a command succeeds.
//! Each expectation follows from records that the model has already confirmed.

use std::fmt::Debug;

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::answer::{RunSummary, ShardCounts};
use gossip_core::coordination::{
    Answer, Op, Query, Rejection, RunId, ShardId, ShardStatus, ShardView, Stamp, State, TenantId, TenantQuery, View,
    limits,
};

use crate::invariants::{Checked, Rule, Violation, ensure};

pub(super) fn equal<T: Debug + PartialEq>(what: &str, actual: T, expected: T) -> Checked {
    ensure(actual == expected, Rule::State, || format!("{what}: found {actual:?}, but expected {expected:?}"))
}

/// A run as returned by reads.
#[derive(Debug, PartialEq)]
pub(super) struct Records {
    pub(super) summary: RunSummary,
    pub(super) shards: Vec<ShardView>,
}

impl Records {
    pub(super) fn read(state: &State, tenant: &TenantId, run: &RunId) -> Result<Option<Self>, Violation> {
        let read = |query| state.read(&TenantQuery { tenant: tenant.clone(), query });
        let page = |after| {
            read(Query::Shards { run: run.clone(), after, status: None, omit_metadata: false, limit: limits::MAX_PAGE })
        };
        match (read(Query::Run { run: run.clone() }), page(None)) {
            (Ok(View::Run(summary)), Ok(View::Shards { mut shards, more })) => {
                // Large cursors can fill a page.
                while more
                    && let Ok(View::Shards { shards: rest, .. }) = page(shards.last().map(|last| last.shard.clone()))
                    && !rest.is_empty()
                {
                    shards.extend(rest);
                }
                Ok(Some(Records { summary, shards }))
            }
            (Err(Rejection::RunNotFound), Err(Rejection::RunNotFound)) => Ok(None),
            other => Err(Violation::new(Rule::State, format!("the reads of {run} disagree: {other:?}"))),
        }
    }

    fn shard(&self, name: &ShardId) -> Option<&ShardView> {
        self.shards.iter().find(|shard| shard.shard == *name)
    }

    fn counts(&self) -> ShardCounts {
        let count = |status| self.shards.iter().filter(|shard| shard.status == status).count() as u64;
        ShardCounts {
            active: count(ShardStatus::Active),
            parked: count(ShardStatus::Parked),
            done: count(ShardStatus::Done),
            split: count(ShardStatus::Split),
            cancelled: count(ShardStatus::Cancelled),
            skipped: self.shards.iter().filter(|shard| shard.skipped).count() as u64,
        }
    }
}

pub(super) fn check_refusal(run: &Records, op: &Op, now: Stamp, refusal: &Rejection) -> Checked {
    const WHAT: &str = "the details of the rejection";
    let shard = op.shard().and_then(|name| run.shard(name));
    let remaining = |shard: &ShardView| shard.lease.as_ref().map(|lease| lease.deadline.0 - now.0);
    match *refusal {
        Rejection::RunNotOpen { status } | Rejection::RunEnded { status } | Rejection::RunNotEnded { status } => {
            equal(WHAT, status, run.summary.status)
        }
        Rejection::RunUnfinished { active, parked } => {
            equal(WHAT, (active, parked), (run.counts().active, run.counts().parked))
        }
        Rejection::ShardTerminal { status } => equal(WHAT, Some(status), shard.map(|shard| shard.status)),
        Rejection::FenceMismatch { current } => equal(WHAT, Some(current), shard.map(|shard| shard.fence)),
        Rejection::LeaseHeld { remaining_ms } => equal(WHAT, Some(remaining_ms), shard.and_then(remaining)),
        Rejection::RunAtLimit { limit, remaining_ms, is_claim } => {
            let deadlines = run.shards.iter().filter_map(|shard| Some(shard.lease.as_ref()?.deadline));
            let first = deadlines.filter(|deadline| *deadline > now).min().filter(|_| limit > 0);
            let expected = (first.map(|deadline| deadline.0 - now.0), run.summary.limit, shard.is_none());
            equal(WHAT, (remaining_ms, Some(limit), is_claim), expected)
        }
        Rejection::NoShardFree { remaining_ms } => {
            equal(WHAT, remaining_ms, run.shards.iter().filter_map(remaining).min())
        }
        _ => Ok(()),
    }
}

/// The rejection of an `op` that exceeds the quota of a tenant with these runs.
pub(super) fn over_quota(quotas: &limits::Quotas, runs: &[Records], op: &Op) -> Rejection {
    let used: usize = runs.iter().map(|run| run.shards.len()).sum();
    let more_shards = |more| ("quota.shards_per_tenant", quotas.shards_per_tenant, used + more);
    let (field, max, actual) = match op {
        Op::RegisterShards { shards, .. } => more_shards(shards.len()),
        Op::SplitReplace { cuts, .. } => more_shards(cuts.len() + 1),
        Op::SplitResidual { .. } => more_shards(1),
        _ => ("quota.runs_per_tenant", quotas.runs_per_tenant, runs.len() + 1),
    };
    Rejection::LimitExceeded { field: field.into(), max, actual: actual as u64 }
}

/// A command that took effect. For a creation, `before` is the new run too.
pub(super) struct Change<'a> {
    pub(super) op: &'a Op,
    pub(super) before: &'a Records,
    pub(super) after: &'a Records,
}

impl Change<'_> {
    pub(super) fn check_answer_and_summary(&self, index: u64, answer: &Answer) -> Checked {
        const WHAT: &str = "the response";
        let roots = self.after.shards.iter().filter(|shard| shard.parent.is_none()).count() as u64;
        let mut expected =
            RunSummary { changed_at: index, counts: self.after.counts(), roots, ..self.before.summary.clone() };

        match (self.op, answer) {
            (Op::CreateRun { metadata }, _) => {
                expected.metadata = metadata.clone();
                expected.reason = String::new();
            }
            (Op::FailRun { reason } | Op::CancelRun { reason }, _) => expected.reason = reason.clone(),
            (Op::SetRunLimit { limit }, _) => expected.limit = *limit,
            (Op::Skip { .. }, _) => equal(WHAT, answer, &Answer::Skipped)?,
            (Op::Acquire { worker, .. } | Op::Claim { worker, .. }, Answer::Granted(grant)) => {
                equal(WHAT, &grant.worker, worker)?;
            }
            (Op::Checkpoint { cursor, .. }, _) => {
                equal(WHAT, answer, &Answer::Checkpointed { cursor: cursor.clone() })?
            }
            (Op::Release { .. }, _) => equal(WHAT, answer, &Answer::Released)?,
            (Op::Complete { .. }, _) => equal(WHAT, answer, &Answer::Completed)?,
            (Op::Park { .. }, _) => equal(WHAT, answer, &Answer::Parked)?,
            _ => {}
        }

        if let Answer::Run(summary) = answer {
            expected.status = summary.status;
            equal(WHAT, summary, &RunSummary { leased: None, bytes: None, ..expected.clone() })?;
        }

        // The model checks these.
        (expected.leased, expected.bytes) = (self.after.summary.leased, self.after.summary.bytes);
        equal("the run", &self.after.summary, &expected)
    }

    /// `stamp` is the expected value of `moved` if the command moves a cursor.
    pub(super) fn check_shards(&self, stamp: Option<Stamp>) -> Checked {
        const WHAT: &str = "a shard's parent, reason and time of progress";
        let target = self.op.shard();
        let key = |shard: &ShardView| shard.cursor.as_ref().map(|cursor| cursor.key.clone());
        self.after.shards.iter().try_for_each(|new| {
            let actual = (new.parent.as_ref(), new.reason.as_str(), new.moved);
            let Some(old) = self.before.shard(&new.shard) else {
                let inherited = target.filter(|_| new.cursor.is_some()).and_then(|name| self.before.shard(name)?.moved);
                return equal(WHAT, actual, (target, "", inherited));
            };
            let reason = match self.op {
                Op::Park { reason, lease } if lease.shard == new.shard => reason,
                Op::Unpark { shard } if *shard == new.shard => "",
                _ => &old.reason,
            };
            let moved = if key(old) == key(new) { old.moved } else { stamp };
            equal(WHAT, actual, (old.parent.as_ref(), reason, moved))
        })
    }
}
