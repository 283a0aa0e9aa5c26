//! CPU and disk usage of a lightly loaded cluster: idle, at a low write rate, and with held leases.

mod holders;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::time::{Instant, sleep};

use self::holders::{Holders, LEASES, RENEWAL_INTERVAL};
use crate::etcd::Etcd;
use crate::gossip::{Gossip, Setup};
use crate::services::Service;
use crate::statistics::median;
use crate::{http, load};

const WRITE_INTERVAL: Duration = Duration::from_millis(10);

/// Each lease is renewed once in a measurement.
const MEASURED: Duration = RENEWAL_INTERVAL;

#[derive(Clone, Copy, Debug)]
enum Load {
    Idle,
    Writes,
    Leases,
}

const LOADS: [(&str, Load); 3] =
    [("idle", Load::Idle), ("100 writes a second", Load::Writes), ("10,000 leases of ten clients", Load::Leases)];

/// The CPU seconds of all nodes, the leader's syncs of its log, and the bytes that Linux charges to the leader.
type Usage = [f64; 3];

/// A service that counts the syncs of its log.
trait Metered: Holders {
    const SYNC_METRIC: &str;

    fn metrics_address(&self, node: usize) -> &str;
}

impl Metered for Gossip<false> {
    const SYNC_METRIC: &str = "gossip_store_write_seconds_count";

    fn metrics_address(&self, node: usize) -> &str {
        &self.metrics_addresses()[node]
    }
}

impl Metered for Etcd {
    const SYNC_METRIC: &str = "etcd_disk_wal_fsync_duration_seconds_count";

    fn metrics_address(&self, node: usize) -> &str {
        &self.servers()[node].endpoint
    }
}

/// Prints a table for each load. The systems take turns, and each measurement has a new cluster.
pub(crate) async fn print(rounds: u64, last_release: Option<&Path>, with_etcd: bool) -> Result<()> {
    println!("Steady loads on three nodes, median of {rounds}: the CPU of all nodes, and the disk use of the leader");
    for (title, load) in LOADS {
        let mut current = Vec::new();
        let mut released = Vec::new();
        let mut etcd = Vec::new();
        for _ in 0..rounds {
            current.push(measure(start_gossip(None).await?, load).await?);
            if last_release.is_some() {
                released.push(measure(start_gossip(last_release).await?, load).await?);
            }
            if with_etcd && Etcd::is_installed() {
                etcd.push(measure(Etcd::start(LEASES).await?, load).await?);
            }
        }
        println!("{title:32} % of a core   syncs/s   KB written/s");
        print_row("gossip-rs", &current);
        print_row("the last release's server", &released);
        print_row(Etcd::NAME, &etcd);
    }
    Ok(())
}

fn print_row(name: &str, rounds: &[Usage]) {
    if rounds.is_empty() {
        return;
    }
    let column = |index: usize| median(&rounds.iter().map(|usage| usage[index]).collect::<Vec<_>>());
    println!("  {name:30} {:11.1} {:9.0} {:14.0}", column(0) * 100.0, column(1), column(2) / 1000.0);
}

async fn start_gossip(program: Option<&Path>) -> Result<Gossip<false>> {
    let setup = Setup { program: program.map(Path::to_owned), metrics: true, ..Setup::default() };
    let service = Gossip::launch(&setup).await?;
    service.create_run(LEASES).await?;
    // Nodes compare their states soon after a start.
    sleep(Duration::from_secs(3)).await;
    Ok(service)
}

/// Returns the usage per second.
async fn measure<S: Metered>(service: S, load: Load) -> Result<Usage> {
    match load {
        Load::Idle => usage_during(&service, wait()).await,
        Load::Writes => {
            let mut worker = service.workers(1, false, 0).await?.remove(0);
            let cycles = MEASURED.div_duration_f64(WRITE_INTERVAL) as u64 / load::steps(0).count() as u64;
            usage_during(&service, load::run_paced(&mut worker, 0..cycles, WRITE_INTERVAL)).await
        }
        Load::Leases => {
            let mut holders = holders::start(&service).await?;
            let usage = usage_during(&service, wait()).await?;
            if let Some(ended) = holders.try_join_next() {
                bail!("{}: a lease was lost: {:?}", S::NAME, ended?);
            }
            Ok(usage)
        }
    }
}

async fn wait() -> Result<()> {
    sleep(MEASURED).await;
    Ok(())
}

async fn usage_during<S: Metered, T>(service: &S, work: impl Future<Output = Result<T>>) -> Result<Usage> {
    let leader = service.leader().await?;
    let before = total_usage(service, &leader).await?;
    let started = Instant::now();
    work.await?;
    let elapsed = started.elapsed();
    let after = total_usage(service, &leader).await?;
    ensure!(elapsed < MEASURED.mul_f64(1.05), "{}: this machine did not keep up with the load", S::NAME);
    Ok(std::array::from_fn(|index| (after[index] - before[index]) / elapsed.as_secs_f64()))
}

async fn total_usage<S: Metered>(service: &S, leader: &str) -> Result<Usage> {
    let node = service.endpoints().iter().position(|endpoint| endpoint == leader).context("no leader")?;
    let metrics = http::get(service.metrics_address(node), "/metrics").await?;
    let syncs = metrics.lines().find_map(|line| line.strip_prefix(S::SYNC_METRIC));
    let syncs = syncs.with_context(|| format!("{} has no metric {}", S::NAME, S::SYNC_METRIC))?;
    let cpu_seconds = service.cpu_seconds().context("cannot read the CPU time of the nodes")?;
    Ok([cpu_seconds, syncs.trim().parse()?, service.servers()[node].written_bytes()? as f64])
}
