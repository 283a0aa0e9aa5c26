//! Benchmarks against comparable systems, on one machine in one run: `make bench`.
//!
//! The scanner is compared with gitleaks, and the service with ZooKeeper, etcd and PostgreSQL.
//! Absolute figures vary between runs, so compare the ratios.

mod cost;
mod echo;
mod etcd;
mod failover;
mod floor;
mod gossip;
mod gossip_table;
mod growth;
mod http;
mod job;
mod leases;
mod load;
mod locks;
mod network;
mod outages;
mod pools;
#[cfg(feature = "peers")]
mod postgres;
mod processes;
mod scale;
mod scan;
mod services;
mod simulation;
mod soak;
mod statistics;
mod status_page;
mod steady;
mod throughput;
mod unary;
#[cfg(feature = "peers")]
mod zookeeper;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use clap::builder::RangedU64ValueParser;
use futures::TryFutureExt;
use tokio::signal::unix::{SignalKind, signal};

use crate::throughput::{Connections, Plan, System};

/// Benchmarks gossip-rs against comparable systems.
#[derive(Debug, Parser)]
#[command(version = gossip_flags::version::text())]
struct Options {
    /// Numbers of concurrent workers; each is measured separately
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256", value_parser = RangedU64ValueParser::<usize>::new().range(1..=100_000))]
    workers: Vec<usize>,
    /// How the workers of the throughput benchmark connect; each way is measured separately
    #[arg(long, value_enum, value_delimiter = ',', default_value = "each,one")]
    connections: Vec<Connections>,
    /// The duration of each measurement, in seconds
    #[arg(long, default_value_t = 5.0, value_parser = parse_seconds)]
    seconds: f64,
    /// Repetitions of each throughput, steady, outage, growth and restart measurement
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
    /// Systems to compare with, in the throughput, steady, fail-over and outage benchmarks
    #[arg(long, value_enum, value_delimiter = ',', num_args = 0.., default_value = "tls,unary,echo,zookeeper,etcd,postgres")]
    systems: Vec<System>,
    /// Measure the programs in this folder, such as those of `make dist` [default: the folder of this program]
    #[arg(long, value_name = "FOLDER")]
    programs: Option<PathBuf>,
    /// The gossip-worker binary of the last release, to compare throughput, steady loads, cost, outages and restart
    /// time with
    #[arg(long, value_name = "FILE")]
    last_release: Option<PathBuf>,
    /// Another gossip-worker binary to compare throughput with; repeatable
    #[arg(long, value_name = "FILE")]
    server: Vec<PathBuf>,
    /// Write the counts of the cost benchmark to this file, as JSON
    #[arg(long, value_name = "FILE")]
    cost_json: Option<PathBuf>,
    /// Keep the cost benchmark's profiles in this folder, for callgrind_annotate; those of lone writes end in .2, and
    /// those of consecutive writes in .5
    #[arg(long, value_name = "FOLDER")]
    cost_profiles: Option<PathBuf>,
    /// Measure only the outages whose description contains one of these texts
    #[arg(long, value_name = "TEXT", value_delimiter = ',')]
    faults: Vec<String>,
    /// Keep the restart benchmark's data in this folder, and reuse it if it exists
    #[arg(long, value_name = "FOLDER")]
    restart_data: Option<PathBuf>,
    /// Fail-overs to measure of each kind
    #[arg(long, default_value_t = 5)]
    failovers: usize,
    /// Run only these benchmarks
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "scan,simulation,gossip,service,size,job,locks,pools"
    )]
    only: Vec<Benchmark>,
    /// The largest cluster in the gossip benchmark
    #[arg(long, default_value_t = 1000)]
    gossip_nodes: u64,
    /// The folder to scan [default: Cargo's unpacked crate sources]
    #[arg(long, value_name = "FOLDER")]
    corpus: Option<PathBuf>,
    /// A gitleaks.toml for all scanners; by default each uses its own rules
    #[arg(long, value_name = "FILE")]
    rules: Option<PathBuf>,
    #[command(flatten)]
    scan: scan::ScanOptions,
    /// The number of shards in the large state; a million need 14 GiB
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(10_000..=10_000_000))]
    shards: u32,
    /// Skip ZooKeeper, etcd and PostgreSQL
    #[arg(long)]
    alone: bool,
    /// Internal: `size` runs this program as a child process
    #[arg(long, hide = true)]
    load_backup: bool,
    /// Internal: `throughput` runs this program as a child process
    #[arg(long, hide = true)]
    serve_echo: Option<SocketAddr>,
    #[command(flatten)]
    soak: soak::Options,
}

