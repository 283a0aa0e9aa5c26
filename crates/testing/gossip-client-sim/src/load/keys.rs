//! Runs whose keys the workers share through `Shard::for_each`, which checkpoints and splits for them.

use gossip_client::{Client, Error, Failure, LeaseOptions, Reason, Shard, ShardSpec};
use tokio::time::timeout;

use super::calls::{Caller, NEVER};
use crate::record::KeyWork;
use crate::scenario::Extra;
use crate::world::findings::{count, violation};
use crate::world::random::{pick, within};
use crate::world::rules::Rule;
use crate::world::time::{duration, now, sleep};

pub(crate) const TENANT: &str = "keys";
pub(crate) const KEYS: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];

/// Works on one run after another. Some calls are dropped in the middle of a key.
pub(super) async fn run(caller: &Caller) {
    let shared = &caller.shared;
    if !matches!(shared.scenario.extra, Extra::Pool | Extra::Moves) {
        return;
    }
    let client = caller.client.for_tenant(TENANT);
    let mut number = 0;
    while !shared.is_over() {
        let run = format!("k{number}");
        let limit = duration(pick(&[within(100, 3_000), NEVER]));
        match shared.until_over(timeout(limit, finish(caller, &client, &run))).await {
            Some(Ok(Ok(()))) => number += 1,
            Some(Ok(Err(error))) if !may_recur(&error) => {
                return violation(Rule::KeysStop, format!("the work on {run} stopped: {error}"));
            }
            _ => {}
        }
        shared.rest(within(10, 400)).await;
    }
}

/// Whether the next call may succeed. The requests that start the run may not have arrived.
fn may_recur(error: &Error) -> bool {
    error.is_passing() || matches!(error.kind(), Reason::RunNotFound | Reason::RunNotStarted)
}

async fn finish(caller: &Caller, client: &Client, run: &str) -> Result<(), Error> {
    // Another worker may have done both.
    let _ = client.create_run(client.op_id(), run, Vec::new()).await;
    let _ = client.register_shards(client.op_id(), run, vec![ShardSpec::new("all", "", "")], true).await;

    let name = format!("w{}-keys", caller.worker);
    let options = LeaseOptions::lease(duration(pick(&[1_500, 3_000])));
    let each = |shard: Shard| async move { shard.for_each(&KEYS, |key| process(caller, run, key)).await };
    client.work_with(run, &name, options, each).await?;
    count("runs finished with for_each", 1);
    Ok(())
}

/// Records the work when it ends, also if its future is dropped.
struct InProgress<'a>(&'a Caller, KeyWork);

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        let InProgress(caller, work) = self;
        caller.shared.record.borrow_mut().key_work.push(KeyWork { to: now(), ..work.clone() });
    }
}

async fn process(caller: &Caller, run: &str, key: &'static str) -> Result<(), Failure> {
    let work = KeyWork { worker: caller.worker, run: run.into(), key, from: now(), to: now(), is_finished: false };
    let mut in_progress = InProgress(caller, work);
    sleep(within(10, pick(&[200, 1_500]))).await;
    in_progress.1.is_finished = true;
    Ok(())
}
