//! A soak test: steady churn on three nodes, which fails if a node's memory keeps growing.
//!
//! Runs are created, processed and deleted, so the live state stays the same size.
//! Each run has a new tenant, new worker names and a new connection,
//! which would expose any table that is keyed by them and never cleaned up.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use gossip_client::{Client, Consistency, Cursor};
use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::gossip::{Gossip, LEASE, Setup, shard};
use crate::http::get;
use crate::load::CHECKPOINTS;
use crate::services::Service;
use crate::statistics::median;

const RUN: &str = "soak";
const WORKERS: usize = 64;
const SHARDS_PER_WORKER: usize = 2;
/// The calls of [`process_run`]'s workers: for each shard a claim, the checkpoints, a renewal,
/// a split and a completion, and then a claim and a completion for the shard that was split off.
const CALLS_PER_RUN: usize = WORKERS * SHARDS_PER_WORKER * (CHECKPOINTS as usize + 6);
const SAMPLES: u32 = 240;
/// The number of samples per table row.
const SAMPLES_PER_ROW: usize = 12;

/// The flags of the soak test.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Soak test")]
#[group(id = "soak")]
pub(crate) struct Options {
    /// Duration of the soak test. Memory needs about a million calls to level off
    #[arg(long, value_name = "SECONDS", default_value_t = 3600, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    soak_seconds: u64,
    /// Calls per second. The test fails if it reaches less than half of this
    #[arg(long, value_name = "CALLS", default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    soak_rate: u32,
    /// Fail if a node's median memory grows by more than this from the second third of the test to the last
    #[arg(long, value_name = "MIB", default_value_t = 8)]
    soak_growth_mib: u64,
    /// Never delete runs. Memory then grows, which shows that the test can fail
    #[arg(long)]
    soak_keep_runs: bool,
}

pub(crate) async fn run(options: &Options) -> Result<()> {
    let duration = Duration::from_secs(options.soak_seconds);
    let service = Gossip::<true>::launch(&Setup { metrics: true, ..Setup::default() }).await?;
    println!("Soak: {} calls a second for {duration:?}, on three nodes with TLS and metrics.", options.soak_rate);
    let mut runs = 0;
    let samples = tokio::select! {
        samples = sample(&service, duration) => samples?,
        Err(error) = churn(&service, options, &mut runs) => return Err(error.context("soak FAIL: a call failed")),
    };
    let calls = runs * CALLS_PER_RUN as u64;
    let planned = u64::from(options.soak_rate) * options.soak_seconds;
    println!("  {calls} calls in {runs} runs");
    ensure!(2 * calls >= planned, "soak FAIL: only {calls} of {planned} planned calls were made");
    let growth = largest_growth(&samples);
    let limit = options.soak_growth_mib;
    ensure!(growth <= limit, "soak FAIL: a node's memory grew by {growth} MiB, and the limit is {limit} MiB");
    println!("soak PASS: the largest growth of a node's memory is {growth} MiB, and the limit is {limit} MiB\n");
    Ok(())
}

fn ticker(period: Duration) -> Interval {
    let mut ticker = interval(period);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticker
}

/// Returns each node's resident memory over time, in MiB.
async fn sample(service: &Gossip<true>, duration: Duration) -> Result<Vec<Vec<u64>>> {
    let started = Instant::now();
    let mut ticker = ticker(duration / SAMPLES);
    let mut samples = vec![Vec::new(); service.servers().len()];
    println!("  seconds   resident MiB of each node");
    ticker.tick().await;
    for count in 1..=SAMPLES as usize {
        ticker.tick().await;
        for (server, samples) in service.servers().iter().zip(&mut samples) {
            let resident = server.resident_mib();
            samples.push(resident.map_err(|_| anyhow!("soak FAIL: a node has exited: {}", server.last_log_line()))?);
        }
        if count % SAMPLES_PER_ROW == 0 {
            let row: String =
                samples.iter().map(|node| format!(" {:5}", median(&node[count - SAMPLES_PER_ROW..]))).collect();
            println!("  {:7} {row}", started.elapsed().as_secs());
            for address in service.metrics_addresses() {
                scrape(address).await.context("soak FAIL: cannot read a node's metrics")?;
            }
        }
    }
    Ok(samples)
}

