//! The same work on a small state and on a large one.

use std::time::{Duration, Instant};

use anyhow::Result;
use gossip_client::{Client, Cursor};
use tokio::task::JoinSet;

use crate::gossip::{Gossip, LEASE, shard};
use crate::load::CHECKPOINTS;
use crate::services::Service;

/// The most that a run can register.
const PER_RUN: usize = 10_000;
const PER_CALL: usize = 100;
const WORKERS: usize = 16;
/// One claim in so many is split. More would turn the small state into a large one.
const SPLIT_EVERY: usize = 20;
/// Long enough for each node to write snapshots of the large state.
const TIME: Duration = Duration::from_secs(30);

const CALLS: [&str; 5] = ["register", "claim", "checkpoint", "split", "release"];

/// How long each call took.
#[derive(Default)]
struct Times(Vec<(&'static str, Duration)>);

impl Times {
    async fn of<T>(&mut self, call: &'static str, answer: impl Future<Output = T>) -> T {
        let sent = Instant::now();
        let answer = answer.await;
        self.0.push((call, sent.elapsed()));
        answer
    }

    /// The 99th percentile and the slowest one, in milliseconds.
    fn tail(&self, call: &str) -> [f64; 2] {
        let mut took: Vec<_> = self.0.iter().filter(|(name, _)| *name == call).map(|(_, took)| *took).collect();
        took.sort_unstable();
        [took.get(took.len() * 99 / 100), took.last()].map(|took| took.map_or(f64::NAN, |t| t.as_secs_f64() * 1000.0))
    }
}

pub(crate) async fn print(shards: usize) -> Result<()> {
    println!("Size: shards with 100 bytes of metadata, {WORKERS} workers for {TIME:?}");
    let (small, large) = (measure(1).await?, measure(shards.div_ceil(PER_RUN).max(1)).await?);
    println!("  milliseconds   p99 small   p99 large   ratio   slowest small   slowest large");
    for call in CALLS {
        let ([p99, slowest], [large_p99, large_slowest]) = (small.tail(call), large.tail(call));
        println!(
            "  {call:12} {p99:11.2} {large_p99:11.2} {:6.1}x {slowest:15.0} {large_slowest:15.0}",
            large_p99 / p99
        );
    }
    println!();
    Ok(())
}

async fn measure(runs: usize) -> Result<Times> {
    let mut service = Gossip::<false>::start(1).await?;
    let client = service.client(service.endpoints())?;
    let (term, mut times) = (client.status().await?.term, Times::default());
    for run in (0..runs).map(|run| format!("r{run}")) {
        client.create_run(client.op_id(), &run, Vec::new()).await?;
        for first in (0..PER_RUN).step_by(PER_CALL) {
            let shards = (first..first + PER_CALL).map(|number| shard(number, 100)).collect();
            times
                .of("register", client.register_shards(client.op_id(), &run, shards, first + PER_CALL == PER_RUN))
                .await?;
        }
    }
    let mut workers: JoinSet<_> = (0..WORKERS).map(|number| work(client.clone(), number, runs)).collect();
    while let Some(done) = workers.join_next().await {
        times.0.extend(done??.0);
    }
    let elections = client.status().await?.term - term;
    let peak = service.servers().iter().try_fold(0, |peak, server| anyhow::Ok(peak.max(server.mib("VmHWM")?)))?;
    let (start, fresh) = service.restart_one().await?;
    println!(
        "  {} shards: {} calls, {elections} elections, at most {peak} MiB a node; a restart takes {start:.1?} and then {fresh} MiB",
        runs * PER_RUN,
        times.0.len()
    );
    Ok(times)
}

async fn work(client: Client, number: usize, runs: usize) -> Result<Times> {
    let (end, worker, mut times) = (Instant::now() + TIME, format!("w{number}"), Times::default());
    for turn in (number..).take_while(|_| Instant::now() < end) {
        let run = format!("r{}", turn % runs);
        let grant = times.of("claim", client.claim(client.op_id(), &run, &worker, LEASE, Duration::ZERO)).await?;
        let (lease, fence) = (&grant.lease, grant.lease.fence);
        let key = |tail: String| [&grant.range.start, tail.as_bytes()].concat();
        for n in 0..CHECKPOINTS {
            let cursor = Cursor::at(key(format!("/{fence:06}{n}")));
            times.of("checkpoint", client.checkpoint(client.op_id(), &run, lease, cursor)).await?;
        }
        if turn % SPLIT_EVERY == 0 {
            // After every cursor, and before the last split of this shard.
            let at = key(format!("z{:06}", 999_999 - fence));
            times.of("split", client.split_residual(client.op_id(), &run, lease, at)).await?;
        }
        times.of("release", client.release(client.op_id(), &run, lease)).await?;
    }
    Ok(times)
}