/// A benchmark that `--only` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Benchmark {
    /// Searching for secrets, against gitleaks, Betterleaks and Kingfisher
    Scan,
    /// Simulator seeds per second
    Simulation,
    /// Gossip propagation and failure detection
    Gossip,
    /// Throughput and fail-over
    Service,
    /// Lease cycles on three real nodes, against ZooKeeper, etcd and PostgreSQL
    Throughput,
    /// CPU and disk use when idle, at 100 writes a second and with 10,000 held leases, against etcd
    Steady,
    /// Instructions and system calls of one commit; exits with 1 if they are 5 % above --last-release,
    /// and with 2 if it cannot count
    Cost,
    /// The time without a leader, against etcd
    Failover,
    /// The longest outage under each kind of fault, against etcd
    Outages,
    /// The leases that clients lose with very many of them, a killed leader or a slow link
    Leases,
    /// Lock handoffs, against etcd
    Locks,
    /// The time and the moves that a pool needs to balance
    Pools,
    /// Performance with a large state, compared with a state of 10,000 shards
    Size,
    /// The cost of each call at a usual size of the state, and at ten times that size
    Growth,
    /// The status page of a run with --shards shards
    StatusPage,
    /// Restart time with a large state
    Restart,
    /// Memory under steady churn; fails if it keeps growing
    Soak,
    /// List jobs, against GNU parallel and xargs
    Job,
}

fn parse_seconds(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|seconds| (0.01..=86_400.0).contains(seconds)).ok_or("must be from 0.01 to 86400")
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let options = Options::parse();
    match measure_all(&options) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("gossip-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn measure_all(options: &Options) -> Result<ExitCode> {
    if options.load_backup {
        return scale::load_backup().map(|()| ExitCode::SUCCESS);
    }
    if let Some(folder) = &options.programs {
        processes::PROGRAMS.get_or_init(|| folder.clone());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if let Some(address) = options.serve_echo {
        return runtime.block_on(until_signal(echo::serve(address).map_ok(|()| ExitCode::SUCCESS)));
    }
    let wanted = |benchmark| options.only.contains(&benchmark);
    if wanted(Benchmark::Scan) {
        scan::print(options.corpus.as_deref(), options.rules.as_deref(), &options.scan)?;
    }
    if wanted(Benchmark::Simulation) {
        simulation::print(options.seconds);
    }
    if wanted(Benchmark::Gossip) {
        gossip_table::print(options.gossip_nodes);
    }
    let result = runtime.block_on(until_signal(measure_services(options)));
    // A load thread may still be retrying its calls.
    runtime.shutdown_background();
    result
}

/// Cancels the benchmark on a signal, which stops its servers and removes their data.
/// The exit code is then that of a shell.
async fn until_signal(benchmark: impl Future<Output = Result<ExitCode>>) -> Result<ExitCode> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        biased;
        _ = interrupt.recv() => Ok(ExitCode::from(130)),
        _ = terminate.recv() => Ok(ExitCode::from(143)),
        result = benchmark => result,
    }
}

/// The benchmarks that start servers.
async fn measure_services(options: &Options) -> Result<ExitCode> {
    let wanted = |benchmark| options.only.contains(&benchmark);
    let time = Duration::from_secs_f64(options.seconds);
    let mut systems = options.systems.clone();
    systems.retain(|system| system.is_ours() || !options.alone);

    if wanted(Benchmark::Service) || wanted(Benchmark::Throughput) {
        throughput::print(&Plan {
            workers: options.workers.clone(),
            connections: options.connections.clone(),
            time,
            rounds: options.rounds,
            systems: systems.clone(),
            servers: options.last_release.iter().chain(&options.server).cloned().collect(),
        })
        .await?;
    }
    if wanted(Benchmark::Service) || wanted(Benchmark::Failover) {
        failover::print(options.failovers, systems.contains(&System::Etcd)).await?;
    }
    if wanted(Benchmark::Steady) {
        steady::print(options.rounds, options.last_release.as_deref(), systems.contains(&System::Etcd)).await?;
    }
    if wanted(Benchmark::Outages) {
        outages::print(
            &options.faults,
            options.rounds,
            options.last_release.as_deref(),
            systems.contains(&System::Etcd),
        )
        .await?;
    }

    if wanted(Benchmark::Leases) {
        leases::print().await?;
    }
    if wanted(Benchmark::Locks) {
        locks::print(time, options.rounds, systems.contains(&System::Etcd)).await?;
    }
    if wanted(Benchmark::Pools) {
        pools::print().await?;
    }

    if wanted(Benchmark::Size) {
        scale::print(options.shards as usize).await?;
    }
    if wanted(Benchmark::Growth) {
        growth::print(options.rounds).await?;
    }
    if wanted(Benchmark::StatusPage) {
        status_page::print(options.shards as usize, time).await?;
    }
    if wanted(Benchmark::Restart) {
        let last_release = options.last_release.as_deref();
        let data = options.restart_data.as_deref();
        scale::restart::print(options.shards as usize, options.rounds, last_release, data).await?;
    }

    if wanted(Benchmark::Soak) {
        soak::run(&options.soak).await?;
    }
    if wanted(Benchmark::Job) {
        job::print().await?;
    }
    Ok(if wanted(Benchmark::Cost) { measure_cost(options).await } else { ExitCode::SUCCESS })
}

async fn measure_cost(options: &Options) -> ExitCode {
    let last_release = options.last_release.as_deref();
    match cost::print(last_release, options.cost_json.as_deref(), options.cost_profiles.as_deref()).await {
        Ok(None) => ExitCode::SUCCESS,
        Ok(Some(rise)) => {
            eprintln!("gossip-bench: {rise}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("gossip-bench: {error:#}");
            ExitCode::from(2)
        }
    }
}
