//! Processes one leased shard of a job.

use std::future::pending;
use std::ops::Range;
use std::time::Duration;

use gossip_client::{Backlog, Finish, LeaseGuard};
use gossip_common::format::count;
use gossip_common::job::{Cause, FailedOn, ItemFailure, ShardState};
use gossip_ctl::failure::Failure;
use gossip_ctl::show::{self, printable};
use serde_json::json;

use super::attempt::{BatchResult, BatchRun};
use super::claim;
use super::context::Context;
use super::items::Items;
use super::lease::{Abort, ShardLease};
use super::runner::Runner;
use crate::job;
use crate::job::blocks::Block;
use crate::job::unsplit::Unsplit;

/// After this many worker crashes, an item runs with no other command in parallel. This ensures that an item is never
/// parked for a crash that a concurrent item caused.
const EXCLUSIVE_AFTER: u32 = 2;

const SPLIT_TIME: Duration = Duration::from_millis(250);

/// The worker's next action after it releases the shard.
#[derive(Debug)]
pub(super) enum Next {
    Claim,
    /// Acquire this deferred shard.
    Acquire(String),
    /// Leave the shard to other workers for this long.
    Wait(Duration),
}

pub(super) async fn process(cx: &Context<'_>, guard: &LeaseGuard, runner: &mut Runner) -> Result<Next, Abort> {
    let Some((positions, items, unfinished)) = open(cx, guard) else {
        let reason = "the shard's range, cursor or metadata was changed by hand, and does not match this job";
        guard.finish(Finish::Park(reason.into())).await?;
        return Ok(Next::Claim);
    };
    let mut history = job::state(guard.grant().cursor.as_ref());
    // If this process was the last holder, it did not crash; it only lost its lease.
    let crashed = history.running.take().filter(|running| running.process != cx.process);
    history.crashes = history.crashes.saturating_add(u32::from(crashed.is_some()));
    let mut lease = ShardLease::new(cx, guard, &items, positions.start, history, unfinished);
    let crashes = lease.history.crashes;
    if let Some(running) = crashed.filter(|_| crashes >= cx.tries.max(EXCLUSIVE_AFTER + 1)) {
        let batch = positions.start..positions.start.saturating_add(running.items.max(1)).min(positions.end);
        let item = items.name(&batch);
        let failure =
            ItemFailure { item, worker: running.worker, tries: crashes, cause: Cause::WorkerDied, stderr: Vec::new() };
        return set_aside(cx, &mut lease, &batch, failure).await;
    }
    if let Some(time) = offer_time(cx, guard, &lease.history).await {
        return Ok(Next::Wait(time));
    }

    let is_exclusive = crashes >= EXCLUSIVE_AFTER;
    let _exclusive = if is_exclusive { Some(cx.running.write().await) } else { None };
    let backlog = Backlog::new(positions.clone(), cx.batch);
    let can_split = lease.is_contiguous;
    let mut run = BatchRun { cx, items: &items, lease: &mut lease, runner, is_exclusive };
    let share = async {
        if can_split {
            backlog.share(guard, |position| cx.split_key(position)).await;
        }
        // The command must exit before the lease is released. The next batch or checkpoint reports the error.
        pending().await
    };
    let (result, next) = tokio::select! {
        biased;
        ended = run_batches(&mut run, &backlog) => ended?,
        never = share => never,
    };
    match result {
        BatchResult::Done => lease.end_at(positions.end).await.map(|()| next),
        BatchResult::Interrupted(position) => lease.stop_at(position).await.map(|()| next),
        BatchResult::Failed(position, failure) => set_aside(cx, &mut lease, &(position..position + 1), failure).await,
        BatchResult::Deferred(position, failure) => defer(cx, &mut lease, position, failure).await,
    }
}

