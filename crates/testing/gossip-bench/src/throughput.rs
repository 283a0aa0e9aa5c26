//! Lease cycles a second, on gossip-rs and on each peer that is installed.

use std::time::Duration;

use anyhow::Result;

use crate::etcd::Etcd;
use crate::floor;
use crate::gossip::Gossip;
use crate::load::{self, Figures};
use crate::services::Service;

/// Runs before each row and does not count.
const SETTLE: Duration = Duration::from_secs(1);

/// Prints a table for each service, with a row for each number of workers. `alone` leaves the peers out.
pub(crate) async fn print(workers: &[usize], time: Duration, alone: bool) -> Result<()> {
    println!(
        "Lease cycles (acquire, 8 checkpoints, release) on three durable nodes; the load runs on the same machine."
    );
    let [syncs, bare] = [floor::parallel_syncs()?, floor::replicated_write()?].map(|p50| p50.as_secs_f64() * 1000.0);
    println!("Two parallel fdatasync take {syncs:.2} ms (p50), and a bare replicated write takes {bare:.2} ms.\n");
    let ours = table::<Gossip<false>>(workers, time, &[]).await?;
    table::<Gossip<true>>(workers, time, &ours).await?;
    if !alone {
        #[cfg(not(feature = "peers"))]
        println!("ZooKeeper, PostgreSQL: skipped, only `make bench` builds their clients\n");
        #[cfg(feature = "peers")]
        table::<crate::zookeeper::ZooKeeper>(workers, time, &ours).await?;
        table::<Etcd>(workers, time, &ours).await?;
        #[cfg(feature = "peers")]
        table::<crate::postgres::Postgres>(workers, time, &ours).await?;
    }
    Ok(())
}

/// First each worker has a connection of its own. Then all share one, as the workers of one process do.
async fn table<S: Service>(counts: &[usize], time: Duration, ours: &[Figures]) -> Result<Vec<Figures>> {
    if !S::is_installed() {
        println!("{}: skipped, not installed\n", S::NAME);
        return Ok(Vec::new());
    }
    let most = counts.iter().copied().max().unwrap_or(1);
    let service = S::start(most).await?;
    load::run(service.workers(most.min(64), false, 0).await?, S::WARM_UP, Duration::ZERO).await?;
    println!("{}", S::NAME);
    let beside = if ours.is_empty() { "" } else { "   gossip-rs without TLS is (ops/s, p50)" };
    println!("  workers connections      ops/s   p50 ms   p99 ms p99.9 ms   CPU s/10k ops{beside}");
    let sharing = counts.iter().filter(|count| S::SHARES && **count > 1).map(|count| (*count, true));
    let mut rows = Vec::new();
    for (round, (count, shared)) in (1..).zip(counts.iter().map(|count| (*count, false)).chain(sharing)) {
        let workers = service.workers(count, shared, round).await?;
        let before = service.cpu_seconds();
        let figures = load::run(workers, SETTLE, time).await?;
        let (rate, connections) = (figures.per_second(), if shared { 1 } else { count });
        let cpu = service.cpu_seconds().zip(before).map_or_else(
            || "-".into(),
            |(after, before)| format!("{:.2}", (after - before) / (SETTLE + time).as_secs_f64() / rate * 10_000.0),
        );
        let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|quantile| figures.quantile(quantile));
        print!("  {count:7} {connections:11} {rate:10.0} {p50:8.2} {p99:8.2} {p999:8.2} {cpu:>15}");
        if let Some(ours) = ours.get(rows.len()) {
            print!("   {:.2}x, {:.2}x", ours.per_second() / rate, ours.quantile(0.5) / p50);
        }
        println!();
        rows.push(figures);
    }
    println!();
    Ok(rows)
}
