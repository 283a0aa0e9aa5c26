//! Workers that claim, checkpoint and split shards of the runs `r0`, `r1`, ..., and time each call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use gossip_client::{Client, Cursor};
use hdrhistogram::Histogram;
use tokio::task::JoinSet;

use crate::gossip::LEASE;
use crate::load::CHECKPOINTS;

pub(super) const WORKERS: usize = 16;
/// Enough workers to saturate the nodes.
pub(super) const MANY_WORKERS: usize = 256;
/// One claimed shard in this many is split. More splits would turn the small state into a large one. A prime spreads
/// them over the runs.
const SPLIT_EVERY: usize = 19;

/// Latencies by kind of call, in microseconds.
#[derive(Default)]
pub(super) struct Times(BTreeMap<&'static str, Histogram<u64>>);

impl Times {
    pub(super) async fn of<T>(&mut self, call: &'static str, response: impl Future<Output = T>) -> T {
        let sent = Instant::now();
        let response = response.await;
        *self.histogram(call) += sent.elapsed().as_micros() as u64;
        response
    }

    fn histogram(&mut self, call: &'static str) -> &mut Histogram<u64> {
        self.0.entry(call).or_insert_with(|| Histogram::new(2).expect("two digits are a valid precision"))
    }

    pub(super) fn add(&mut self, other: Times) {
        other.0.into_iter().for_each(|(call, took)| *self.histogram(call) += took);
    }

    pub(super) fn calls(&self) -> u64 {
        self.0.values().map(Histogram::len).sum()
    }

    pub(super) fn slowest_ms(&self) -> u64 {
        self.0.values().map(Histogram::max).max().unwrap_or_default().div_ceil(1000)
    }

    pub(super) fn p99_ms(&self, call: &str) -> f64 {
        self.0.get(call).map_or(f64::NAN, |took| took.value_at_quantile(0.99) as f64 / 1000.0)
    }
}

/// Keeps [`WORKERS`] busy until `task` has ended.
pub(super) async fn during(client: &Client, runs: usize, task: impl Future<Output = Result<()>>) -> Result<Times> {
    let stop = Arc::new(AtomicBool::new(false));
    let start = |number| {
        let stop = Arc::clone(&stop);
        work(client.clone(), number, runs, (number..).take_while(move |_| !stop.load(Ordering::Relaxed)))
    };
    let workers = (0..WORKERS).map(start).collect();
    task.await?;
    stop.store(true, Ordering::Relaxed);
    gather(workers).await
}

/// Runs this many lease cycles on [`MANY_WORKERS`]. A claim prefers a shard that was never claimed.
pub(super) async fn cycles(client: &Client, runs: usize, cycles: usize) -> Result<Times> {
    gather(
        (0..MANY_WORKERS)
            .map(|number| work(client.clone(), number, runs, (number..cycles).step_by(MANY_WORKERS)))
            .collect(),
    )
    .await
}

async fn gather(mut workers: JoinSet<Result<Times>>) -> Result<Times> {
    let mut times = Times::default();
    while let Some(done) = workers.join_next().await {
        times.add(done??);
    }
    Ok(times)
}

async fn work(client: Client, number: usize, runs: usize, turns: impl Iterator<Item = usize>) -> Result<Times> {
    let worker = format!("w{number}");
    let mut times = Times::default();
    for turn in turns {
        let run = format!("r{}", turn % runs);
        let grant = times.of("claim", client.claim(client.op_id(), &run, &worker, LEASE, Duration::ZERO)).await?;
        let lease = &grant.lease;
        let fence = grant.lease.fence;
        let key = |tail: String| [&grant.range.start, tail.as_bytes()].concat();
        for n in 0..CHECKPOINTS {
            let cursor = Cursor::at(key(format!("/{fence:06}{n}")));
            times.of("checkpoint", client.checkpoint(client.op_id(), &run, lease, cursor)).await?;
        }
        if turn % SPLIT_EVERY == 0 {
            // This key sorts after every cursor, and before this shard's previous split point.
            let at = key(format!("z{:06}", 999_999 - fence));
            times.of("split", client.split_residual(client.op_id(), &run, lease, at)).await?;
        }
        times.of("release", client.release(client.op_id(), &run, lease)).await?;
    }
    Ok(times)
}