/// Returns the positions to run now, their values, and all unfinished items of the shard.
fn open(cx: &Context<'_>, guard: &LeaseGuard) -> Option<(Range<u64>, Items, Unsplit)> {
    let grant = guard.grant();
    // Another kind of worker has not run the items before its checkpoint.
    grant.cursor.as_ref().is_none_or(|cursor| ShardState::parse(&cursor.token).is_some()).then_some(())?;
    let cursor = grant.cursor.as_ref().map(|cursor| &cursor.key[..]);
    let remaining = cx.job.remaining(&grant.range.start, &grant.range.end, cursor)?;
    let mut unfinished = Unsplit::of(grant.cursor.as_ref(), remaining);
    if unfinished.todo.is_empty() {
        // `run retry` has unparked the shard.
        unfinished.retry();
    }
    let positions = unfinished.todo.first()?.clone();
    let items = match cx.sequence {
        Some(sequence) => Items::Sequence(sequence),
        None => Items::Lines(Block::unpack(&grant.metadata, &positions)?),
    };
    Some((positions, items, unfinished))
}

/// If this worker has deferred the item and no command has succeeded since, returns how long to leave the item to other
/// workers.
async fn offer_time(cx: &Context<'_>, guard: &LeaseGuard, history: &ShardState) -> Option<Duration> {
    let shard = &guard.lease().shard;
    history
        .failed_on
        .iter()
        .find(|failed| failed.process == cx.process && !cx.health.has_success_after(failed.started))?;
    if cx.health.offer_left(shard).is_zero() {
        // A worker that is between two shards holds no lease, but it has just completed a shard.
        // Leases are read first, so that a completion between the two reads is not missed.
        let has_peer = claim::has_untried_peer(cx, history).await;
        let done_shards = claim::done_shards(cx).await;
        if has_peer || cx.health.has_progress_during_offer(shard, done_shards) {
            // While this shard is leased, busy workers may split their shards, which makes other items available to
            // this worker.
            cx.worker.shutdown.sleep(SPLIT_TIME).await;
            cx.health.restart_offer(shard, done_shards);
        }
    }
    Some(cx.health.offer_left(shard)).filter(|time| !time.is_zero())
}

async fn run_batches(run: &mut BatchRun<'_, '_>, backlog: &Backlog) -> Result<(BatchResult, Next), Abort> {
    let mut is_first = true;
    while let Some(batch) = backlog.take().await? {
        if !is_first {
            let ready = run.cx.health.take_ready();
            if ready.is_some() || run.is_exclusive || backlog.is_over_limit() {
                return Ok((BatchResult::Interrupted(batch.start), ready.map_or(Next::Claim, Next::Acquire)));
            }
        }
        is_first = false;
        match run.run(batch).await? {
            BatchResult::Done => {}
            result => return Ok((result, Next::Claim)),
        }
    }
    Ok((BatchResult::Done, Next::Claim))
}

async fn set_aside(
    cx: &Context<'_>,
    lease: &mut ShardLease<'_>,
    items: &Range<u64>,
    failure: ItemFailure,
) -> Result<Next, Abort> {
    let reason = printable(&failure.to_string());
    let json = json!({ "item": failure.item, "end": "parked", "reason": reason });
    lease.set_aside(items, failure).await?;
    cx.worker.log(&show::done(format!("set aside {reason}"), json));
    Ok(Next::Claim)
}

async fn defer(
    cx: &Context<'_>,
    lease: &mut ShardLease<'_>,
    position: u64,
    failure: ItemFailure,
) -> Result<Next, Abort> {
    let last_failure = printable(&failure.to_string());
    let mut state = lease.history_of(position);
    state.failure = Some(failure);
    state.add_failed_on(FailedOn {
        worker: cx.worker.name.clone(),
        process: cx.process,
        successes: cx.health.successes(),
        started: cx.health.started(),
    });

    // At a full quota, the items after this one are deferred with it.
    lease.split_after(&(position..position + 1)).await?;
    lease.save(position, &state).await?;

    let done_shards = claim::done_shards(cx).await;
    cx.health.record_deferral(&lease.guard.lease().shard, done_shards);
    if !cx.health.is_failing(cx.worker.args.max_failures) {
        return Ok(Next::Claim);
    }

    lease.retry_failed().await?;
    Err(Abort::Fatal(Failure::WorkerFailing(format!(
        "{} failed in a row, so this worker stops and releases them to other workers. Last failure: {last_failure}\n\
         If the items are at fault and not this machine, run it with --max-failures 0",
        count(cx.health.streak().into(), "item"),
    ))))
}
