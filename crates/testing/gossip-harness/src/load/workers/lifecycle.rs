//! The load that every workload includes, so that each run tests S1 to S4 and S7 under its faults.
//!
//! One client takes shard after shard through a takeover, both kinds of split and a completion.
//! It also sends the requests that must then be rejected. It ignores their outcomes,
//! which the history checker judges.

use std::time::Duration;

use gossip_client::{Grant, LeaseRef};
use gossip_testkit::calls::{Caller, Outcome, root_name};
use tokio::sync::watch;

use super::keys::RemainingKeys;
use super::rotation::{Rotation, roots};

/// The final phase must finish the unused shards of the last run.
const ROOTS_PER_RUN: usize = 16;
/// The pause before each request.
const PAUSE: Duration = Duration::from_millis(80);

/// The client of this load.
#[derive(Debug)]
pub struct Lifecycle {
    /// Records the calls.
    pub caller: Caller,
    /// Lists the runs for the final phase.
    pub rotation: Rotation,
    /// Becomes true when the load ends.
    pub load_ended: watch::Receiver<bool>,
}

impl Lifecycle {
    /// Runs until the load has ended and the current shard is finished.
    pub async fn run(mut self) {
        let mut number = 0;
        while !self.is_over() {
            self.work_through(&format!("lifecycle-{number}")).await;
            self.pause().await;
            number += 1;
        }
    }

    async fn work_through(&mut self, run: &str) {
        self.rotation.creating(run);
        if self.caller.register(run, roots(run, ROOTS_PER_RUN)).await.is_err() {
            return;
        }
        for root in 0..ROOTS_PER_RUN as u64 {
            // A fault may end the sequence at any step. The final phase finishes such a shard.
            let _ = self.split_and_complete(&root_name(run, root)).await;
            if self.is_over() {
                return;
            }
        }
    }

    async fn split_and_complete(&mut self, shard: &str) -> Outcome<()> {
        let first = self.acquire(shard).await?;
        let keys = RemainingKeys::of(&first.range, None);
        self.checkpoint(&first.lease, &keys.key(10)).await?;
        self.caller.release(&first.lease).await?;

        let second = self.acquire(shard).await?;
        let _ = self.checkpoint(&first.lease, &keys.key(20)).await;
        let op = self.caller.op_id();
        let mut children = vec![self.caller.split_residual(op, &second.lease, keys.key(200)).await?];
        self.pause().await;
        let op = self.caller.op_id();
        children.extend(self.caller.split_replace(op, &second.lease, vec![keys.key(100)]).await?);
        let _ = self.checkpoint(&second.lease, &keys.key(30)).await;
        let _ = self.acquire(shard).await;

        for child in children {
            let grant = self.acquire(&child.shard).await?;
            let op = self.caller.op_id();
            self.caller.complete(op, &grant.lease).await?;
            let _ = self.acquire(&child.shard).await;
        }
        Ok(())
    }

    async fn acquire(&mut self, shard: &str) -> Outcome<Grant> {
        self.pause().await;
        let op = self.caller.op_id();
        self.caller.acquire(op, shard, Duration::ZERO).await
    }

    async fn checkpoint(&mut self, lease: &LeaseRef, key: &[u8]) -> Outcome<()> {
        self.pause().await;
        let op = self.caller.op_id();
        self.caller.checkpoint(op, lease, key).await
    }

    async fn pause(&self) {
        if !self.is_over() {
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn is_over(&self) -> bool {
        *self.load_ended.borrow()
    }
}
