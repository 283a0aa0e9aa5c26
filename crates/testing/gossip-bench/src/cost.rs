//! The instructions and system calls of one commit. They depend on the machine's load far less than
//! times do.

mod valgrind;

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use serde_json::json;
use tokio::time::sleep;

use self::valgrind::Counter;
use crate::gossip::{Gossip, Setup};
use crate::load::{self, Cycle};
use crate::services::Service;

const WARM_UP_CYCLES: u64 = 10;
const MEASURED_CYCLES: u64 = 100;

/// How many times the last release's count is tolerated.
const TOLERATED_RATIO: f64 = 1.05;

const NAMES: [&str; 4] =
    ["leader instructions", "leader system calls", "follower instructions", "follower system calls"];

/// A count exceeds that of the last release.
#[derive(Debug)]
pub(crate) struct Rise(Vec<&'static str>);

impl std::fmt::Display for Rise {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "more than {TOLERATED_RATIO} times the last release: {}", self.0.join(", "))
    }
}

/// Prints the counts, and writes them to `json`. The nodes' profiles are kept below `profiles`.
pub(crate) async fn print(
    last_release: Option<&Path>,
    json: Option<&Path>,
    profiles: Option<&Path>,
) -> Result<Option<Rise>> {
    println!("The cost of one operation of a single worker");
    let current = measure(None, profiles).await?;
    let released = match last_release {
        Some(program) => Some(measure(Some(program), None).await.context("the last release")?),
        None => None,
    };
    let mut rows = Vec::new();
    for (index, name) in NAMES.into_iter().enumerate() {
        let value = current[index];
        let before = released.map(|counts| counts[index]);
        let comparison = before.map(|before| format!("  last release {before:9.1}  ratio {:.2}", value / before));
        println!("  {name:22} {value:9.1}{}", comparison.unwrap_or_default());
        rows.push(json!({ "name": name, "value": value, "last_release": before }));
    }
    if let Some(path) = json {
        std::fs::write(path, json!(rows).to_string()).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(released.and_then(|released| rise(current, released)))
}

fn rise(current: [f64; 4], released: [f64; 4]) -> Option<Rise> {
    let risen = (0..NAMES.len()).filter(|index| current[*index] > released[*index] * TOLERATED_RATIO);
    let names: Vec<&str> = risen.map(|index| NAMES[index]).collect();
    (!names.is_empty()).then_some(Rise(names))
}

/// Returns the counts in the order of [`NAMES`].
async fn measure(program: Option<&Path>, profiles: Option<&Path>) -> Result<[f64; 4]> {
    let temporary = tempfile::tempdir()?;
    let folder = profiles.unwrap_or(temporary.path());
    let clock = temporary.path().join("clock");
    let setup = Setup {
        program: program.map(Path::to_owned),
        wrapper: valgrind::command(folder)?,
        flags: vec![
            "--unsafe-testing".into(),
            "--election-timeout-ms=2000".into(),
            "--clock-control".into(),
            clock.clone().into(),
        ],
        ..Setup::default()
    };
    let service = Gossip::<false>::launch(&setup).await?;
    service.create_run(1).await?;
    let mut worker = service.workers(1, false, 0).await?.remove(0);
    run_cycles(&mut worker, 0..WARM_UP_CYCLES).await?;
    // Valgrind slows the nodes down. Their clocks must follow, or timers would expire between commits.
    std::fs::write(&clock, "rate=0.01")?;

    let leader = service.leader().await?;
    let mut servers: Vec<_> = service.servers().iter().collect();
    servers.sort_by_key(|server| server.endpoint != leader);
    let mut counters = [servers[0], servers[1]].map(|server| Counter::new(folder, server.pid()));
    take_counts(&mut counters)?;

    let started = Instant::now();
    let operations = run_cycles(&mut worker, WARM_UP_CYCLES..WARM_UP_CYCLES + MEASURED_CYCLES).await?;
    let busy = take_counts(&mut counters)?;
    let busy_time = started.elapsed();
    sleep(busy_time).await;
    let idle = take_counts(&mut counters)?;
    let idle_time = started.elapsed() - busy_time;

    // Probes of the connections run on real time, so a slow machine would add more of them.
    let idle_share = busy_time.div_duration_f64(idle_time);
    Ok(std::array::from_fn(|index| (busy[index] - idle[index] * idle_share) / operations as f64))
}

fn take_counts([leader, follower]: &mut [Counter; 2]) -> Result<[f64; 4]> {
    let leader = leader.take()?;
    let follower = follower.take()?;
    let counts = [leader.instructions, leader.system_calls, follower.instructions, follower.system_calls];
    Ok(counts.map(|count| count as f64))
}

/// Returns the number of operations.
async fn run_cycles(worker: &mut impl Cycle, cycles: std::ops::Range<u64>) -> Result<u64> {
    let mut operations = 0;
    for step in cycles.flat_map(load::steps) {
        worker.step(step).await?;
        operations += 1;
    }
    Ok(operations)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rise_above_five_percent_is_reported() {
        assert!(rise([104.9, 50.0, 100.0, 100.0], [100.0; 4]).is_none());
        assert_eq!(rise([50.0, 100.0, 105.1, 100.0], [100.0; 4]).unwrap().0, ["follower instructions"]);
    }
}
