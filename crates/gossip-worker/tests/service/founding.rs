//! Bootstrap needs founding members with matching flags, and a node that lost its data is detected.

use std::fs;
use std::path::Path;
use std::time::Duration;

use gossip_client::{Client, Consistency, Cursor, OpId, Options};
use nix::sys::signal::Signal;

use crate::kit::{Cluster, Node, RUN, STABLE_LEADER, TEST_TIMEOUT, free_addresses, retried, until};

const LEASE: Duration = Duration::from_secs(600);
const NOW: Duration = Duration::ZERO;

fn peers(addresses: &[String]) -> String {
    (1..).zip(addresses).map(|(n, address)| format!("n{n}={address}")).collect::<Vec<_>>().join(",")
}

fn founder(folder: &Path, number: usize, addresses: &[String], flags: &[&str]) -> Node {
    let peers = peers(addresses);
    let how = [&["--peers", &peers], flags].concat();
    Node::new(folder, &format!("n{}", number + 1), &addresses[number], &how)
}

#[tokio::test]
async fn founders_with_different_flags_reject_each_other() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = free_addresses(3);
    let odd = ["--shards-per-tenant", "5"];
    let mut nodes = vec![
        founder(folder.path(), 0, &addresses, &odd),
        founder(folder.path(), 1, &addresses, &[]),
        founder(folder.path(), 2, &addresses, &[]),
    ];
    for node in &nodes {
        until("a line on both sides", async || {
            let log = node.log();
            log.contains("not founded with the same flags") && log.contains("--shards-per-tenant 5")
        })
        .await;
    }
    let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
    let client = Client::lazy(addresses.clone(), options).unwrap();
    for address in &addresses {
        let status = retried(async || client.pinned(address).status().await).await.unwrap();
        assert!(!status.ready && status.leader.is_empty(), "{status:?}");
    }
    // The node never participated, so it may start again with other flags.
    nodes[0].signal(Signal::SIGTERM);
    assert!(nodes[0].ended().success());
    nodes[0] = founder(folder.path(), 0, &addresses, &[]);
    let cluster = Cluster { nodes, client, folder };
    cluster.ready().await;
    cluster.prepare(6).await;
}

/// The same flags produce the same cluster id, but another identity.
#[tokio::test]
async fn a_folder_of_an_earlier_cluster_stops_no_other_node() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.ready().await;
    let [n1, n2, n3, old] = ["n1", "n2", "n3", "old"].map(|name| cluster.folder.path().join(name));
    cluster.nodes.iter_mut().for_each(Node::kill);
    fs::rename(&n3, &old).unwrap();
    for folder in [n1, n2] {
        fs::remove_dir_all(folder).unwrap();
    }
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.ready().await;
    cluster.prepare(1).await;
    cluster.nodes[2].kill();
    fs::remove_dir_all(&n3).unwrap();
    fs::rename(&old, &n3).unwrap();
    cluster.nodes[2].start();
    until("each side to refuse the other", async || {
        let log = cluster.nodes[2].log();
        let is_logged =
            |words: &str| log.lines().any(|line| line.contains(words) && line.contains("different clusters"));
        ["this is n1", "this is n2", "expected node 3"].into_iter().all(is_logged)
    })
    .await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(!cluster.nodes[..2].iter_mut().any(Node::has_ended), "{}", cluster.nodes[0].log());
    assert_eq!(retried(async || cluster.at(2).status().await).await.unwrap_err().reason, "CLUSTER_MISMATCH");
    cluster.client.get_run(RUN, Consistency::Linearizable).await.unwrap();
}

fn cursor(key: &str) -> Cursor {
    Cursor::at(key)
}

async fn holds(cluster: &Cluster, node: usize, key: &str) {
    until("the last acknowledged cursor", async || {
        let shard = cluster.at(node).get_shard(RUN, "s0", Consistency::Linearizable).await;
        shard.is_ok_and(|shard| shard.value.cursor.is_some_and(|cursor| cursor.key == key.as_bytes()))
    })
    .await;
}

