//! Lease cycles per second, on gossip-rs and on the other systems that are installed.
//!
//! All systems run at once and take turns under load, so that a change in the machine's speed affects them alike.

use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use anyhow::Result;

use crate::echo::Echo;
use crate::etcd::Etcd;
use crate::floor;
use crate::gossip::{Gossip, Setup};
use crate::load::{self, Figures};
use crate::services::Service;
use crate::unary::Unary;

/// The longest unmeasured load before a measurement. Short measurements get a quarter of their time.
const WARM_UP: Duration = Duration::from_millis(500);

/// A system to compare gossip-rs with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum System {
    /// gossip-rs with TLS
    Tls,
    /// gossip-rs through plain gRPC stubs
    Unary,
    /// A bare tonic stream that echoes the same messages
    Echo,
    /// ZooKeeper
    Zookeeper,
    /// etcd
    Etcd,
    /// PostgreSQL, without replication
    Postgres,
}

impl System {
    pub(crate) fn is_ours(self) -> bool {
        matches!(self, System::Tls | System::Unary | System::Echo)
    }
}

/// How the workers connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Connections {
    /// Each worker has its own connection
    Each,
    /// All workers share one connection, as the workers of one process do
    One,
}

/// The benchmark's parameters.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) workers: Vec<usize>,
    pub(crate) connections: Vec<Connections>,
    pub(crate) time: Duration,
    pub(crate) rounds: u64,
    pub(crate) systems: Vec<System>,
    /// Other builds of the server.
    pub(crate) servers: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug)]
struct Load {
    workers: usize,
    shared: bool,
    time: Duration,
}

struct Measurement {
    figures: Figures,
    /// The CPU time of the system's processes for 10,000 operations.
    cpu_seconds: Option<f64>,
}

/// The object-safe part of a started [`Service`].
trait Running {
    fn supports(&self, load: Load) -> bool;
    fn measure(&self, load: Load, round: u64) -> Pin<Box<dyn Future<Output = Result<Measurement>> + '_>>;
}

impl<S: Service> Running for S {
    fn supports(&self, load: Load) -> bool {
        S::SHARES || !load.shared
    }

    fn measure(&self, load: Load, round: u64) -> Pin<Box<dyn Future<Output = Result<Measurement>> + '_>> {
        Box::pin(async move {
            let workers = self.workers(load.workers, load.shared, round).await?;
            let before = self.cpu_seconds();
            let warm_up = WARM_UP.min(load.time / 4);
            let figures = load::run(workers, warm_up, load.time).await?;
            let operations = figures.per_second() * (warm_up + load.time).as_secs_f64();
            let cpu_seconds = self.cpu_seconds().zip(before).map(|(after, before)| (after - before) / operations * 1e4);
            Ok(Measurement { figures, cpu_seconds })
        })
    }
}

type Systems = Vec<(String, Box<dyn Running>)>;

/// Prints a table for each number of workers, with a row for each system.
pub(crate) async fn print(plan: &Plan) -> Result<()> {
    println!(
        "Lease cycles (acquire, 8 checkpoints, release) on three durable nodes; the load runs on the same machine."
    );
    let [syncs, bare] = [floor::parallel_syncs()?, floor::replicated_write()?].map(|p50| p50.as_secs_f64() * 1000.0);
    println!("Two parallel fdatasync take {syncs:.2} ms (p50), and a bare replicated write takes {bare:.2} ms.");
    println!(
        "Each row is the median of {} rounds. ratio: gossip-rs / this system, median (range) of the rounds.",
        plan.rounds
    );
    let systems = start_all(plan).await?;
    let loads = plan.connections.iter().flat_map(|&connections| {
        plan.workers.iter().map(move |&workers| Load {
            workers,
            shared: connections == Connections::One,
            time: plan.time,
        })
    });
    // For one worker, both ways to connect are the same.
    let loads = loads.filter(|load| load.workers > 1 || !load.shared || plan.connections.len() == 1);
    for (number, load) in (0..).zip(loads) {
        let first = 1 + number * plan.rounds;
        table(&systems, load, first..first + plan.rounds).await?;
    }
    println!();
    Ok(())
}

async fn start_all(plan: &Plan) -> Result<Systems> {
    let most = plan.workers.iter().copied().max().unwrap_or(1);
    let mut systems = Systems::new();
    start::<Gossip<false>>(&mut systems, most).await?;
    for program in &plan.servers {
        let service = Gossip::<false>::launch(&Setup { program: Some(program.clone()), ..Setup::default() }).await?;
        service.create_run(most).await?;
        systems.push((program.display().to_string(), Box::new(service)));
    }
    for system in &plan.systems {
        match system {
            System::Tls => start::<Gossip<true>>(&mut systems, most).await?,
            System::Unary => start::<Unary>(&mut systems, most).await?,
            System::Echo => start::<Echo>(&mut systems, most).await?,
            System::Etcd => start::<Etcd>(&mut systems, most).await?,
            #[cfg(feature = "peers")]
            System::Zookeeper => start::<crate::zookeeper::ZooKeeper>(&mut systems, most).await?,
            #[cfg(feature = "peers")]
            System::Postgres => start::<crate::postgres::Postgres>(&mut systems, most).await?,
            #[cfg(not(feature = "peers"))]
            System::Zookeeper | System::Postgres => {
                println!("{system:?}: skipped, only `make bench` builds its client")
            }
        }
    }
    Ok(systems)
}

async fn start<S: Service + 'static>(systems: &mut Systems, workers: usize) -> Result<()> {
    if !S::is_installed() {
        println!("{}: skipped, not installed", S::NAME);
        return Ok(());
    }
    // The warm-up uses 64 workers even if fewer are measured, so that a JVM has compiled its hot code.
    let service = S::start(workers.max(64)).await?;
    load::run(service.workers(64, false, 0).await?, S::WARM_UP, Duration::ZERO).await?;
    systems.push((S::NAME.into(), Box::new(service)));
    Ok(())
}

async fn table(systems: &Systems, load: Load, rounds: std::ops::Range<u64>) -> Result<()> {
    let supported = systems.iter().filter(|(_, system)| system.supports(load));
    let mut rows: Vec<_> = supported.map(|(name, system)| (name, system, Vec::new())).collect();
    for round in rounds {
        for (_, system, measurements) in &mut rows {
            measurements.push(system.measure(load, round).await?);
        }
    }
    let title =
        format!("{} workers, {}", load.workers, if load.shared { "one connection" } else { "a connection each" });
    println!("\n{title:32}    ops/s   p50 ms   p99 ms p99.9 ms  CPU s/10k ops   ratio");
    let ours: Vec<f64> = rows[0].2.iter().map(|round| round.figures.per_second()).collect();
    for (name, _, mut measurements) in rows {
        let ratios = ours.iter().zip(&measurements).map(|(ours, round)| ours / round.figures.per_second());
        let mut ratios: Vec<f64> = ratios.collect();
        ratios.sort_by(f64::total_cmp);
        let [lowest, ratio, highest] = [0, ratios.len() / 2, ratios.len() - 1].map(|index| ratios[index]);
        measurements.sort_by_key(|round| round.figures.operations);
        let Measurement { figures, cpu_seconds } = &measurements[measurements.len() / 2];
        let cpu = cpu_seconds.map_or_else(|| "-".into(), |seconds| format!("{seconds:.2}"));
        let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|quantile| figures.quantile(quantile));
        print!("  {name:30} {:8.0} {p50:8.2} {p99:8.2} {p999:8.2} {cpu:>14}", figures.per_second());
        println!("   {ratio:.2} ({lowest:.2} to {highest:.2})");
    }
    Ok(())
}
