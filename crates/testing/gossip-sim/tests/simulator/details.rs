//! Checks the fields that histories do not record, and that the checker's model therefore does not predict: the details
//! of a rejection, a run's summary, and a shard's parent, reason and `moved`.
//!
//! Nothing here decides whether a command succeeds. Each expectation follows from records that the model has already confirmed.

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::answer::{RunSummary, ShardCounts};
use gossip_core::coordination::*;

/// A run as returned by reads.
#[derive(Debug, PartialEq)]
pub(crate) struct Records {
    pub(crate) summary: RunSummary,
    pub(crate) shards: Vec<ShardView>,
}

impl Records {
    pub(crate) fn read(state: &State, tenant: &TenantId, run: &RunId) -> Option<Self> {
        let read = |query| state.read(&TenantQuery { tenant: tenant.clone(), query });
        let all = Query::Shards {
            run: run.clone(),
            after: None,
            status: None,
            omit_metadata: false,
            limit: limits::MAX_PAGE,
        };
        match (read(Query::Run { run: run.clone() }), read(all)) {
            (Ok(View::Run(summary)), Ok(View::Shards { shards, more: false })) => Some(Records { summary, shards }),
            (Err(Rejection::RunNotFound), Err(Rejection::RunNotFound)) => None,
            other => panic!("{other:?}"),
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

pub(crate) fn check_refusal(run: &Records, op: &Op, now: Stamp, refusal: &Rejection) {
    let shard = op.shard().and_then(|name| run.shard(name));
    let remaining = |shard: &ShardView| shard.lease.as_ref().map(|lease| lease.deadline.0 - now.0);
    match *refusal {
        Rejection::RunNotOpen { status } | Rejection::RunEnded { status } | Rejection::RunNotEnded { status } => {
            assert_eq!(status, run.summary.status);
        }
        Rejection::RunUnfinished { active, parked } => {
            assert_eq!((active, parked), (run.counts().active, run.counts().parked));
        }
        Rejection::ShardTerminal { status } => assert_eq!(Some(status), shard.map(|shard| shard.status)),
        Rejection::FenceMismatch { current } => assert_eq!(Some(current), shard.map(|shard| shard.fence)),
        Rejection::LeaseHeld { remaining_ms } => assert_eq!(Some(remaining_ms), shard.and_then(remaining)),
        Rejection::RunAtLimit { limit, remaining_ms, is_claim } => {
            let deadlines = run.shards.iter().filter_map(|shard| Some(shard.lease.as_ref()?.deadline));
            let first = deadlines.filter(|deadline| *deadline > now).min().filter(|_| limit > 0);
            assert_eq!(remaining_ms, first.map(|deadline| deadline.0 - now.0));
            assert_eq!((Some(limit), is_claim), (run.summary.limit, shard.is_none()));
        }
        Rejection::NoShardFree { remaining_ms } => {
            assert_eq!(remaining_ms, run.shards.iter().filter_map(remaining).min())
        }
        _ => {}
    }
}

/// The rejection of an `op` that exceeds the quota of a tenant with these runs.
pub(crate) fn over_quota(quotas: &limits::Quotas, runs: &[Records], op: &Op) -> Rejection {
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
pub(crate) struct Change<'a> {
    pub(crate) op: &'a Op,
    pub(crate) before: &'a Records,
    pub(crate) after: &'a Records,
}

impl Change<'_> {
    pub(crate) fn check_answer_and_summary(&self, index: u64, answer: &Answer) {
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
            (Op::Skip { .. }, _) => assert_eq!(*answer, Answer::Skipped),
            (Op::Acquire { worker, .. } | Op::Claim { worker, .. }, Answer::Granted(grant)) => {
                assert_eq!(grant.worker, *worker)
            }
            (Op::Checkpoint { cursor, .. }, _) => assert_eq!(*answer, Answer::Checkpointed { cursor: cursor.clone() }),
            (Op::Release { .. }, _) => assert_eq!(*answer, Answer::Released),
            (Op::Complete { .. }, _) => assert_eq!(*answer, Answer::Completed),
            (Op::Park { .. }, _) => assert_eq!(*answer, Answer::Parked),
            _ => {}
        }
        if let Answer::Run(summary) = answer {
            expected.status = summary.status;
            assert_eq!(*summary, RunSummary { leased: None, bytes: None, ..expected.clone() });
        }
        // The model checks these.
        (expected.leased, expected.bytes) = (self.after.summary.leased, self.after.summary.bytes);
        assert_eq!(self.after.summary, expected);
    }

    /// `stamp` is the expected value of `moved` if the command moves a cursor.
    pub(crate) fn check_shards(&self, stamp: Option<Stamp>) {
        let target = self.op.shard();
        let key = |shard: &ShardView| shard.cursor.as_ref().map(|cursor| cursor.key.clone());
        for new in &self.after.shards {
            let actual = (new.parent.as_ref(), new.reason.as_str(), new.moved);
            let Some(old) = self.before.shard(&new.shard) else {
                let inherited = target.filter(|_| new.cursor.is_some()).and_then(|name| self.before.shard(name)?.moved);
                assert_eq!(actual, (target, "", inherited));
                continue;
            };
            let reason = match self.op {
                Op::Park { reason, lease } if lease.shard == new.shard => reason,
                Op::Unpark { shard } if *shard == new.shard => "",
                _ => &old.reason,
            };
            let moved = if key(old) == key(new) { old.moved } else { stamp };
            assert_eq!(actual, (old.parent.as_ref(), reason, moved));
        }
    }
}