#[tokio::test]
async fn a_founder_that_lost_its_data_does_not_participate() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let grant = cluster.client.acquire(OpId::random(), RUN, "s0", "w1", LEASE, NOW).await.unwrap();
    let write = async |cluster: &Cluster, key: &str| {
        cluster.client.checkpoint(OpId::random(), RUN, &grant.lease, cursor(key)).await.unwrap();
    };
    write(&cluster, "k1").await;
    cluster.nodes[2].kill();
    write(&cluster, "k2").await;
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    let data = cluster.folder.path().join("n1");
    fs::remove_dir_all(&data).unwrap();
    // Only n3 has recorded n1's previous folder id, and it has no record of which entries n1 acknowledged.
    cluster.nodes[2].start();
    cluster.nodes[0].start();
    let status = cluster.nodes[0].ended();
    assert_eq!(status.code(), Some(2), "{}", cluster.nodes[0].log());
    assert!(cluster.nodes[0].log().contains("the writes it acknowledged are lost"), "{}", cluster.nodes[0].log());
    cluster.nodes[1].start();
    cluster.ready().await;
    holds(&cluster, 1, "k2").await;
    holds(&cluster, 2, "k2").await;
    // If a peer responds immediately, no data folder is created.
    let _ = fs::remove_dir_all(&data);
    cluster.nodes[0].start();
    assert_eq!(cluster.nodes[0].ended().code(), Some(2), "{}", cluster.nodes[0].log());
    assert!(!data.exists(), "a refused start made the data folder");
    // Follow the error message's advice: remove the node, and add it again.
    cluster.client.remove_node("n1").await.unwrap();
    let address = cluster.nodes[0].address.clone();
    cluster.client.add_node("n1", &address).await.unwrap();
    let seeds = [cluster.nodes[1].address.clone(), cluster.nodes[2].address.clone()].join(",");
    cluster.nodes[0] = Node::new(cluster.folder.path(), "n1", &address, &["--join", &seeds]);
    cluster.ready().await;
    holds(&cluster, 0, "k2").await;
    until("a vote", async || {
        let members = cluster.client.members().await.unwrap();
        members.iter().any(|member| member.node == "n1" && member.voter)
    })
    .await;
    // A node that joined later cannot rejoin without its data either.
    cluster.nodes[0].kill();
    fs::remove_dir_all(&data).unwrap();
    cluster.nodes[0].start();
    assert_eq!(cluster.nodes[0].ended().code(), Some(2), "{}", cluster.nodes[0].log());
    assert!(!data.exists(), "a refused start made the data folder");
    write(&cluster, "k3").await;
}

/// The removal entry may never reach the paused node, because its peers close their links once they have applied it.
#[tokio::test]
async fn a_node_removed_while_paused_exits() {
    let mut cluster = Cluster::start(3, &[STABLE_LEADER]).await;
    cluster.client.transfer_leader(Some("n1")).await.unwrap();
    cluster.nodes[2].signal(Signal::SIGSTOP);
    cluster.client.remove_node("n3").await.unwrap();
    cluster.nodes[2].signal(Signal::SIGCONT);
    assert_eq!(cluster.nodes[2].ended().code(), Some(0), "{}", cluster.nodes[2].log());
}

#[tokio::test]
async fn a_removed_leader_transfers_leadership_and_exits() {
    let mut cluster = Cluster::start(3, &[]).await;
    let leader = cluster.leader().await;
    cluster.client.remove_node(&format!("n{}", leader + 1)).await.unwrap();
    assert_eq!(cluster.nodes[leader].ended().code(), Some(0), "{}", cluster.nodes[leader].log());
    cluster.prepare(1).await;
}

#[tokio::test]
async fn a_node_removed_while_down_exits_after_its_restart() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.nodes[2].kill();
    cluster.client.remove_node("n3").await.unwrap();
    cluster.nodes[2].start();
    assert_eq!(cluster.nodes[2].ended().code(), Some(0), "{}", cluster.nodes[2].log());
    assert!(cluster.nodes[2].log().contains("was removed from the cluster"), "{}", cluster.nodes[2].log());
}
