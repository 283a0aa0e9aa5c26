//! The final phase: finishes every shard, and reads the whole state from every node.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use gossip_client::{Consistency, RunStatus, ShardStatus};
use gossip_testkit::calls::{Caller, NodeAddress};
use tokio::time::{Instant, sleep};

use crate::load::workers::Rotation;

/// The liveness phase and the final reads.
pub(super) struct FinalPhase<'a> {
    pub(super) nodes: &'a [NodeAddress],
    pub(super) rotation: &'a Rotation,
    /// The time limit for each of the two phases.
    pub(super) limit: Duration,
}

impl FinalPhase<'_> {
    /// Drives every shard to a terminal state, and ends the runs. Unfinished shards appear in the final reads.
    /// The runs are divided among the clients, because their number grows with the load.
    pub(super) async fn drive(&self, finishers: &mut [Caller]) {
        let until = Instant::now() + self.limit;
        let left = Mutex::new(VecDeque::from(self.rotation.runs()));
        let take = || left.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        let driving = finishers.iter_mut().map(|finisher| async {
            while let Some(run) = take().filter(|_| Instant::now() < until) {
                drive_one(finisher, &run, until).await;
            }
        });
        futures::future::join_all(driving).await;
    }

    /// Reads everything from each node, until each has responded or the time limit expires.
    pub(super) async fn final_reads(&self, finisher: &mut Caller) {
        let until = Instant::now() + self.limit;
        for node in self.nodes {
            for run in self.rotation.runs() {
                while let Err(reason) = finisher.read_run(&run, node, true).await {
                    // The request that would have created the run may have been lost.
                    if reason == NO_RUN || Instant::now() > until {
                        break;
                    }
                    sleep(Duration::from_millis(200)).await;
                }
            }
        }
    }
}

const NO_RUN: &str = "RUN_NOT_FOUND";

async fn drive_one(finisher: &mut Caller, run: &str, until: Instant) {
    // The first pass does not wait. Later passes wait for the workload's leases to expire.
    let mut wait = Duration::ZERO;
    while Instant::now() < until && !finished(finisher, run).await {
        // Parked shards must be unparked before they can be claimed.
        for shard in parked(finisher, run).await {
            let _ = finisher.unpark(&shard).await;
        }
        while Instant::now() < until && complete_one(finisher, run, wait).await {}
        wait = Duration::from_secs(1);
    }
    // This fails if the run has already ended, does not exist or has unfinished shards.
    let _ = finisher.end_run("complete-run", run).await;
}

async fn finished(finisher: &Caller, run: &str) -> bool {
    match finisher.client().get_run(run, Consistency::Linearizable).await {
        Ok(run) => {
            run.value.status != RunStatus::Active || (run.value.counts.active == 0 && run.value.counts.parked == 0)
        }
        Err(error) => error.reason == NO_RUN,
    }
}

async fn parked(finisher: &Caller, run: &str) -> Vec<String> {
    let status = Some(ShardStatus::Parked);
    let page = finisher.client().list_shards(run, status, None, 1000, Consistency::Linearizable).await;
    page.map(|page| page.value.items.into_iter().map(|shard| shard.shard).collect()).unwrap_or_default()
}

/// Claims a shard and completes it. Returns `false` if none is free or a call fails.
async fn complete_one(finisher: &mut Caller, run: &str, wait: Duration) -> bool {
    let op = finisher.op_id();
    let grant = match finisher.claim(op, run, wait).await {
        Ok(grant) => grant,
        Err(_) => return false,
    };
    let op = finisher.op_id();
    finisher.complete(op, &grant.lease).await.is_ok()
}
