//! Writes a job shard's progress and outcome under its lease.

use std::ops::Range;
use std::time::Duration;

use gossip_client::{Consistency, Cursor, Error, Finish, LeaseGuard, with_place};
use gossip_common::job::{ItemFailure, Running, ShardState};
use tokio::time::Instant;

use super::context::Context;
use crate::failure::Failure;
use crate::job::unsplit::Unsplit;
use crate::show::printable;

/// Items that finish faster than this share a checkpoint.
const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(100);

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

#[derive(Debug)]
pub(super) struct ShardLease<'a> {
    cx: &'a Context<'a>,
    pub(super) guard: &'a LeaseGuard,
    /// The failure history of the item at `first`, where the granted lease resumes.
    pub(super) history: ShardState,
    first: u64,
    unfinished: Unsplit,
    /// Whether the items to run are one range that extends to the end of the shard. Only then may it be split.
    pub(super) is_contiguous: bool,
    /// The items of the last checkpoint, and its time.
    saved: Option<(Range<u64>, Instant)>,
    /// Set after a crash. Every item then gets a checkpoint before it starts, so that the next crash can be attributed
    /// to one item.
    is_exact: bool,
    /// The fencing token for commands: the log index of this lease's first checkpoint. A shard's own fence restarts
    /// after a split, but this index is higher for every later holder of an item. `None` if the node does not report
    /// indexes.
    pub(super) fence: Option<u64>,
}

impl<'a> ShardLease<'a> {
    pub(super) fn new(
        cx: &'a Context<'a>,
        guard: &'a LeaseGuard,
        first: u64,
        history: ShardState,
        unfinished: Unsplit,
    ) -> Self {
        let is_contiguous = matches!(&unfinished.todo[..], [items] if cx.job.key(items.end) == guard.range().end);
        ShardLease {
            cx,
            guard,
            is_contiguous,
            is_exact: history.crashes > 0,
            history,
            first,
            unfinished,
            saved: None,
            fence: None,
        }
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
            Some((saved, _)) if saved == items => None,
            Some((_, at)) if !self.is_exact => Some(*at + CHECKPOINT_INTERVAL),
            _ => Some(Instant::now()),
        }
    }

    /// Records that all items before `items` are done, and that `items` are running.
    pub(super) async fn save_running(&mut self, items: &Range<u64>) -> Result<(), Abort> {
        let running =
            Running { worker: self.cx.worker.name.clone(), process: self.cx.process, items: items.end - items.start };
        let state = ShardState { running: Some(running), ..self.history_of(items.start) };
        let (saved, place) = with_place(self.save(items.start, &state)).await;
        saved?;
        self.fence = self.fence.or(place.map(|place| place.effect_index).filter(|index| *index > 0));
        self.saved = Some((items.clone(), Instant::now()));
        Ok(())
    }

    /// Records that the items before `position` have run. `state` is the history of the next one.
    pub(super) async fn save(&self, position: u64, state: &ShardState) -> Result<(), Abort> {
        self.cx.output.sync().await.map_err(output_failed)?;
        let mut unfinished = self.unfinished.clone();
        unfinished.limit_to(&(position..u64::MAX));
        // The cursor's key alone describes a shard whose unfinished items are all at its end.
        let is_plain = unfinished.failed.is_empty() && self.is_contiguous;
        let cursor = Cursor {
            key: self.cx.job.key(unfinished.first().unwrap_or(position)),
            token: if is_plain { state.encode() } else { unfinished.encode(state) },
        };
        if self.cx.worker.checkpoint(self.guard, cursor).await? { Ok(()) } else { Err(Abort::LeaseLost) }
    }

    /// Records that the items before `position` have run. If none are left to run, it completes the shard, or parks it with
    /// its failed items.
    pub(super) async fn end_at(&mut self, position: u64) -> Result<(), Abort> {
        self.unfinished.limit_to(&(position..u64::MAX));
        if !self.unfinished.todo.is_empty() {
            return self.stop_at(position).await;
        }
        if let Some((_, failure)) = self.unfinished.failed.first() {
            return self.park(position, failure.clone()).await;
        }
        self.cx.output.sync().await.map_err(output_failed)?;
        self.finish(Finish::Complete).await
    }

    /// Checkpoints `position` as the resume point, and records a clean stop so that the next holder does not count a crash.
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
            let message = "too many items of one shard have failed while a quota kept it from being split. \
                           See `gossipctl quota`, delete ended runs or raise the quota, and start the worker again";
            return Err(Abort::Fatal(Failure::rejected("LIMIT_EXCEEDED", message.into())));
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
        self.finish(Finish::Park(reason)).await
    }

    async fn finish(&self, how: Finish) -> Result<(), Abort> {
        if self.guard.finish(how).await? { Ok(()) } else { Err(Abort::LeaseLost) }
    }
}
