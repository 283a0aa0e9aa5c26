//! Fail-over: the leader is killed or paused, and a client tries the other nodes until an acquire succeeds.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;
use nix::time::{ClockId, clock_gettime};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::etcd::{Etcd, EtcdWithEqualTimeouts};
use crate::gossip::Gossip;
use crate::load::{Cycle, Step};
use crate::services::Service;

const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(100);

/// The number of shards. An attempt whose response was lost may hold its lease, so each attempt takes another shard.
const SHARDS: usize = 256;

/// Clients that lose their connection to the leader, and connect to the other nodes.
const CLIENTS: usize = 2_000;

/// Measures `times` fail-overs of each kind.
pub(crate) async fn print(times: usize, with_etcd: bool) -> Result<()> {
    println!("Fail-over: from the fault to the first acquire that succeeds, milliseconds (median, worst)");
    quiet::<Gossip<false>>(times).await?;
    quiet::<Gossip<true>>(times).await?;
    if with_etcd && Etcd::is_installed() {
        quiet::<Etcd>(times).await?;
        quiet::<EtcdWithEqualTimeouts>(times).await?;
    }
    println!("After kill -9, while {CLIENTS} clients on one thread reconnect, milliseconds (median, worst)");
    let (_, hard_limit) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, hard_limit, hard_limit)?;
    reconnects::<false>(times).await?;
    reconnects::<true>(times).await
}

fn row(name: &str, label: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    if let Some(worst) = times.last() {
        println!("  {name:20} {label:18} {:6} {:6}", times[times.len() / 2].as_millis(), worst.as_millis());
    }
}

async fn quiet<S: Service>(times: usize) -> Result<()> {
    for (label, signal) in [("kill -9", Signal::SIGKILL), ("SIGSTOP", Signal::SIGSTOP)] {
        let mut durations = Vec::new();
        for _ in 0..times {
            durations.push(once(&S::start(SHARDS).await?, signal, || ()).await?);
        }
        row(S::NAME, label, durations);
    }
    Ok(())
}

async fn reconnects<const TLS: bool>(times: usize) -> Result<()> {
    let mut results = Vec::new();
    for _ in 0..times {
        results.push(reconnect_once::<TLS>().await?);
    }
    for (column, label) in
        ["first acquire", "all clients served", "CPU of the clients", "CPU of the nodes"].iter().enumerate()
    {
        row(Gossip::<TLS>::NAME, label, results.iter().map(|result| result[column]).collect());
    }
    Ok(())
}

async fn reconnect_once<const TLS: bool>() -> Result<[Duration; 4]> {
    let service = Gossip::<TLS>::start(SHARDS + CLIENTS).await?;
    let leader = service.leader().await?;
    let mut endpoints = service.endpoints();
    endpoints.sort_by_key(|endpoint| *endpoint != leader);
    let clients = (0..CLIENTS).map(|_| service.client(endpoints.clone())).collect::<Result<Vec<_>>>()?;

    let (connected_sender, connected) = oneshot::channel();
    let (killed_sender, killed) = oneshot::channel();
    let load = async move {
        for client in &clients {
            client.status().await?;
        }
        let _ = connected_sender.send(());
        let killed: Instant = killed.await?;
        let cpu_before = thread_cpu_time()?;
        // The clients stay connected afterwards, as workers do.
        let workers = (SHARDS..).zip(&clients).map(|(number, client)| Gossip::<TLS>::worker(client.clone(), number, 0));
        let calls: JoinSet<_> = workers.map(|mut worker| async move { worker.step(Step::Acquire).await }).collect();
        calls.join_all().await.into_iter().collect::<Result<()>>()?;
        anyhow::Ok((killed.elapsed(), thread_cpu_time()? - cpu_before))
    };

    // Runs on another thread, so that the handshakes do not delay the client that measures the first acquire.
    let load = spawn_blocking(|| Builder::new_current_thread().enable_all().build()?.block_on(load));
    if connected.await.is_err() {
        return Err(load.await?.err().context("the clients did not connect")?);
    }

    let followers_cpu = || -> Result<f64> {
        service.servers().iter().filter(|server| server.endpoint != leader).map(|server| server.cpu_seconds()).sum()
    };
    let cpu_before = followers_cpu()?;
    let first = once(&service, Signal::SIGKILL, || _ = killed_sender.send(Instant::now())).await?;
    let (all, clients_cpu) = load.await??;
    Ok([first, all, clients_cpu, Duration::try_from_secs_f64(followers_cpu()? - cpu_before)?])
}

fn thread_cpu_time() -> Result<Duration> {
    Ok(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)?.into())
}

/// The measuring client connects to the followers before the fault.
async fn once<S: Service>(service: &S, signal: Signal, after_fault: impl FnOnce()) -> Result<Duration> {
    // Let the followers connect to each other.
    sleep(Duration::from_millis(500)).await;
    let leader = service.leader().await?;
    let mut others = Vec::new();
    for endpoint in service.endpoints().iter().filter(|endpoint| **endpoint != leader) {
        others.push(service.connect(endpoint).await?);
    }
    service.signal(&leader, signal)?;
    let started = Instant::now();
    after_fault();
    for shard in (0..SHARDS).cycle() {
        for connection in &others {
            let mut worker = S::worker(connection.clone(), shard, 0);
            if let Ok(Ok(())) = timeout(ATTEMPT_TIMEOUT, worker.step(Step::Acquire)).await {
                return Ok(started.elapsed());
            }
        }
        if started.elapsed() > Duration::from_secs(30) {
            bail!("no fail-over within 30 s");
        }
        sleep(Duration::from_millis(5)).await;
    }
    unreachable!("the iterator is infinite")
}
