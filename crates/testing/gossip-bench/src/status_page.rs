//! The status page of a node with one large run: how long its pages take to load, and how much viewers delay writes.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;
use gossip_client::{Client, LeaseRef, Options, ShardSpec};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::http::get;
use crate::processes::{Server, program_under_test};

const RUN: &str = "bench";
const PATHS: [&str; 2] = ["/", "/run/default/bench"];
const LEASE: Duration = Duration::from_secs(3_600);

/// Each registered shard is split into this many children.
const CHILDREN: usize = 250;

/// Each viewer reloads a page ten times per second, which is 50 times as often as a browser.
const VIEWERS: usize = 10;
const RELOAD_PAUSE: Duration = Duration::from_millis(100);

pub(crate) async fn print(shards: usize, time: Duration) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let addresses = gossip_programs::free_addresses(2);
    let grpc = &addresses[0];
    let http = &addresses[1];
    let mut command = Command::new(program_under_test("gossip-worker")?);
    command.args(["--id", "n1", "--listen", grpc, "--peers", &format!("n1={grpc}"), "--http-listen", http]);
    command.args(["--shards-per-tenant", "100000000", "--data"]).arg(folder.path().join("n1"));
    let _server = Server::start(command, grpc.clone(), &folder.path().join("n1.log"))?;
    let client =
        Client::lazy(vec![grpc.clone()], Options { deadline: Duration::from_secs(120), ..Options::default() })?;
    client.init().await?;
    let lease = create_run(&client, shards / CHILDREN).await?;

    println!("\nThe status page of one run with {} shards", shards / CHILDREN * CHILDREN);
    println!("without viewers: {}", renewal_latency(&client, &lease, time).await?);
    let mut viewers = JoinSet::new();
    for path in PATHS.into_iter().cycle().take(VIEWERS) {
        viewers.spawn(view(http.clone(), path, Instant::now() + time));
    }
    println!("with {VIEWERS} viewers: {}", renewal_latency(&client, &lease, time).await?);
    let views = viewers.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
    for path in PATHS {
        let times = views.iter().filter(|(viewed, _)| *viewed == path).flat_map(|(_, times)| times).copied().collect();
        println!("GET {path}: {} KiB, {}", get(http, path).await?.len().div_ceil(1_024), summary(times));
    }
    Ok(())
}

/// Creates the run, and returns a lease on one of its shards.
async fn create_run(client: &Client, roots: usize) -> Result<LeaseRef> {
    let key = |number: usize| format!("{number:012}").into_bytes();
    let spec = |root: usize| ShardSpec::new(format!("s{root}"), key(root * CHILDREN), key((root + 1) * CHILDREN));
    client.create_run(client.op_id(), RUN, Vec::new()).await?;
    client.register_shards(client.op_id(), RUN, (0..roots).map(spec).collect(), true).await?;
    // The stride scatters the splits, so that the order of creation differs from the key order.
    for root in (0..7).flat_map(|offset| (offset..roots).step_by(7)) {
        let grant = client.acquire(client.op_id(), RUN, &format!("s{root}"), "w", LEASE, Duration::ZERO).await?;
        let cuts = (1..CHILDREN).map(|child| key(root * CHILDREN + child)).collect();
        client.split_replace(client.op_id(), RUN, &grant.lease, cuts).await?;
    }
    Ok(client.claim(client.op_id(), RUN, "w", LEASE, Duration::ZERO).await?.lease)
}

async fn renewal_latency(client: &Client, lease: &LeaseRef, time: Duration) -> Result<String> {
    let end = Instant::now() + time;
    let mut times = Vec::new();
    while Instant::now() < end {
        let started = Instant::now();
        client.renew(client.op_id(), RUN, lease, LEASE).await?;
        times.push(started.elapsed());
        sleep(Duration::from_millis(2)).await;
    }
    Ok(format!("renewals, {}", summary(times)))
}

async fn view(address: String, path: &'static str, end: Instant) -> Result<(&'static str, Vec<Duration>)> {
    let mut times = Vec::new();
    while Instant::now() < end {
        let started = Instant::now();
        get(&address, path).await?;
        times.push(started.elapsed());
        sleep(RELOAD_PAUSE).await;
    }
    Ok((path, times))
}

/// Formats the request count and the latency percentiles.
fn summary(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let at = |percent: usize| times.get(times.len().saturating_sub(1) * percent / 100).copied().unwrap_or_default();
    format!("{} requests, median {:.1?}, p99 {:.1?}, max {:.1?}", times.len(), at(50), at(99), at(100))
}
