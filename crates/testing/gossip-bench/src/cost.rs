//! The instructions and system calls of one commit. They depend on the machine's load far less than
//! times do.

mod valgrind;

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::json;
use tokio::time::sleep;

use self::valgrind::Counter;
use crate::gossip::{Gossip, Setup};
use crate::load;
use crate::services::Service;

const WARM_UP_CYCLES: Range<u64> = 0..10;
const LONE_CYCLES: Range<u64> = 10..60;
const CONSECUTIVE_CYCLES: Range<u64> = 60..160;

/// The time from one lone write to the next. Even under Valgrind, the nodes are idle in between.
const LONE_INTERVAL: Duration = Duration::from_millis(33);

/// How many times the last release's count is tolerated.
const TOLERATED_RATIO: f64 = 1.05;

const NAMES: [&str; 6] = [
    "leader instructions",
    "leader system calls",
    "follower instructions",
    "follower system calls",
    "leader system calls, lone write",
    "follower system calls, lone write",
];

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

    // The share of idle work depends on the machine's load, so both builds run at the same time.
    let released = async {
        match last_release {
            Some(program) => measure(Some(program), None).await.map(Some).context("the last release"),
            None => Ok(None),
        }
    };
    let (current, released) = tokio::try_join!(measure(None, profiles), released)?;

    let mut rows = Vec::new();
    for (index, name) in NAMES.into_iter().enumerate() {
        let value = current[index];
        let before = released.map(|counts| counts[index]);
        let comparison = before.map(|before| format!("  last release {before:9.1}  ratio {:.2}", value / before));
        println!("  {name:34} {value:9.1}{}", comparison.unwrap_or_default());
        rows.push(json!({ "name": name, "value": value, "last_release": before }));
    }
    if let Some(path) = json {
        std::fs::write(path, json!(rows).to_string()).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(released.and_then(|released| rise(current, released)))
}

fn rise(current: [f64; 6], released: [f64; 6]) -> Option<Rise> {
    let risen = (0..NAMES.len()).filter(|index| current[*index] > released[*index] * TOLERATED_RATIO);
    let names: Vec<&str> = risen.map(|index| NAMES[index]).collect();
    (!names.is_empty()).then_some(Rise(names))
}

/// Returns the counts in the order of [`NAMES`].
async fn measure(program: Option<&Path>, profiles: Option<&Path>) -> Result<[f64; 6]> {
    let temporary = tempfile::tempdir()?;
    let folder = profiles.unwrap_or(temporary.path());
    let clock = temporary.path().join(valgrind::CLOCK_FILE);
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
    load::run_paced(&mut worker, WARM_UP_CYCLES, LONE_INTERVAL).await?;

    let leader = service.leader().await?;
    let mut servers: Vec<_> = service.servers().iter().collect();
    servers.sort_by_key(|server| server.endpoint != leader);
    let mut counters = [servers[0], servers[1]].map(|server| Counter::new(folder, server.pid()));
    let lone = count(&mut counters, load::run_paced(&mut worker, LONE_CYCLES, LONE_INTERVAL)).await?;
    let [_, lone_leader_calls, _, lone_follower_calls] = lone;

    // Valgrind slows the nodes down. Their clocks must follow, or timers would expire between consecutive writes.
    std::fs::write(&clock, "rate=0.01")?;
    let consecutive = count(&mut counters, load::run_paced(&mut worker, CONSECUTIVE_CYCLES, Duration::ZERO)).await?;
    let [leader_instructions, leader_calls, follower_instructions, follower_calls] = consecutive;
    Ok([
        leader_instructions,
        leader_calls,
        follower_instructions,
        follower_calls,
        lone_leader_calls,
        lone_follower_calls,
    ])
}

/// The counts for each operation of `load`, without the work that idle nodes do in the same time.
async fn count(counters: &mut [Counter; 2], load: impl Future<Output = Result<u32>>) -> Result<[f64; 4]> {
    take_counts(counters).await?;
    let started = Instant::now();
    let operations = load.await?;
    let busy = take_counts(counters).await?;
    let busy_time = started.elapsed();
    sleep(busy_time).await;
    let idle = take_counts(counters).await?;
    let idle_time = started.elapsed() - busy_time;

    // Probes of the connections run on real time, so a slow machine would add more of them.
    let idle_share = busy_time.div_duration_f64(idle_time);
    Ok(std::array::from_fn(|index| (busy[index] - idle[index] * idle_share) / f64::from(operations)))
}

async fn take_counts([leader, follower]: &mut [Counter; 2]) -> Result<[f64; 4]> {
    let leader = leader.take().await?;
    let follower = follower.take().await?;
    let counts = [leader.instructions, leader.system_calls, follower.instructions, follower.system_calls];
    Ok(counts.map(|count| count as f64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rise_above_five_percent_is_reported() {
        assert!(rise([104.9, 50.0, 100.0, 100.0, 100.0, 100.0], [100.0; 6]).is_none());
        assert_eq!(rise([50.0, 100.0, 105.1, 100.0, 100.0, 100.0], [100.0; 6]).unwrap().0, ["follower instructions"]);
    }
}
