//! `gossipctl check`: whether the machines of a cluster are fast enough for it.
//!
//! Followers start an election when they receive nothing from the leader for the election timeout. So a machine is too
//! slow if a write takes that long under load, or if the leader changes without a fault.

use std::time::{Duration, Instant};

use gossip_client::{Client, Cursor, Error, ShardSpec};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::args::Check;
use super::call::statuses;
use super::show::Report;

/// The number of concurrent workers, typical of a small deployment.
const WORKERS: usize = 16;
/// A lease length that outlasts any write. Workers never renew: they take a new lease after a fixed number of
/// checkpoints.
const LEASE: Duration = Duration::from_secs(60);
const CHECKPOINTS: u64 = 8;

#[derive(Debug)]
struct Measurements {
    seconds: f64,
    /// The latency of each write, in ascending order.
    latencies: Vec<Duration>,
    /// Elections during the measurement.
    elections: u64,
}

impl Measurements {
    fn percentile(&self, share: f64) -> Duration {
        let last = self.latencies.len().saturating_sub(1);
        self.latencies.get((last as f64 * share) as usize).copied().unwrap_or_default()
    }

    fn verdict(&self, election: Duration) -> Result<String, String> {
        let slowest = self.percentile(1.0);
        let limit = election.as_millis();
        if self.elections > 0 {
            let times = if self.elections == 1 { "once".to_owned() } else { format!("{} times", self.elections) };
            return Err(format!("too slow: the leader changed {times}"));
        }
        if slowest >= election {
            return Err(format!("too slow: a write took longer than the election timeout, {limit} ms"));
        }
        let share = slowest.as_secs_f64() / election.as_secs_f64() * 100.0;
        Ok(format!("fast enough: the slowest write took {share:.0} % of the election timeout, {limit} ms"))
    }

    fn report(&self, election: Duration) -> (Report, bool) {
        let verdict = self.verdict(election);
        let is_fast = verdict.is_ok();
        let ms = |share| self.percentile(share).as_secs_f64() * 1000.0;
        let [half, most, all] = [0.5, 0.99, 1.0].map(ms);
        let a_second = self.latencies.len() as f64 / self.seconds;
        let json = json!({
            "fast_enough": is_fast, "writes": self.latencies.len(), "writes_per_second": a_second, "elections": self.elections,
            "p50_ms": half, "p99_ms": most, "slowest_ms": all, "election_timeout_ms": election.as_millis() as u64,
        });
        let verdict = verdict.unwrap_or_else(|why| why);
        let text = format!(
            "{} writes by {WORKERS} workers, {a_second:.0} per second\nlatency: p50 {half:.1} ms, p99 {most:.1} ms, max {all:.1} ms\n\
             if the nodes set --election-timeout-ms, pass the same value here\n{verdict}",
            self.latencies.len()
        );
        (Report { json, text }, is_fast)
    }
}

/// Applies load in a temporary run. Also returns whether the machines are fast enough.
pub(super) async fn check(client: &Client, command: &Check) -> Result<(Report, bool), Error> {
    let run = format!("check-{}", client.op_id());
    client.create_run(client.op_id(), &run, Vec::new()).await?;
    let measured = measure(client, &run, command.r#for).await;
    // Clean up even if the measurement failed, because nothing else would delete the temporary run.
    client.cancel_run(client.op_id(), &run, "the check is over").await?;
    client.delete_run(client.op_id(), &run).await?;
    let (mut report, is_fast) = measured?.report(Duration::from_millis(command.election_timeout_ms));
    let silent: Vec<_> =
        statuses(client).await.into_iter().filter_map(|(endpoint, node)| node.is_err().then_some(endpoint)).collect();
    if !silent.is_empty() {
        report.text = format!("nodes not tested because they did not respond: {}\n{}", silent.join(", "), report.text);
    }
    report.json["not_tested"] = json!(silent);
    Ok((report, is_fast))
}

async fn measure(client: &Client, run: &str, time: Duration) -> Result<Measurements, Error> {
    // Each shard covers the keys that are prefixed with its name.
    let name = |number: usize| format!("{number:02}");
    let shard = |number| ShardSpec::new(name(number), name(number), name(number + 1));
    client.register_shards(client.op_id(), run, (0..WORKERS).map(shard).collect(), true).await?;

    let term = term(client).await;
    let begun = Instant::now();
    let mut workers = JoinSet::new();
    let (stop, stopped) = watch::channel(false);
    tokio::spawn(async move {
        // Ctrl-C ends the load early, so that the run is still removed.
        tokio::select! {
            () = tokio::time::sleep(time) => {}
            Ok(()) = tokio::signal::ctrl_c() => {}
        }
        stop.send_replace(true);
    });

    for number in 0..WORKERS {
        workers.spawn(work(client.clone(), run.to_owned(), name(number), stopped.clone()));
    }
    let mut latencies = Vec::new();
    while let Some(worked) = workers.join_next().await {
        match worked {
            Ok(worked) => latencies.extend(worked?),
            Err(panic) => std::panic::resume_unwind(panic.into_panic()),
        }
    }

    let seconds = begun.elapsed().as_secs_f64();
    latencies.sort_unstable();
    Ok(Measurements { seconds, latencies, elections: self::term(client).await.saturating_sub(term) })
}

/// The highest Raft term that any node reports. Each election increments it.
async fn term(client: &Client) -> u64 {
    statuses(client).await.into_iter().filter_map(|(_, node)| Some(node.ok()?.term)).max().unwrap_or_default()
}

/// Acquires, checkpoints and releases until it is stopped. Returns the latency of each write.
async fn work(
    client: Client,
    run: String,
    shard: String,
    stopped: watch::Receiver<bool>,
) -> Result<Vec<Duration>, Error> {
    let mut took = Vec::new();
    let mut written = 0_u64;
    let mut note = |sent: Instant| took.push(sent.elapsed());
    while !*stopped.borrow() {
        let sent = Instant::now();
        let grant = client.acquire(client.op_id(), &run, &shard, "check", LEASE, Duration::ZERO).await?;
        note(sent);
        for _ in 0..CHECKPOINTS {
            written += 1;
            let sent = Instant::now();
            let cursor = Cursor::at(format!("{shard}/{written:012}"));
            client.checkpoint(client.op_id(), &run, &grant.lease, cursor).await?;
            note(sent);
        }
        let sent = Instant::now();
        client.release(client.op_id(), &run, &grant.lease).await?;
        note(sent);
    }
    Ok(took)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_write_and_an_election_are_each_too_slow() {
        let ms = Duration::from_millis;
        let figures =
            |slowest, elections| Measurements { seconds: 1.0, latencies: vec![ms(1), ms(2), ms(slowest)], elections };
        let is_fast = |slowest, elections| figures(slowest, elections).report(ms(200)).1;
        assert_eq!([is_fast(199, 0), is_fast(200, 0), is_fast(3, 1)], [true, false, false]);
        let (report, _) = figures(50, 0).report(ms(200));
        assert!(report.text.ends_with("fast enough: the slowest write took 25 % of the election timeout, 200 ms"));
        assert_eq!(report.json["writes_per_second"], 3.0);
    }
}
