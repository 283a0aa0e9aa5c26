//! The longest outage under each kind of fault.
//! The fault never ends, and every node gets a new write at a fixed interval.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use gossip_programs::link::Callers;
use nix::sys::signal::Signal;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, timeout_at};

use crate::etcd::{Etcd, EtcdWithEqualTimeouts};
use crate::gossip::Gossip;
use crate::load::{Cycle, Step};
use crate::network::Network;
use crate::processes::{Server, on_path};
use crate::services::{NODES, Replicated};

const INTERVAL: Duration = Duration::from_millis(20);
const BEFORE_FAULT: Duration = Duration::from_secs(1);
const WITH_FAULT: Duration = Duration::from_secs(12);
/// The latency is that of the writes that are acknowledged in this last part of the fault.
const LAST_PART: Duration = Duration::from_secs(3);
/// Each write acquires a shard of its own.
const SHARDS: usize = NODES * (BEFORE_FAULT.saturating_add(WITH_FAULT).as_millis() / INTERVAL.as_millis() + 2) as usize;
const LARGE_WRITES: u32 = 4;
const SYNC_DELAY: &str = "950ms";

#[derive(Clone, Copy, Debug)]
enum Fault {
    Signal(Signal),
    Isolate,
    CutOutgoing,
    SlowSyncs,
    /// The links to each node carry 10 Mbit/s, and the load includes large writes.
    Narrow,
    /// Round trips suddenly take this many milliseconds.
    Distant(u64),
}

#[derive(Clone, Copy, Debug)]
enum Target {
    Leader,
    Follower,
    All,
}

const ROWS: [(&str, Target, Fault); 12] = [
    ("the leader gets SIGTERM", Target::Leader, Fault::Signal(Signal::SIGTERM)),
    ("the leader is killed", Target::Leader, Fault::Signal(Signal::SIGKILL)),
    ("the leader is paused", Target::Leader, Fault::Signal(Signal::SIGSTOP)),
    ("the leader is isolated", Target::Leader, Fault::Isolate),
    ("the leader's outgoing connections hang", Target::Leader, Fault::CutOutgoing),
    ("the leader's syncs are slow", Target::Leader, Fault::SlowSyncs),
    ("a follower is paused", Target::Follower, Fault::Signal(Signal::SIGSTOP)),
    ("a follower's syncs are slow", Target::Follower, Fault::SlowSyncs),
    ("all syncs are slow", Target::All, Fault::SlowSyncs),
    ("narrow links, with writes of 1 MiB", Target::All, Fault::Narrow),
    ("all round trips take 300 ms", Target::All, Fault::Distant(300)),
    ("all round trips take 1 s", Target::All, Fault::Distant(1_000)),
];

/// An acknowledged write.
struct Write {
    sent: Instant,
    acknowledged: Instant,
}

/// Injects each fault `rounds` times into each service. `filters` select faults by their descriptions.
pub(crate) async fn print(filters: &[String], rounds: u64, last_release: Option<&Path>, with_etcd: bool) -> Result<()> {
    let labels = ROWS.map(|(label, ..)| label);
    for filter in filters {
        ensure!(labels.iter().any(|label| label.contains(filter)), "--faults: {filter:?} is in none of {labels:?}");
    }
    println!(
        "Faults of {WITH_FAULT:?}, worst of {rounds}, in milliseconds: the longest outage, and the median latency at the end"
    );
    for (label, target, fault) in ROWS {
        if !filters.is_empty() && !filters.iter().any(|filter| label.contains(filter)) {
            continue;
        }
        if matches!(fault, Fault::SlowSyncs) && on_path("strace").is_none() {
            println!("  {label:40} skipped: strace is not installed");
            continue;
        }
        let mut line = format!("  {label:40} {}", worst::<Gossip<false>>(rounds, None, target, fault).await?);
        if last_release.is_some() {
            line += &format!("  released:{}", worst::<Gossip<false>>(rounds, last_release, target, fault).await?);
        }
        if with_etcd && on_path("etcd").is_some() {
            line += &worst::<Etcd>(rounds, None, target, fault).await?;
            line += &worst::<EtcdWithEqualTimeouts>(rounds, None, target, fault).await?;
        }
        println!("{line}");
    }
    Ok(())
}

async fn worst<S: Replicated>(rounds: u64, program: Option<&Path>, target: Target, fault: Fault) -> Result<String> {
    let (mut outages, mut latencies) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let (outage, latency) =
            measure::<S>(program, target, fault).await.with_context(|| format!("{}, {fault:?}", S::NAME))?;
        outages.push(outage);
        latencies.push(latency);
    }
    let latency = latencies.into_iter().collect::<Option<Vec<_>>>().and_then(|all| all.into_iter().max());
    let latency = latency.map_or("none".to_owned(), |latency| latency.as_millis().to_string());
    Ok(format!("  {} {:6} {latency:>6}", S::NAME, outages.into_iter().max().unwrap_or_default().as_millis()))
}

