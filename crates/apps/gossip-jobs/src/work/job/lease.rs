//! Writes a job shard's progress and outcome under its lease.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use gossip_client::{Consistency, Cursor, Error, Finish, LeaseGuard, with_place};
use gossip_common::format::shortened;
use gossip_common::job::{Destination, ItemFailure, Running, ShardState, Usage, unix_ms};
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::printable;
use tokio::time::{Instant, sleep};

use super::context::Context;
use super::identity;
use super::items::Items;
use crate::job::unsplit::Unsplit;

/// Items that finish faster than this share a checkpoint.
const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(100);

/// If a lease's first command runs this long, another checkpoint records its fence.
const RECORD_FENCE_AFTER: Duration = Duration::from_secs(1);

/// A checkpoint has this much of the running item's name.
const MAX_NAME_BYTES: usize = 200;

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Why work on a shard ends early.
#[derive(Debug)]
pub(super) enum Abort {
    /// Another worker continues from the last checkpoint.
    LeaseLost,
    /// The worker must exit.
    Fatal(Failure),
}

impl From<Error> for Abort {
    fn from(error: Error) -> Self {
        let is_lost = error.is_lease_lost() || error.is_passing() || error.reason == gossip_client::LEASE_LOST;
        if is_lost { Abort::LeaseLost } else { Abort::Fatal(error.into()) }
    }
}

pub(super) fn output_failed(error: std::io::Error) -> Abort {
    // Do not use `Failure::Output`, which treats a closed pipe as success.
    Abort::Fatal(Failure::Internal(format!("cannot write the output: {error}")))
}

/// The last checkpoint of running items.
#[derive(Debug)]
struct Saved {
    items: Range<u64>,
    at: Instant,
    /// When these items were first recorded, in milliseconds since 1970.
    since_ms: u64,
    has_fence: bool,
}

#[derive(Debug)]
pub(super) struct ShardLease<'a> {
    cx: &'a Context<'a>,
    pub(super) guard: &'a LeaseGuard,
    items: &'a Items,
    usage: Usage,
    /// The position of the shard's cursor.
    cursor: Cell<u64>,
    /// The failure history of the item at `first`, where the granted lease resumes.
    pub(super) history: ShardState,
    first: u64,
    unfinished: Unsplit,
    /// Whether the items to run are one range that extends to the end of the shard. Only then may it be split.
    pub(super) is_contiguous: bool,
    saved: Option<Saved>,
    /// Set after a crash. Every item then gets a checkpoint before it starts, so that the next crash can be attributed
    /// to one item.
    is_exact: bool,
    /// The fencing token for commands: the cluster's fence offset plus the log index of this lease's first checkpoint.
    /// A shard's own fence restarts after a split, but this index is higher for every later holder of an item.
    fence: Option<u64>,
}

impl<'a> ShardLease<'a> {
    pub(super) fn new(
        cx: &'a Context<'a>,
        guard: &'a LeaseGuard,
        items: &'a Items,
        first: u64,
        history: ShardState,
        unfinished: Unsplit,
    ) -> Self {
        let is_contiguous = matches!(&unfinished.todo[..], [items] if cx.job.key(items.end) == guard.range().end);
        let destination = cx.output.results().map_or(Destination::Printed, |writer| writer.destination);
        let usage = identity::usage(&cx.worker.args).following(history.usage.as_ref(), destination);
        ShardLease {
            cx,
            guard,
            items,
            usage,
            cursor: Cell::new(first),
            is_contiguous,
            is_exact: history.crashes > 0,
            history,
            first,
            unfinished,
            saved: None,
            fence: None,
        }
    }

    /// Known after the first [`Self::save_running`], which precedes every command.
    pub(super) fn fence(&self) -> Result<u64, Abort> {
        let missing = || Failure::Internal("the response to a checkpoint has no log index".into());
        self.fence.ok_or_else(|| Abort::Fatal(missing()))
    }

    /// The stored history of the item at `position`.
    pub(super) fn history_of(&self, position: u64) -> ShardState {
        if position == self.first {
            ShardState { running: None, ..self.history.clone() }
        } else {
            ShardState::default()
        }
    }

    /// When to record that `items` are running. Returns `None` if that is recorded already.
    pub(super) fn checkpoint_due(&self, items: &Range<u64>) -> Option<Instant> {
        match &self.saved {
            Some(saved) if saved.items == *items => {
                (self.fence.is_some() && !saved.has_fence).then(|| saved.at + RECORD_FENCE_AFTER)
            }
            Some(saved) if !self.is_exact => Some(saved.at + CHECKPOINT_INTERVAL),
            _ => Some(Instant::now()),
        }
    }

    /// Records that all items before `items` are done, and that `items` are running.
    pub(super) async fn save_running(&mut self, items: &Range<u64>) -> Result<(), Abort> {
        let same = self.saved.as_ref().filter(|saved| saved.items == *items);
        let since_ms = same.map_or_else(unix_ms, |saved| saved.since_ms);
        let running = Running {
            worker: self.cx.worker.name.clone(),
            process: self.cx.process,
            items: items.end - items.start,
            item: Some(shortened(&printable(&self.items.name(items)), MAX_NAME_BYTES)),
            since_ms: Some(since_ms),
            fence: self.fence,
        };
        let state = ShardState { running: Some(running), ..self.history_of(items.start) };
        let (saved, place) = with_place(self.save(items.start, &state)).await;
        saved?;
        self.saved =
            Some(Saved { items: items.clone(), at: Instant::now(), since_ms, has_fence: self.fence.is_some() });
        let offset = self.guard.fence() - self.guard.lease().fence;
        let index = place.map(|place| place.effect_index).filter(|index| *index > 0);
        self.fence = self.fence.or(index.map(|index| index.saturating_add(offset)));
        Ok(())
    }

