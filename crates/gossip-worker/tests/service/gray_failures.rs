//! Stale names and links that work in only one direction. A relay stands for a DNS name.

use std::time::Duration;

use gossip_client::{Client, OpId, Options};
use gossip_programs::link::Link;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::kit::{Cluster, Node, RUN, TEST_TIMEOUT, free_addresses, gossipctl, scrape, until};

fn peers(links: &[Link]) -> String {
    (1..).zip(links).map(|(n, link)| format!("n{n}={}", link.address())).collect::<Vec<_>>().join(",")
}

async fn is_recorded(cluster: &Cluster, node: usize, address: &str) -> bool {
    cluster.at(0).members().await.is_ok_and(|members| members[node].address == address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn stale_names_are_used_while_they_work_and_never_recorded() {
    let addresses = free_addresses(3);
    let names = [
        Link::open(&addresses[0]).await.unwrap(),
        Link::open(&addresses[1]).await.unwrap(),
        Link::open(&addresses[2]).await.unwrap(),
    ];
    let rotate = |by: usize| (0..3).for_each(|n| names[n].point_at(&addresses[(n + by) % 3]));
    let peers = peers(&names);
    let seeds = names.each_ref().map(|name| name.address().to_string()).join(",");
    let folder = tempfile::tempdir().unwrap();
    let start = |n: usize| {
        Node::new(folder.path(), &format!("n{}", n + 1), &addresses[n], &["--peers", &peers, "--join", &seeds])
    };
    let client = Client::lazy(addresses.clone(), Options { deadline: TEST_TIMEOUT, ..Options::default() }).unwrap();
    let mut cluster = Cluster { nodes: (0..3).map(start).collect(), client, folder };
    cluster.ready().await;

    cluster.nodes.iter_mut().for_each(Node::kill);
    rotate(1);
    cluster.nodes[..2].iter_mut().for_each(Node::start);
    // The others find the last node, and elect a leader, before it begins to look for them.
    tokio::time::sleep(Duration::from_secs(2)).await;
    cluster.nodes[2].start();
    cluster.ready().await;
    // The leader looks for new addresses twice a second.
    tokio::time::sleep(Duration::from_secs(1)).await;
    rotate(0);
    for (node, name) in names.iter().enumerate() {
        cluster.nodes[node].kill();
        cluster.nodes[node].start();
        cluster.ready().await;
        let log = cluster.nodes[node].log();
        assert!(!log.contains("recorded a node's new address"), "{log}");
        assert!(is_recorded(&cluster, node, &name.address().to_string()).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_advertised_name_that_resolves_late_is_recorded() {
    let mut cluster = Cluster::start(3, &[]).await;
    let name = Link::without_target().await.unwrap();
    cluster.nodes[2].restart_with(&["--advertise".into(), name.address().to_string()]);
    let has_tried = |node: &Node| node.log().contains("a peer is unreachable at its advertised address");
    until("a failed check at each peer", async || cluster.nodes[..2].iter().all(has_tried)).await;
    name.point_at(&cluster.nodes[2].address);
    until("the new address", async || is_recorded(&cluster, 2, &name.address().to_string()).await).await;
}

#[tokio::test]
async fn a_joined_node_that_moves_alone_announces_its_address() {
    let mut cluster = Cluster::start(1, &[]).await;
    let addresses = free_addresses(3);
    let seed = cluster.nodes[0].address.clone();
    for (name, address) in ["n2", "n3"].into_iter().zip(&addresses) {
        cluster.client.add_node(name, address).await.unwrap();
        cluster.nodes.push(Node::new(cluster.folder.path(), name, address, &["--join", &seed]));
        let votes =
            async |node: Client| node.members().await.is_ok_and(|all| all.iter().any(|m| m.node == name && m.voter));
        until("a vote", async || votes(cluster.client.pinned(address)).await).await;
    }
    cluster.nodes[2].kill();
    cluster.nodes[2] = Node::new(cluster.folder.path(), "n3", &addresses[2], &["--join", &seed]);
    until("the new address", async || is_recorded(&cluster, 2, &addresses[2]).await).await;
}

/// Waits until `gossipctl status` and the leader's metrics report this many healthy voters of three.
async fn expect_healthy(cluster: &Cluster, metrics: &[String], healthy: usize) {
    until("the count of gossipctl", async || {
        let endpoints = cluster.client.endpoints().to_vec();
        let output = spawn_blocking(move || gossipctl(&endpoints, &["--json", "status"])).await.unwrap();
        let status: Value = serde_json::from_slice(&output.stdout).unwrap();
        status["majority"] == json!({ "voters": 3, "healthy_voters": healthy, "may_stop_one": healthy == 3 })
    })
    .await;
    until("the leader's count", async || {
        let page = scrape(&metrics[cluster.leader().await]);
        page.contains(&format!("\ngossip_healthy_voters {healthy}\n")) && page.contains("\ngossip_voters 3\n")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_follower_that_cannot_reach_its_peers_is_reported_and_ends_its_watches() {
    let mut addresses = free_addresses(6);
    let metrics = addresses.split_off(3);
    let links = [Link::open(&addresses[0]).await.unwrap(), Link::open(&addresses[1]).await.unwrap()];
    let via = peers(&links);
    let cluster = Cluster::spawn(addresses, &["--unsafe-testing"], None, |name| {
        let node = usize::from(name.as_bytes()[1] - b'1');
        let via = (node == 2).then(|| format!("--peer-via={via}"));
        via.into_iter().chain([format!("--metrics-listen={}", metrics[node])]).collect()
    });
    cluster.ready().await;
    cluster.prepare(1).await;
    expect_healthy(&cluster, &metrics, 3).await;
    let mut watch = cluster.at(2).watch_run(RUN);
    until("a watch", async || {
        watch = cluster.at(2).watch_run(RUN);
        watch.next().await.unwrap().is_ok()
    })
    .await;

    drop(links);
    cluster.client.create_run(OpId::random(), "unseen", Vec::new()).await.unwrap();
    let ended = tokio::time::timeout(TEST_TIMEOUT, watch.next()).await.expect("the watch is still open");
    assert_eq!(ended.unwrap().unwrap_err().reason, "READ_UNCONFIRMED");
    until("a follower that has a leader but is not ready", async || {
        cluster.at(2).status().await.is_ok_and(|status| !status.ready && !status.leader.is_empty())
    })
    .await;
    expect_healthy(&cluster, &metrics, 2).await;
}