async fn scrape(address: &str) -> Result<()> {
    let response = get(address, "/metrics").await?;
    ensure!(response.contains("gossip_raft_term"), "the response has no metrics");
    Ok(())
}

/// The first third is the warm-up. Medians ignore the rise and fall between snapshots.
fn largest_growth(samples: &[Vec<u64>]) -> u64 {
    let growth = |node: &Vec<u64>| {
        let third = node.len() / 3;
        median(&node[2 * third..]).saturating_sub(median(&node[third..2 * third]))
    };
    samples.iter().map(growth).max().unwrap_or_default()
}

/// Creates, processes and deletes runs. Returns only with an error.
async fn churn(service: &Gossip<true>, options: &Options, runs: &mut u64) -> Result<()> {
    let mut ticker = ticker(Duration::from_secs_f64(CALLS_PER_RUN as f64 / f64::from(options.soak_rate)));
    loop {
        ticker.tick().await;
        let client = service.client(service.endpoints())?.for_tenant(format!("t{runs}"));
        process_run(&client, *runs).await?;
        if !options.soak_keep_runs {
            client.delete_run(client.op_id(), RUN).await?;
        }
        *runs += 1;
    }
}

async fn process_run(client: &Client, number: u64) -> Result<()> {
    let shards = (0..WORKERS * SHARDS_PER_WORKER).map(|index| shard(index, 100)).collect();
    client.create_run(client.op_id(), RUN, Vec::new()).await?;
    client.register_shards(client.op_id(), RUN, shards, true).await?;
    let mut watch = client.watch_run(RUN);
    watch.next().await.context("the watch ended early")??;
    for split in [true, false] {
        let start = |index| work(client.clone(), format!("w{number}-{index}"), split);
        let workers: JoinSet<_> = (0..WORKERS).map(start).collect();
        workers.join_all().await.into_iter().collect::<Result<()>>()?;
    }
    // All shards are done, so this claim queues until it times out.
    let late = client.claim(client.op_id(), RUN, "late", LEASE, Duration::from_millis(5)).await;
    ensure!(late.is_err(), "a lease was granted on a finished run");
    client.list_shards(RUN, None, None, 100, Consistency::Linearizable).await?;
    client.complete_run(client.op_id(), RUN).await?;
    Ok(())
}

/// With `split`, each shard also gets checkpoints and a renewal, and a new shard is split off from it.
async fn work(client: Client, worker: String, split: bool) -> Result<()> {
    for _ in 0..SHARDS_PER_WORKER {
        let grant = client.claim(client.op_id(), RUN, &worker, LEASE, Duration::ZERO).await?;
        let lease = &grant.lease;
        let key = |suffix: &str| [&grant.range.start, suffix.as_bytes()].concat();
        if split {
            for step in 0..CHECKPOINTS {
                client.checkpoint(client.op_id(), RUN, lease, Cursor::at(key(&format!("/{step}")))).await?;
            }
            client.renew(client.op_id(), RUN, lease, LEASE).await?;
            client.split_residual(client.op_id(), RUN, lease, key("z")).await?;
        }
        client.complete(client.op_id(), RUN, lease, None).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leak_on_one_node_counts_as_growth_but_warm_up_and_snapshots_do_not() {
        let steady: Vec<u64> = (0..240).map(|time| 60 + time.min(80) + time % 4 * 10).collect();
        let leaking = (0..).zip(&steady).map(|(time, mib)| mib + time / 8).collect();
        assert_eq!(largest_growth(&[steady.clone(), steady.clone()]), 0);
        assert_eq!(largest_growth(&[steady, leaking]), 10);
    }
}