    /// Records that the items before `position` have run. `state` is the history of the next one.
    pub(super) async fn save(&self, position: u64, state: &ShardState) -> Result<(), Abort> {
        self.cx.output.sync().await.map_err(output_failed)?;
        let mut unfinished = self.unfinished.clone();
        unfinished.limit_to(&(position..u64::MAX));
        // The cursor's key alone describes a shard whose unfinished items are all at its end.
        let is_plain = unfinished.failed.is_empty() && self.is_contiguous;
        let unfinished = unfinished.record();
        self.cursor.set(unfinished.first().unwrap_or(position));
        let unsplit = (!is_plain).then_some(unfinished);
        let cursor = self.cursor_with(ShardState { unsplit, completed: false, ..state.clone() });
        if self.cx.worker.checkpoint(self.guard, cursor).await? { Ok(()) } else { Err(Abort::LeaseLost) }
    }

    fn cursor_with(&self, state: ShardState) -> Cursor {
        let usage = Some(Usage { updated_ms: unix_ms(), ..self.usage.clone() });
        Cursor { key: self.cx.job.key(self.cursor.get()), token: ShardState { usage, ..state }.encode() }
    }

    /// Records that the items before `position` have run. If none are left to run, it completes the shard,
    /// or parks it with its failed items.
    pub(super) async fn end_at(&mut self, position: u64) -> Result<(), Abort> {
        self.unfinished.limit_to(&(position..u64::MAX));
        if !self.unfinished.todo.is_empty() {
            return self.stop_at(position).await;
        }
        if let Some((_, failure)) = self.unfinished.failed.first() {
            return self.park(position, failure.clone()).await;
        }
        self.cx.output.sync().await.map_err(output_failed)?;
        self.complete().await
    }

    /// Completes the shard with the record that its items have run. Without it, they would not count as done.
    async fn complete(&self) -> Result<(), Abort> {
        let cursor = self.cursor_with(ShardState { completed: true, ..ShardState::default() });
        let op = self.cx.worker.client.op_id();
        loop {
            match self.guard.complete(op, Some(cursor.clone())).await {
                Ok(()) => return Ok(()),
                Err(_) if self.guard.check().is_err() => return Err(Abort::LeaseLost),
                Err(error) if error.is_passing() => sleep(RETRY_DELAY).await,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Checkpoints `position` as the resume point, and records a clean stop
    /// so that the next holder does not count a crash.
    pub(super) async fn stop_at(&self, position: u64) -> Result<(), Abort> {
        self.save(position, &self.history_of(position)).await
    }

    /// Moves the items after `items` to a new shard, unless a quota forbids it. Returns whether the shard now ends with
    /// `items`.
    pub(super) async fn split_after(&mut self, items: &Range<u64>) -> Result<bool, Abort> {
        let job = &self.cx.job;
        let cut = job.key(items.end);
        let end = if cut == self.guard.range().end || (self.is_contiguous && self.guard.split_off(cut.clone()).await?) {
            cut.clone()
        } else {
            // An earlier split may already have cut the shard at that position.
            let client = &self.cx.worker.client;
            let shard = client.get_shard(self.guard.run(), &self.guard.lease().shard, Consistency::Linearizable);
            shard.await?.value.range.end
        };
        self.unfinished.limit_to(&(items.start..job.position(&end).unwrap_or(u64::MAX)));
        Ok(end == cut)
    }

    /// Records that `items` have failed, and parks the shard if it has nothing else to run.
    pub(super) async fn set_aside(&mut self, items: &Range<u64>, failure: ItemFailure) -> Result<(), Abort> {
        let is_last = self.split_after(items).await?;
        if is_last && self.unfinished.failed.is_empty() {
            return self.park(items.start, failure).await;
        }
        if !is_last && self.unfinished.is_full() {
            self.stop_at(items.start).await?;
            let message = format!(
                "too many items of one shard have failed while a quota kept it from being split. \
                 See `{GOSSIPCTL} quota`, delete ended runs or raise the quota, and start the worker again"
            );
            return Err(Abort::Fatal(Failure::rejected("LIMIT_EXCEEDED", message)));
        }
        self.unfinished.add_failure(items.clone(), failure);
        self.end_at(items.end).await
    }

    /// Makes the shard's failed items run again, because this machine may have been at fault.
    pub(super) async fn retry_failed(&mut self) -> Result<(), Abort> {
        if self.unfinished.failed.is_empty() {
            return Ok(());
        }
        self.unfinished.retry();
        self.is_contiguous = false;
        self.save(0, &ShardState::default()).await
    }

    async fn park(&self, position: u64, failure: ItemFailure) -> Result<(), Abort> {
        let reason = printable(&failure.to_string());
        self.save(position, &ShardState { failure: Some(failure), ..ShardState::default() }).await?;
        if self.guard.finish(Finish::Park(reason)).await? { Ok(()) } else { Err(Abort::LeaseLost) }
    }
}
