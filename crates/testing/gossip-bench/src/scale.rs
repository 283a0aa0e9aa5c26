//! The same work on a small state and on a large one.

pub(crate) mod restart;
mod state_memory;
mod workers;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use gossip_client::{Amounts, Client, Consistency, ShardStatus};
use gossip_core::consensus::Config;
use gossip_core::coordination::limits::{MAX_CHILDREN, MAX_ROOTS};
use gossip_core::level::Level;
use nix::sys::signal::Signal;
use tokio::time::sleep;

pub(crate) use self::state_memory::load_backup;
use self::workers::{MANY_WORKERS, Times, WORKERS, cycles, during};
use crate::floor::slowest_sync;
use crate::gossip::{Gossip, LEASE, shard};
use crate::services::Service;

const PER_CALL: usize = 100;
const METADATA: usize = 100;
const TIME: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

pub(crate) async fn print(shards: usize) -> Result<()> {
    println!("Size: shards with {METADATA} bytes of metadata on three nodes.");
    println!("disk ms: the slowest sync of another file on the same disk. MiB: the peak of any node so far.");
    let runs = shards.div_ceil(MAX_ROOTS).max(1);
    let small = measure(1, runs).await?;
    let large = measure(runs, runs).await?;
    one_large_run(shards).await?;
    println!("\np99, ms      {MAX_ROOTS:8} {:8}    ratio", runs * MAX_ROOTS);
    for call in ["register", "claim", "checkpoint", "split", "release"] {
        let [small, large] = [&small, &large].map(|times| times.p99_ms(call));
        println!("  {call:10} {small:8.2} {large:8.2} {:7.1}x", large / small);
    }
    println!();
    Ok(())
}

/// Starts a cluster, and a table with a row for each benchmark phase.
async fn start(title: &str) -> Result<(Gossip<false>, Client)> {
    println!("\n{title:42}  seconds     calls  slowest ms  disk ms  elections    MiB");
    wait_for_idle_disk().await?;
    let service = Gossip::start(1).await?;
    let client = service.client(vec![service.leader().await?])?;
    Ok((service, client))
}

/// Waits up to a minute for an idle disk.
/// A virtual machine's disk may stall while the host reclaims the previous cluster's memory.
async fn wait_for_idle_disk() -> Result<()> {
    for _ in 0..12 {
        if slowest_sync(sleep(Duration::from_secs(5))).await?.1 < Duration::from_millis(10) {
            break;
        }
    }
    Ok(())
}

/// Prints one row of the table.
async fn phase(service: &Gossip<false>, name: &str, load: impl Future<Output = Result<Times>>) -> Result<Times> {
    let term = async || anyhow::Ok(service.connect(&service.leader().await?).await?.status().await?.term);
    let before = term().await?;
    let started = Instant::now();
    let (times, sync) = slowest_sync(load).await?;
    let times = times?;
    let sync = sync.as_millis();
    let seconds = started.elapsed().as_secs_f64();
    let elections = term().await? - before;
    let calls = times.calls();
    let slowest = times.slowest_ms();
    println!("  {name:40} {seconds:8.1} {calls:9} {slowest:11} {sync:8} {elections:10} {:6}", peak_mib(service)?);
    Ok(times)
}

fn peak_mib(service: &Gossip<false>) -> Result<u64> {
    service.servers().iter().try_fold(0, |peak, server| Ok(peak.max(server.peak_mib()?)))
}

/// Returns the times of the registration and of the steady load.
async fn measure(runs: usize, registered: usize) -> Result<Times> {
    let shards = runs * MAX_ROOTS;
    let (mut service, client) = start(&format!("{shards} shards, {MAX_ROOTS} per run")).await?;
    let mut times = phase(&service, "register", register(&client, runs, registered)).await?;
    phase(&service, &format!("one cycle for each shard, {MANY_WORKERS} workers"), cycles(&client, runs, shards))
        .await?;
    times.add(phase(&service, &format!("{WORKERS} workers"), during(&client, runs, rest(TIME))).await?);
    catch_up(&service, runs).await?;
    let peak = peak_mib(&service)?;
    let state = state_memory::measure(&client).await?;
    println!(
        "  After these calls, the state alone takes {state} MiB. The peak is {:.1}x that.",
        peak as f64 / state as f64
    );
    let (start, fresh) = service.restart_one().await?;
    println!("  A node restarts in {start:.1?} and then uses {fresh} MiB.");
    Ok(times)
}

async fn rest(time: Duration) -> Result<()> {
    sleep(time).await;
    Ok(())
}

