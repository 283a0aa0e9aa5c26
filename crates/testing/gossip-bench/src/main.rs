//! Speed beside peers, on one machine in one run: `make bench`.
//!
//! The judge is measured beside Porcupine and clojure-reader, the scanner beside gitleaks, and the service beside ZooKeeper, etcd and
//! PostgreSQL. Figures of one machine swing; the ratios of one run are what counts.

mod etcd;
mod failover;
mod floor;
mod gossip;
mod gossip_table;
mod judge;
mod load;
#[cfg(feature = "peers")]
mod postgres;
mod processes;
mod scale;
mod scan;
mod services;
mod simulation;
mod status_page;
mod throughput;
#[cfg(feature = "peers")]
mod zookeeper;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::Parser;

/// What is measured here in this process runs with it in `gossip-sim` and `gossip-verify` too.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Speed beside peers, as ratios.
#[derive(Debug, Parser)]
struct Options {
    /// Concurrent workers, one measurement each
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256")]
    workers: Vec<usize>,
    /// Seconds measured for each number of workers
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Fail-overs measured of each kind
    #[arg(long, default_value_t = 5)]
    failovers: usize,
    /// Only these parts
    #[arg(long, value_enum, value_delimiter = ',', default_value = "judge,scan,simulation,gossip,service,size")]
    only: Vec<Part>,
    /// The largest cluster of the gossip table
    #[arg(long, default_value_t = 1000)]
    gossip_nodes: u64,
    /// What the scanners search; without it the sources that Cargo has unpacked
    #[arg(long, value_name = "FOLDER")]
    corpus: Option<PathBuf>,
    /// A gitleaks.toml for all scanners; without it each has its own rules
    #[arg(long, value_name = "FILE")]
    rules: Option<PathBuf>,
    #[command(flatten)]
    scan: scan::ScanOptions,
    /// Shards of the large state; a million need 14 GiB
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(10_000..=10_000_000))]
    shards: u32,
    /// Leave the other services out
    #[arg(long)]
    alone: bool,
    /// For the part `size`, which starts this program again
    #[arg(long, hide = true)]
    load_backup: bool,
}

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// Reading histories and searching them, beside clojure-reader and Porcupine
    Judge,
    /// Searching for secrets, beside gitleaks and Betterleaks
    Scan,
    /// Seeds a second of the simulator
    Simulation,
    /// The gossip's table
    Gossip,
    /// Throughput and fail-over
    Service,
    /// Lease cycles on three real nodes, beside ZooKeeper, etcd and PostgreSQL
    Throughput,
    /// The time without a leader, beside etcd
    Failover,
    /// A large state beside one of 10,000 shards
    Size,
    /// The status page of a run with --shards shards
    StatusPage,
}

fn main() -> ExitCode {
    let options = Options::parse();
    match measure_all(&options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("gossip-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn measure_all(options: &Options) -> Result<()> {
    if options.load_backup {
        return scale::load_backup();
    }
    let wanted = |part| options.only.contains(&part);
    if wanted(Part::Judge) {
        judge::print()?;
    }
    if wanted(Part::Scan) {
        scan::print(options.corpus.as_deref(), options.rules.as_deref(), &options.scan)?;
    }
    if wanted(Part::Simulation) {
        simulation::print(options.seconds);
    }
    if wanted(Part::Gossip) {
        gossip_table::print(options.gossip_nodes);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if wanted(Part::Service) || wanted(Part::Throughput) {
        let time = Duration::try_from_secs_f64(options.seconds)?;
        runtime.block_on(throughput::print(&options.workers, time, options.alone))?;
    }
    if wanted(Part::Service) || wanted(Part::Failover) {
        runtime.block_on(failover::print(options.failovers, options.alone))?;
    }
    if wanted(Part::Size) {
        runtime.block_on(scale::print(options.shards as usize))?;
    }
    if wanted(Part::StatusPage) {
        runtime.block_on(status_page::print(options.shards as usize, Duration::try_from_secs_f64(options.seconds)?))?;
    }
    Ok(())
}
