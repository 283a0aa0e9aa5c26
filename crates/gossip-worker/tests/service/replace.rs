//! A founding member that lost its data rejoins with its original flags, once an operator has replaced it.

use std::fs;

use gossip_client::{Client, Options};

use crate::kit::{Cluster, Node, TEST_TIMEOUT, free_addresses, gossipctl, retried, until};

/// Three founding members as in a StatefulSet, with the same `--peers` and `--join`.
async fn pods() -> Cluster {
    let folder = tempfile::tempdir().unwrap();
    let addresses = free_addresses(3);
    let peers: Vec<_> = (1..).zip(&addresses).map(|(n, address)| format!("n{n}={address}")).collect();
    let peers = peers.join(",");
    let seeds = addresses.join(",");
    let how = ["--peers", &peers, "--join", &seeds];
    let nodes = (1..).zip(&addresses).map(|(n, address)| Node::new(folder.path(), &format!("n{n}"), address, &how));
    let nodes: Vec<_> = nodes.collect();
    let client = Client::lazy(addresses, Options { deadline: TEST_TIMEOUT, ..Options::default() }).unwrap();
    let cluster = Cluster { nodes, client, folder };
    cluster.ready().await;
    cluster
}

async fn replaced(cluster: &Cluster) {
    let waits = async || cluster.nodes[2].log().contains("joins once it is replaced");
    until("n3 to wait", waits).await;
    let endpoints = &cluster.client.endpoints()[..2];
    let done = gossipctl(endpoints, &["replace", "n3"]);
    assert!(done.status.success(), "{done:?}");
    cluster.ready().await;
    until("a vote", async || {
        let members = cluster.client.members().await.unwrap();
        members.iter().any(|member| member.node == "n3" && member.voter)
    })
    .await;
}

#[tokio::test]
async fn a_pod_without_its_volume_comes_back_with_the_same_flags() {
    let mut cluster = pods().await;
    cluster.prepare(3).await;
    let endpoints = cluster.client.endpoints().to_vec();
    let runs = gossipctl(&endpoints[..1], &["replace", "n3"]);
    assert_eq!(runs.status.code(), Some(1), "{runs:?}");
    assert!(String::from_utf8(runs.stderr).unwrap().contains("n3 is running and has its data"));

    cluster.nodes[2].kill();
    fs::remove_dir_all(cluster.folder.path().join("n3")).unwrap();
    cluster.nodes[2].start();
    replaced(&cluster).await;
    // From now on, the node's data folder determines its identity.
    for node in 0..3 {
        cluster.nodes[node].kill();
        cluster.nodes[node].start();
        cluster.ready().await;
    }
}

#[tokio::test]
async fn a_founder_that_restarts_empty_while_its_peers_are_down_is_detected_later() {
    let mut cluster = pods().await;
    cluster.nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(cluster.folder.path().join("n3")).unwrap();
    cluster.nodes[2].start();
    until("the restart of n3", async || cluster.at(2).status().await.is_ok()).await;
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    assert_eq!(cluster.nodes[2].ended().code(), Some(2), "{}", cluster.nodes[2].log());
    cluster.nodes[2].start();
    replaced(&cluster).await;
}

#[tokio::test]
async fn a_replaced_node_explains_its_exit_and_is_no_longer_dialed_under_its_old_id() {
    let mut cluster = pods().await;
    cluster.nodes[2].kill();
    let done = gossipctl(&cluster.client.endpoints()[..2], &["replace", "n3", "--timeout", "60s"]);
    assert!(done.status.success(), "{done:?}");
    cluster.nodes[2].start();
    assert_eq!(cluster.nodes[2].ended().code(), Some(0));
    let log = cluster.nodes[2].log();
    assert!(log.contains("move the folder aside and start the node with --join"), "{log}");

    fs::remove_dir_all(cluster.folder.path().join("n3")).unwrap();
    for index in 0..2 {
        let is_current = async || {
            retried(async || cluster.at(index).members().await).await.unwrap().iter().any(|member| member.node_id == 4)
        };
        until("the new member list", is_current).await;
    }
    cluster.nodes[2].start();
    cluster.ready().await;
    // The new node logs a rejection if any node still dials its predecessor.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    let log = cluster.nodes[2].log();
    assert!(!log.contains("expected node 3"), "{log}");
}