/// The default quota depends on the free disk space, and is often too low for a million shards.
async fn raise_byte_quota(client: &Client) -> Result<()> {
    const QUOTA: u64 = 1 << 40;
    // A new cluster raises its level at once. If it stays lower, its build has no byte quotas.
    for _ in 0..100 {
        if client.status().await?.level >= Level::QUOTAS_AND_POOLS.0 {
            return Ok(client.set_quotas(client.op_id(), None, Amounts::default(), Some(QUOTA)).await?);
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// Registers `all` runs and keeps the last `kept`, so that both states are measured with the same number of calls.
async fn register(client: &Client, kept: usize, all: usize) -> Result<Times> {
    raise_byte_quota(client).await?;
    let mut times = Times::default();
    for number in (0..all).rev() {
        let run = format!("r{number}");
        client.create_run(client.op_id(), &run, Vec::new()).await?;
        for first in (0..MAX_ROOTS).step_by(PER_CALL) {
            let shards = (first..first + PER_CALL).map(|number| shard(number, METADATA)).collect();
            let last = first + PER_CALL == MAX_ROOTS;
            times.of("register", client.register_shards(client.op_id(), &run, shards, last)).await?;
        }
        if number >= kept {
            client.cancel_run(client.op_id(), &run, "").await?;
            client.delete_run(client.op_id(), &run).await?;
        }
    }
    Ok(times)
}

/// Pauses a follower until the leader has dropped the log entries that the follower needs.
async fn catch_up(service: &Gossip<false>, runs: usize) -> Result<Times> {
    let leader = service.leader().await?;
    let follower = service.servers().iter().find(|server| server.endpoint != leader).context("no follower")?;
    let client = service.client(vec![leader])?;
    let behind = service.connect(&follower.endpoint).await?;
    let pause = async {
        let needed = client.status().await?.last_index;
        follower.signal(Signal::SIGSTOP)?;
        while client.status().await?.snapshot_index < needed + 2 * Config::default().keep_entries {
            sleep(POLL).await;
        }
        follower.signal(Signal::SIGCONT)
    };
    phase(service, "  while a follower is paused", during(&client, runs, pause)).await?;
    let caught_up = async {
        loop {
            let committed = client.status().await?.commit_index;
            sleep(POLL).await;
            if behind.status().await.is_ok_and(|status| status.applied_index >= committed) {
                return Ok(());
            }
        }
    };
    phase(service, "  while it catches up from a snapshot", during(&client, runs, caught_up)).await
}

/// Splits one run into `shards` shards, and makes the calls that involve all of them. The workers use another run.
async fn one_large_run(shards: usize) -> Result<()> {
    const RUN: &str = "large";
    /// How long to wait for nodes to free memory, which they do after they have responded.
    const CLEANUP_TIME: Duration = Duration::from_secs(3);

    let roots = shards.div_ceil(MAX_CHILDREN).min(MAX_ROOTS);
    let (service, client) = start(&format!("{} shards in one run, {WORKERS} workers", roots * MAX_CHILDREN)).await?;
    register(&client, 1, 1).await?;
    client.create_run(client.op_id(), RUN, Vec::new()).await?;
    client
        .register_shards(client.op_id(), RUN, (0..roots).map(|number| shard(number, METADATA)).collect(), true)
        .await?;

    let split = async {
        for root in 0..roots {
            let grant = client.acquire(client.op_id(), RUN, &format!("s{root}"), "w", LEASE, Duration::ZERO).await?;
            let cuts = (1..MAX_CHILDREN).map(|cut| format!("{root:06}/{cut:03}").into_bytes()).collect();
            client.split_replace(client.op_id(), RUN, &grant.lease, cuts).await?;
        }
        Ok(())
    };
    phase(&service, "while splits create the shards", during(&client, 1, split)).await?;

    let list = async {
        for _ in 0..100 {
            client.list_shards(RUN, Some(ShardStatus::Parked), None, 100, Consistency::Linearizable).await?;
        }
        Ok(())
    };
    phase(&service, "during 100 searches for parked shards", during(&client, 1, list)).await?;

    let backup = state_memory::back_up(&client, std::io::sink());
    phase(&service, "during a backup", during(&client, 1, backup)).await?;

    let cancel = async {
        client.cancel_run(client.op_id(), RUN, "").await?;
        rest(CLEANUP_TIME).await
    };
    phase(&service, "while the run is cancelled", during(&client, 1, cancel)).await?;

    let delete = async {
        client.delete_run(client.op_id(), RUN).await?;
        rest(CLEANUP_TIME).await
    };
    phase(&service, "while the run is deleted", during(&client, 1, delete)).await.map(drop)
}
