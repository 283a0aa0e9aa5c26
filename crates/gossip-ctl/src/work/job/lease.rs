//! Writes a job shard's progress and outcome under its lease.

use std::ops::Range;
use std::time::Duration;

use gossip_client::{Consistency, Cursor, Error, Finish, LeaseGuard, with_place};
use gossip_common::job::{Running, ShardState};
use tokio::time::Instant;

use super::context::Context;
use crate::failure::Failure;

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
    pub(super) fn new(cx: &'a Context<'a>, guard: &'a LeaseGuard, first: u64, history: ShardState) -> Self {
        ShardLease { cx, guard, is_exact: history.crashes > 0, history, first, saved: None, fence: None }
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

    async fn save(&self, position: u64, state: &ShardState) -> Result<(), Abort> {
        self.cx.output.sync().await.map_err(output_failed)?;
        let cursor = Cursor { key: self.cx.job.key(position), token: state.encode() };
        if self.cx.worker.checkpoint(self.guard, cursor).await? { Ok(()) } else { Err(Abort::LeaseLost) }
    }

    pub(super) async fn complete(&self) -> Result<(), Abort> {
        self.cx.output.sync().await.map_err(output_failed)?;
        self.finish(Finish::Complete).await
    }

    /// Checkpoints `position` as the resume point, and records a clean stop so that the next holder does not count a crash.
    pub(super) async fn stop_at(&self, position: u64) -> Result<(), Abort> {
        self.save(position, &self.history_of(position)).await
    }

    /// Reduces the shard's remaining items to `items`, and stores their history. The items after them move to a new shard.
    pub(super) async fn isolate(&self, items: &Range<u64>, state: &ShardState) -> Result<(), Abort> {
        let end = self.cx.job.key(items.end);
        if end != self.guard.range().end && !self.guard.split_off(end.clone()).await? {
            // An earlier split may already have cut the shard at that position.
            let client = &self.cx.worker.client;
            let shard =
                client.get_shard(self.guard.run(), &self.guard.lease().shard, Consistency::Linearizable).await?;
            if shard.value.range.end != end {
                let message =
                    "cannot park a failed item, because its shard cannot be split; check the tenant's shard quota";
                return Err(Abort::Fatal(Failure::rejected("LIMIT_EXCEEDED", message.into())));
            }
        }
        self.save(items.start, state).await
    }

    pub(super) async fn finish(&self, how: Finish) -> Result<(), Abort> {
        if self.guard.finish(how).await? { Ok(()) } else { Err(Abort::LeaseLost) }
    }
}
