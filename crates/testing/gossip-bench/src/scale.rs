//! The same work on a small state and on a large one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use gossip_client::{Client, Cursor};
use gossip_core::consensus::Config;
use gossip_core::coordination::limits::MAX_CHILDREN;
use nix::sys::signal::Signal;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::gossip::{Gossip, LEASE, shard};
use crate::load::CHECKPOINTS;
use crate::services::Service;
use crate::state_memory;

/// The most that a run can register.
const PER_RUN: usize = 10_000;
const PER_CALL: usize = 100;
const WORKERS: usize = 16;
/// One claim in so many is split. More would turn the small state into a large one.
const SPLIT_EVERY: usize = 20;
/// Long enough for each node to write snapshots of the large state.
const TIME: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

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

    fn slowest(&self) -> Duration {
        self.0.iter().map(|(_, took)| *took).max().unwrap_or_default()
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
    end_one_run(shards).await?;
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
    times.0.extend(under_load(&client, runs, sleep(TIME)).await?.0.0);
    let elections = client.status().await?.term - term;
    println!("  {} shards: {} calls, {elections} elections", runs * PER_RUN, times.0.len());
    let peak = service.servers().iter().try_fold(0, |peak, server| anyhow::Ok(peak.max(server.mib("VmHWM")?)))?;
    let state = state_memory::measure(&client).await?;
    println!("    at most {peak} MiB a node, {:.1}x the state's {state} MiB", peak as f64 / state as f64);
    let (start, fresh) = service.restart_one().await?;
    println!("    a restart takes {start:.1?}, and then {fresh} MiB");

    let leader = service.leader().await?;
    let follower = service.servers().iter().find(|server| server.endpoint != leader).context("no follower")?;
    let (client, behind) = (service.client(vec![leader])?, service.connect(&follower.endpoint).await?);
    let before = client.status().await?;
    let catch_up = async {
        follower.signal(Signal::SIGSTOP)?;
        while client.status().await?.snapshot_index < before.last_index + 2 * Config::default().keep_entries {
            sleep(POLL).await;
        }
        follower.signal(Signal::SIGCONT)?;
        let resumed = Instant::now();
        loop {
            let committed = client.status().await?.commit_index;
            sleep(POLL).await;
            if behind.status().await.is_ok_and(|status| status.applied_index >= committed) {
                return anyhow::Ok(resumed.elapsed());
            }
        }
    };
    let (meanwhile, took) = under_load(&client, runs, catch_up).await?;
    println!(
        "    a paused follower catches up by a snapshot in {:.1?} and at most {} MiB: slowest call {:.0?}, {} elections",
        took?,
        follower.mib("VmHWM")?,
        meanwhile.slowest(),
        client.status().await?.term - before.term
    );
    Ok(times)
}

/// Splits one run into `shards`, then cancels and deletes it while workers use another run.
async fn end_one_run(shards: usize) -> Result<()> {
    const RUN: &str = "large";
    let service = Gossip::<false>::start(1).await?;
    let client = service.client(service.endpoints())?;
    let roots = shards.div_ceil(MAX_CHILDREN).min(PER_RUN);
    for (run, roots) in [("r0", PER_RUN), (RUN, roots)] {
        client.create_run(client.op_id(), run, Vec::new()).await?;
        client
            .register_shards(client.op_id(), run, (0..roots).map(|number| shard(number, 100)).collect(), true)
            .await?;
    }
    for root in 0..roots {
        let grant = client.acquire(client.op_id(), RUN, &format!("s{root}"), "w", LEASE, Duration::ZERO).await?;
        let cuts = (1..MAX_CHILDREN).map(|cut| format!("{root:06}/{cut:03}").into_bytes()).collect();
        client.split_replace(client.op_id(), RUN, &grant.lease, cuts).await?;
    }
    let term = client.status().await?.term;
    let end = async {
        client.cancel_run(client.op_id(), RUN, "").await?;
        sleep(Duration::from_secs(1)).await;
        client.delete_run(client.op_id(), RUN).await?;
        sleep(Duration::from_secs(3)).await;
        anyhow::Ok(client.status().await?.term - term)
    };
    let (meanwhile, elections) = under_load(&client, 1, end).await?;
    let (shards, slowest) = (roots * MAX_CHILDREN, meanwhile.slowest());
    println!("  cancel and delete one run of {shards} shards: slowest call {slowest:.0?}, {} elections", elections?);
    Ok(())
}

/// Keeps the workers busy until `task` has ended.
async fn under_load<T>(client: &Client, runs: usize, task: impl Future<Output = T>) -> Result<(Times, T)> {
    let (stop, mut times) = (Arc::new(AtomicBool::new(false)), Times::default());
    let mut workers: JoinSet<_> = (0..WORKERS).map(|number| work(client.clone(), number, runs, stop.clone())).collect();
    let outcome = task.await;
    stop.store(true, Ordering::Relaxed);
    while let Some(done) = workers.join_next().await {
        times.0.extend(done??.0);
    }
    Ok((times, outcome))
}

async fn work(client: Client, number: usize, runs: usize, stop: Arc<AtomicBool>) -> Result<Times> {
    let (worker, mut times) = (format!("w{number}"), Times::default());
    for turn in (number..).take_while(|_| !stop.load(Ordering::Relaxed)) {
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
