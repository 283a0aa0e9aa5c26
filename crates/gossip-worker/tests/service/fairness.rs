//! A flood uses up only its own share of a node's limits.

use std::time::Duration;

use gossip_client::{OpId, ShardSpec};
use nix::sys::signal::Signal;
use tokio::task::JoinSet;

use crate::kit::{Cluster, RUN, STABLE_LEADER, free_addresses, scrape, until};

const LEASE: Duration = Duration::from_secs(3_600);

/// The documented limit on requests in flight.
const SLOTS: usize = 4_096;

/// Nothing commits during the flood, so the result does not depend on the machine's speed.
#[tokio::test]
#[ignore = "slow"]
async fn a_flood_of_claims_rejects_neither_holders_nor_other_tenants() {
    let clock = tempfile::NamedTempFile::new().unwrap();
    let control = clock.path().display().to_string();
    let flags = [STABLE_LEADER, "--unsafe-testing", "--clock-control", &control];
    let metrics = free_addresses(3);
    let own = |name: &str| vec!["--metrics-listen".into(), metrics[name[1..].parse::<usize>().unwrap() - 1].clone()];
    let cluster = Cluster::start_as(3, &flags, None, own).await;
    cluster.settled().await;
    let mut leases = Vec::new();
    for tenant in ["busy", "quiet"] {
        let client = cluster.client.for_tenant(tenant);
        client.create_run(OpId::random(), RUN, Vec::new()).await.unwrap();
        client
            .register_shards(OpId::random(), RUN, vec![ShardSpec::new("s", Vec::new(), Vec::new())], true)
            .await
            .unwrap();
        leases.push((tenant, client.claim(OpId::random(), RUN, "w", LEASE, Duration::ZERO).await.unwrap().lease));
    }
    let leader = cluster.leader().await;
    // With a slow clock, the leader keeps its role while its followers are paused.
    std::fs::write(clock.path(), "rate=0.01").unwrap();
    let followers = || cluster.nodes.iter().filter(|node| node.name != cluster.nodes[leader].name);
    followers().for_each(|node| node.pause());
    // Each client has its own connection.
    let connect = |tenant| cluster.long_attempt_at(leader).for_tenant(tenant);
    let in_flight = async |count: usize| {
        let line = format!("\ngossip_requests_in_flight {count}\n");
        until(&line, async || scrape(&metrics[leader]).contains(&line)).await;
    };

    let mut flood = JoinSet::new();
    for client in [connect("busy"), connect("busy")] {
        for client in std::iter::repeat_n(client, SLOTS / 2 + 50) {
            // A claim that may wait is not pipelined, so no stream's limit holds it back.
            flood.spawn(async move { client.claim(OpId::random(), RUN, "x", LEASE, Duration::from_millis(1)).await });
        }
    }
    for _ in 0..100 {
        assert_eq!(flood.join_next().await.unwrap().unwrap().unwrap_err().reason, "OVERLOADED");
    }
    in_flight(SLOTS).await;

    let mut renewals = JoinSet::new();
    for (tenant, lease) in leases {
        let client = connect(tenant);
        renewals.spawn(async move { client.renew(OpId::random(), RUN, &lease, LEASE).await });
    }
    let quiet = connect("quiet");
    let creation = tokio::spawn(async move { quiet.create_run(OpId::random(), "other", Vec::new()).await });
    in_flight(SLOTS + 3).await;

    followers().for_each(|node| node.signal(Signal::SIGCONT));
    for renewal in renewals.join_all().await {
        renewal.unwrap();
    }
    creation.await.unwrap().unwrap();
}
