//! How many default leases the client keeps under pressure, over three lease durations.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt, stream};
use gossip_client::{Client, Cursor, Error, LeaseGuard, LeaseOptions, OpId, Options};
use gossip_programs::link::Callers;
use gossip_proto::v1;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;
use prost::Message;
use tokio::time::{sleep, timeout};

use crate::gossip::{Gossip, Setup, cursor_key, shard};
use crate::network::{Network, peer_addresses};
use crate::services::Service;

const CONCURRENT_REQUESTS: usize = 500;
const SHARDS_PER_RUN: usize = 2_000;
const WORKER: &str = "w";

#[derive(Clone, Copy)]
enum Pressure {
    None,
    /// Each lease also has a client of its own.
    KilledLeader,
    /// The renewals need this part of the link.
    Link(f64),
}

const LOADS: [(&str, usize, Pressure); 4] = [
    ("one client", 100_000, Pressure::None),
    ("a client for each lease, and the leader is killed", 2_000, Pressure::KilledLeader),
    ("a link that the renewals fill to 80 %", 2_000, Pressure::Link(0.8)),
    ("a link that fits half of the renewals", 2_000, Pressure::Link(2.0)),
];

pub(crate) async fn print() -> Result<()> {
    let (_, hard_limit) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, hard_limit, hard_limit)?;

    println!("\n{:52} {:>8} {:>8}", "leases after three durations", "taken", "lost");
    for (description, leases, pressure) in LOADS {
        let lost = count_lost(leases, pressure).await?;
        println!("  {description:50} {leases:8} {lost:8}");
    }
    let description = "TLS, 100 ms round trips, writes, an outage of 10 s";
    println!("  {description:50} {SHARDS_PER_RUN:8} {:8}", count_lost_in_outage().await?);
    Ok(())
}

/// Each holder checkpoints as often as it renews. The outage drops the client's data without closing its connections.
async fn count_lost_in_outage() -> Result<usize> {
    let mut network = Network::default();
    let service = Gossip::<true>::launch_in(Some(&mut network), &Setup::default()).await?;
    let members = service.client(service.endpoints())?.members().await?;
    let client = service.client(members.into_iter().map(|member| member.address).collect())?;
    create_runs(&client, SHARDS_PER_RUN).await?;
    let guards = acquire(|| Ok(client.clone()), SHARDS_PER_RUN).await?;
    network.delay(Duration::from_millis(50));

    let lease = LeaseOptions::default().lease;
    let interval = lease / 3;
    let write = async |(number, guard): (usize, &LeaseGuard)| {
        sleep(interval.mul_f64(number as f64 / SHARDS_PER_RUN as f64)).await;
        while guard.checkpoint(client.op_id(), Cursor::at(cursor_key(number, 0, 0))).await.is_ok() {
            sleep(interval).await;
        }
    };
    let outage = async {
        sleep(interval * 4 / 5).await;
        network.cut(Callers::Process(std::process::id()), None);
        sleep(interval).await;
        network.cut(Callers::None, None);
    };
    let writes = guards.iter().enumerate().map(write).collect::<FuturesUnordered<_>>().count();
    let _ = tokio::join!(timeout(3 * lease, writes), outage, sleep(3 * lease));
    Ok(leave_to_expire(&guards))
}

/// Returns the number of leases that were lost.
fn leave_to_expire(guards: &[LeaseGuard]) -> usize {
    let lost = guards.iter().filter(|guard| guard.check().is_err()).count();
    guards.iter().for_each(LeaseGuard::leave_to_expire);
    lost
}

async fn count_lost(leases: usize, pressure: Pressure) -> Result<usize> {
    let mut service = Gossip::<false>::launch(&Setup::default()).await?;
    create_runs(&service.client(service.endpoints())?, leases).await?;

    let mut network = Network::default();
    let leader = service.leader().await?;
    let endpoints = match pressure {
        Pressure::Link(_) => peer_addresses(Some(&mut network), std::slice::from_ref(&leader)).await?,
        _ => service.endpoints(),
    };
    let new_client = || Client::lazy(endpoints.clone(), Options::default());
    let shared = new_client()?;
    let client = || if matches!(pressure, Pressure::KilledLeader) { new_client() } else { Ok(shared.clone()) };
    let guards = acquire(client, leases).await?;

    let lease = LeaseOptions::default().lease;
    let interval = lease / 3;
    match pressure {
        Pressure::None => {}
        Pressure::KilledLeader => {
            // The first renewals begin then.
            sleep(interval * 4 / 5).await;
            let leader = service.leader().await?;
            let servers = service.servers_mut().iter_mut();
            servers.filter(|server| server.endpoint == leader).for_each(|server| server.stop(Signal::SIGKILL));
        }
        Pressure::Link(used) => {
            let bytes: usize = guards.iter().map(|guard| renewal_bytes(guard, lease)).sum();
            network.narrow((bytes as f64 / used / interval.as_secs_f64()) as u64);
        }
    }
    sleep(3 * lease).await;

    let lost = leave_to_expire(&guards);
    if matches!(pressure, Pressure::Link(_)) {
        ensure!(service.leader().await? == leader, "the leader has changed, so the client bypassed the link");
    }
    Ok(lost)
}

fn run_of(shard: usize) -> String {
    format!("r{}", shard / SHARDS_PER_RUN)
}

async fn create_runs(client: &Client, shards: usize) -> Result<()> {
    for first in (0..shards).step_by(SHARDS_PER_RUN) {
        let specs = (first..first + SHARDS_PER_RUN).map(|number| shard(number, 0)).collect();
        client.create_run(client.op_id(), &run_of(first), Vec::new()).await?;
        client.register_shards(client.op_id(), &run_of(first), specs, true).await?;
    }
    Ok(())
}

async fn acquire(client: impl Fn() -> Result<Client, Error>, leases: usize) -> Result<Vec<LeaseGuard>> {
    let acquire = async |number| {
        LeaseGuard::acquire(&client()?, &run_of(number), &format!("s{number}"), WORKER, LeaseOptions::default()).await
    };
    Ok(stream::iter((0..leases).map(&acquire)).buffer_unordered(CONCURRENT_REQUESTS).try_collect().await?)
}

/// The size of a pipelined renewal, with the five bytes of its gRPC header.
fn renewal_bytes(guard: &LeaseGuard, lease: Duration) -> usize {
    let renewal = v1::RenewRequest {
        tenant: Options::default().tenant,
        run: guard.run().into(),
        op_id: OpId::random().to_string(),
        lease: Some(guard.lease().into()),
        lease_ms: lease.as_millis() as u64,
    };
    v1::PipelineRequest { id: 10_000, call: Some(v1::pipeline_request::Call::Renew(renewal)) }.encoded_len() + 5
}