/// Returns the longest outage, and the latency at the end if any write was acknowledged then.
async fn measure<S: Replicated>(
    program: Option<&Path>,
    target: Target,
    fault: Fault,
) -> Result<(Duration, Option<Duration>)> {
    let mut network = Network::default();
    let service = S::start_in(&mut network, program, SHARDS).await?;
    let mut connections = Vec::new();
    for endpoint in service.endpoints() {
        connections.push(service.connect(&endpoint).await?);
    }
    let begin = Instant::now() + BEFORE_FAULT;
    let end = begin + WITH_FAULT;
    let folder = tempfile::tempdir()?;
    let faulty = async {
        sleep(BEFORE_FAULT).await;
        let leader = service.leader().await?;
        let leader = service.endpoints().iter().position(|endpoint| *endpoint == leader).context("no leader")?;
        let nodes = match target {
            Target::Leader => vec![leader],
            Target::Follower => vec![(leader + 1) % NODES],
            Target::All => (0..NODES).collect(),
        };
        let log = |node| folder.path().join(format!("strace-{node}.log"));
        let inject = |node: usize| inject(fault, (node, &service.servers()[node]), &network, &log(node));
        let tracers = nodes.into_iter().map(inject).collect::<Result<Vec<_>>>();
        if matches!(fault, Fault::Narrow) {
            let name = if program.is_some() { "the last release" } else { S::NAME };
            write_large_until::<S>(name, &connections[leader], end).await;
        }
        tracers
    };
    let (writes, tracers) = tokio::join!(write_until::<S>(&connections, end), faulty);
    for tracer in tracers?.into_iter().flatten() {
        ensure!(tracer.log().contains("DELAYED"), "no sync was delayed: {}", tracer.last_log_line());
    }
    ensure!(writes.first().is_some_and(|write| write.acknowledged < begin), "no write succeeded before the fault");

    let times = writes.iter().map(|write| write.acknowledged).filter(|time| *time > begin);
    let times: Vec<Instant> = [begin].into_iter().chain(times).chain([end]).collect();
    let outage = times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
    let last = writes.iter().filter(|write| write.acknowledged + LAST_PART > end);
    let mut latencies: Vec<Duration> = last.map(|write| write.acknowledged - write.sent).collect();
    latencies.sort_unstable();
    Ok((outage, latencies.get(latencies.len() / 2).copied()))
}

/// Returns the process that delays the syncs, if there is one.
fn inject(fault: Fault, (node, server): (usize, &Server), network: &Network, log: &Path) -> Result<Option<Server>> {
    let own_connections = Callers::Process(server.pid());
    match fault {
        Fault::Signal(signal) => server.signal(signal)?,
        Fault::Isolate => network.cut(own_connections, Some(node)),
        Fault::CutOutgoing => network.cut(own_connections, None),
        Fault::Narrow => network.narrow(10_000_000 / 8),
        Fault::Distant(round_trip) => network.delay(Duration::from_millis(round_trip / 2)),
        // A preloaded library would not reach the system calls of etcd.
        Fault::SlowSyncs => {
            let mut strace = Command::new("strace");
            strace.args(["--follow-forks", "--trace=fsync,fdatasync", "--attach", &server.pid().to_string()]);
            strace.arg(format!("--inject=fsync,fdatasync:delay_exit={SYNC_DELAY}"));
            return Server::start(strace, String::new(), log).map(Some);
        }
    }
    Ok(None)
}

/// Prints how many of the writes failed: a service that drops them has a shorter outage, but not a better one.
async fn write_large_until<S: Replicated>(name: &str, connection: &S::Connection, end: Instant) {
    let mut failed = 0;
    for number in 0..LARGE_WRITES {
        let outcome = timeout_at(end, S::write_large(connection, &format!("large-{number}"))).await;
        failed += u32::from(!matches!(outcome, Ok(Ok(()))));
        sleep(Duration::from_secs(1)).await;
    }
    if failed > 0 {
        println!("  in the next row, {failed} of {LARGE_WRITES} large writes to {name} failed");
    }
}

/// Returns the writes in the order of their acknowledgements.
/// A write never waits for an earlier one, so no client timeout is measured.
async fn write_until<S: Replicated>(connections: &[S::Connection], end: Instant) -> Vec<Write> {
    let mut writes = JoinSet::new();
    let mut shards = 0..SHARDS;
    let mut ticks = interval(INTERVAL);
    while ticks.tick().await < end {
        for (connection, shard) in connections.iter().zip(&mut shards) {
            let mut worker = S::worker(connection.clone(), shard, 0);
            writes.spawn(async move {
                let sent = Instant::now();
                timeout_at(end, worker.step(Step::Acquire)).await.ok()?.ok()?;
                Some(Write { sent, acknowledged: Instant::now().min(end) })
            });
        }
    }
    let mut writes: Vec<Write> = writes.join_all().await.into_iter().flatten().collect();
    writes.sort_by_key(|write| write.acknowledged);
    writes
}
