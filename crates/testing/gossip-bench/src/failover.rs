//! Fail-over: the leader is killed or stopped, and a client tries the others until one carries an acquire out.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::etcd::Etcd;
use crate::gossip::Gossip;
use crate::load::{Cycle, Step};
use crate::services::Service;

/// A client gives one try this long.
const TRY: Duration = Duration::from_millis(100);

/// A try whose answer was lost may hold its lease, so each try takes another shard.
const SHARDS: usize = 256;

/// Clients that lose their connection with the leader and dial the other nodes.
const CROWD: usize = 2_000;

/// Measures `times` fail-overs of each kind. `alone` leaves etcd out.
pub(crate) async fn print(times: usize, alone: bool) -> Result<()> {
    println!("Fail-over: from the fault to the first acquire that succeeds, milliseconds (median, worst)");
    quiet::<Gossip<false>>(times).await?;
    quiet::<Gossip<true>>(times).await?;
    if !alone && Etcd::is_installed() {
        quiet::<Etcd>(times).await?;
    }
    println!("After kill -9, while {CROWD} clients dial anew: until the first acquire, and until all are served");
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    crowded::<false>(times).await?;
    crowded::<true>(times).await
}

fn row(name: &str, label: &str, mut taken: Vec<Duration>) {
    taken.sort_unstable();
    if let Some(worst) = taken.last() {
        println!("  {name:18} {label:8} {:6} {:6}", taken[taken.len() / 2].as_millis(), worst.as_millis());
    }
}

async fn quiet<S: Service>(times: usize) -> Result<()> {
    for (label, signal) in [("kill -9", Signal::SIGKILL), ("SIGSTOP", Signal::SIGSTOP)] {
        let mut taken = Vec::new();
        for _ in 0..times {
            taken.push(once(&S::start(SHARDS).await?, signal, || ()).await?);
        }
        row(S::NAME, label, taken);
    }
    Ok(())
}

async fn crowded<const TLS: bool>(times: usize) -> Result<()> {
    let (mut first, mut all) = (Vec::new(), Vec::new());
    for _ in 0..times {
        let service = Gossip::<TLS>::start(SHARDS + CROWD).await?;
        let (leader, mut endpoints) = (service.leader().await?, service.endpoints());
        endpoints.sort_by_key(|endpoint| *endpoint != leader);
        let clients = (0..CROWD).map(|_| service.client(endpoints.clone())).collect::<Result<Vec<_>>>()?;
        let ((connected, ready), (go, killed)) = (oneshot::channel(), oneshot::channel());
        let crowd = async move {
            for client in &clients {
                client.status().await?;
            }
            let _ = connected.send(());
            let killed: Instant = killed.await?;
            let workers = (SHARDS..).zip(clients).map(|(number, client)| Gossip::<TLS>::worker(client, number, 0));
            let calls: JoinSet<_> = workers.map(|mut worker| async move { worker.step(Step::Acquire).await }).collect();
            calls.join_all().await.into_iter().collect::<Result<()>>()?;
            anyhow::Ok(killed.elapsed())
        };
        // The crowd's handshakes must not hold up the client that takes the time.
        let crowd = spawn_blocking(|| Builder::new_current_thread().enable_all().build()?.block_on(crowd));
        if ready.await.is_ok() {
            first.push(once(&service, Signal::SIGKILL, || _ = go.send(Instant::now())).await?);
        }
        all.push(crowd.await??);
    }
    row(Gossip::<TLS>::NAME, "first", first);
    row(Gossip::<TLS>::NAME, "all", all);
    Ok(())
}

/// The client that takes the time is connected to the followers before the fault. `struck` is called right after the fault.
async fn once<S: Service>(service: &S, signal: Signal, struck: impl FnOnce()) -> Result<Duration> {
    // The followers settle and every connection between them is up.
    sleep(Duration::from_millis(500)).await;
    let leader = service.leader().await?;
    let mut others = Vec::new();
    for endpoint in service.endpoints().iter().filter(|endpoint| **endpoint != leader) {
        others.push(service.connect(endpoint).await?);
    }
    service.signal(&leader, signal)?;
    let started = Instant::now();
    struck();
    for shard in (0..SHARDS).cycle() {
        for connection in &others {
            let mut worker = S::worker(connection.clone(), shard, 0);
            if let Ok(Ok(())) = timeout(TRY, worker.step(Step::Acquire)).await {
                return Ok(started.elapsed());
            }
        }
        if started.elapsed() > Duration::from_secs(30) {
            bail!("no fail-over within 30 s");
        }
        sleep(Duration::from_millis(5)).await;
    }
    unreachable!("the rounds have no end")
}
