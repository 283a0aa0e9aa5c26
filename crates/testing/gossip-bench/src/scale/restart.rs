//! Restarts of one node with a large state, by this build and by the last release.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use gossip_client::Consistency;
use gossip_core::coordination::limits::MAX_ROOTS;
use nix::sys::signal::Signal;
use tokio::time::sleep;

use super::register;
use super::workers::cycles;
use crate::gossip::{Gossip, Setup};
use crate::processes::program_under_test;
use crate::services::Service;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_secs(600);

/// `data` keeps the node's folder between invocations, because filling it takes minutes.
pub(crate) async fn print(shards: usize, rounds: u64, last_release: Option<&Path>, data: Option<&Path>) -> Result<()> {
    let runs = shards.div_ceil(MAX_ROOTS);
    let this_build = program_under_test("gossip-worker")?;
    let builds = last_release.map(|program| ("the last release", program)).into_iter();
    let builds: Vec<_> = builds.chain([("this build", this_build.as_path())]).collect();

    let is_filled = data.is_some_and(|data| data.join("n1").exists());
    // The older build writes the folder, and the cluster level is pinned
    // so that the older build can still open it afterwards.
    let setup =
        Setup { program: Some(builds[0].1.into()), nodes: 1, folder: data.map(Path::to_path_buf), ..Setup::default() };
    let mut service = Gossip::<false>::launch(&setup).await?;
    let client = service.client(vec![service.leader().await?])?;

    if !is_filled {
        register(&client, runs, runs).await?;
        cycles(&client, runs, runs * MAX_ROOTS).await?;
    }
    let stored = client.list_runs(None, 1_000, Consistency::Linearizable).await?.value.items.len();
    ensure!(stored == runs, "--restart-data holds {stored} runs, but --shards needs {runs}: use an empty folder");

    let status = client.status().await?;
    println!(
        "Restart after kill -9: one node, {} shards after one cycle each, {} log entries after the snapshot.",
        runs * MAX_ROOTS,
        status.last_index - status.snapshot_index
    );
    println!("  {:18} first status, s   serves, s   CPU s   peak MiB", "");

    let hold_level = status.level.to_string();
    for _ in 0..rounds {
        for (name, program) in &builds {
            let server = &mut service.servers_mut()[0];
            server.stop(Signal::SIGKILL);
            let started = Instant::now();
            server.start_again(program, &["--hold-level", &hold_level])?;
            let (responds, serves) = wait_until_ready(&service, started).await?;
            let server = &service.servers()[0];
            let cpu = server.cpu_seconds()?;
            println!("  {name:18} {responds:15.2} {serves:11.2} {cpu:7.1} {:10}", server.peak_mib()?);
        }
    }
    println!();
    Ok(())
}

/// Returns the seconds until the first status response, and until the first linearizable read.
async fn wait_until_ready(service: &Gossip<false>, started: Instant) -> Result<(f64, f64)> {
    let endpoint = &service.servers()[0].endpoint;
    let mut responds = None;
    while started.elapsed() < TIMEOUT {
        if let Ok(client) = service.connect(endpoint).await {
            let responds = *responds.get_or_insert(started.elapsed().as_secs_f64());
            if client.status().await?.ready {
                client.get_run("r0", Consistency::Linearizable).await?;
                return Ok((responds, started.elapsed().as_secs_f64()));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    bail!("the node did not restart within {TIMEOUT:?}")
}
