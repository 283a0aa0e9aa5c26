//! Chooses a job worker's next shard.

use std::time::Instant;

use gossip_client::{Consistency, Error, LeaseGuard, ShardStatus, ShardSummary};
use gossip_common::job::ShardState;

use super::context::Context;
use crate::job;
use crate::job::unsplit::Unsplit;

/// After this many deferred items in a row, the worker continues at a random position.
const PROBE_AFTER: u32 = 2;

/// Leases the next shard, preferring the deferred shard `ready`. Returns `None` when the run has ended or the worker is
/// stopping.
pub(super) async fn next(cx: &Context<'_>, ready: Option<String>) -> Result<Option<LeaseGuard>, Error> {
    let preferred = async {
        match ready.or_else(|| cx.health.take_ready()) {
            Some(shard) => cx.worker.try_acquire(&shard).await,
            None if cx.health.streak() >= PROBE_AFTER => probe(cx).await,
            None => None,
        }
    };
    let started = Instant::now();
    let guard = match cx.worker.shutdown.unless_stopping(preferred).await {
        Some(Some(guard)) => Some(guard),
        _ => cx.worker.claim().await?,
    };
    cx.health.record_claim(started.elapsed());
    Ok(guard)
}

/// Acquires a free shard that starts at a random item. Bad items are often adjacent,
/// so a failure elsewhere in the list is better evidence of a broken machine.
async fn probe(cx: &Context<'_>) -> Option<LeaseGuard> {
    let (free, _) = active_shards(cx).await?;
    let untried = free.iter().filter_map(|free| {
        let cursor = free.shard.cursor.as_ref();
        let items = job::remaining(&cx.job, &free.shard)?;
        let has_failures =
            job::state(cursor).failure.is_some() || Unsplit::of(cursor, items.clone()).todo.first() != Some(&items);
        (!has_failures).then_some((&free.shard, items))
    });
    let untried: Vec<_> = untried.collect();
    let total: u64 = untried.iter().map(|(_, items)| items.end.saturating_sub(items.start)).sum();
    let mut offset = fastrand::u64(..total.max(1));
    let (shard, items) = untried.into_iter().find(|(_, items)| {
        let rest = offset.checked_sub(items.end.saturating_sub(items.start));
        offset = rest.unwrap_or(offset);
        rest.is_none()
    })?;
    let guard = cx.worker.try_acquire(&shard.shard).await?;
    let offset = offset / cx.batch * cx.batch;
    if offset == 0 {
        return Some(guard);
    }
    let child = guard.split_residual(cx.worker.client.op_id(), cx.job.key(items.start + offset)).await;
    let _ = guard.release().await;
    cx.worker.try_acquire(&child.ok()?.shard).await
}

/// Whether a worker that has not tried this item holds a lease. Also true if that is unknown.
pub(super) async fn has_untried_peer(cx: &Context<'_>, state: &ShardState) -> bool {
    if state.failed_on.len() >= ShardState::MAX_FAILED_ON {
        return false;
    }
    let Some((_, leased)) = active_shards(cx).await else { return true };
    let mut holders = leased.iter().filter_map(|leased| leased.shard.lease.as_ref());
    holders.any(|lease| state.failed_on.iter().all(|failed| failed.worker != lease.worker))
}

/// The number of completed shards, if it can be read.
pub(super) async fn done_shards(cx: &Context<'_>) -> Option<u64> {
    let run = cx.worker.client.get_run(cx.worker.run(), Consistency::Linearizable).await.ok()?;
    Some(run.value.counts.done)
}

/// The free and the leased shards.
async fn active_shards(cx: &Context<'_>) -> Option<(Vec<ShardSummary>, Vec<ShardSummary>)> {
    let status = Some(ShardStatus::Active);
    let read = job::shards(&cx.worker.client, cx.worker.run(), status, Consistency::Linearizable).await.ok()?;
    let is_free = |summary: &ShardSummary| {
        summary.shard.lease.as_ref().is_none_or(|lease| lease.deadline_ms <= read.lease_clock_ms)
    };
    Some(read.value.into_iter().partition(is_free))
}
