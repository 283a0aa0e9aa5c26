//! Address changes.

use gossip_client::{Client, Consistency, OpId, Options};
use nix::sys::signal::Signal;

use crate::kit::{Cluster, Node, RUN, TEST_TIMEOUT, free_addresses, until};

fn peers(addresses: &[String]) -> String {
    (1..).zip(addresses).map(|(n, address)| format!("n{n}={address}")).collect::<Vec<_>>().join(",")
}

fn addresses(cluster: &Cluster) -> Vec<String> {
    cluster.nodes.iter().map(|node| node.address.clone()).collect()
}

fn stop(cluster: &mut Cluster, node: usize) {
    cluster.nodes[node].signal(Signal::SIGTERM);
    assert!(cluster.nodes[node].ended().success(), "{}", cluster.nodes[node].log());
}

/// Waits until every node reports these addresses.
async fn know(cluster: &Cluster, addresses: &[String]) {
    for node in 0..cluster.nodes.len() {
        until("the new addresses", async || {
            let members = cluster.at(node).members().await.unwrap_or_default();
            members.iter().map(|member| &member.address).eq(addresses)
        })
        .await;
    }
}

#[tokio::test]
async fn a_node_is_reached_at_its_newly_advertised_address() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let before = peers(&addresses(&cluster));
    for node in [2, 0] {
        stop(&mut cluster, node);
        let address = free_addresses(1).remove(0);
        let name = cluster.nodes[node].name.clone();
        let folder = cluster.folder.path().to_path_buf();
        cluster.nodes[node] = Node::new(&folder, &name, &address, &["--peers", &before, "--advertise", &address]);
        cluster.ready().await;
        know(&cluster, &addresses(&cluster)).await;
    }
    // The new address persists without the flag, because it is in the log.
    cluster.nodes[1].kill();
    cluster.nodes[1].start();
    cluster.ready().await;
    cluster.client.create_run(OpId::random(), "after", Vec::new()).await.unwrap();
}

#[tokio::test]
async fn a_founder_can_advertise_another_address_at_its_first_start() {
    let folder = tempfile::tempdir().unwrap();
    let entries = free_addresses(3);
    let third = free_addresses(1).remove(0);
    let peers = peers(&entries);
    let nodes = vec![
        Node::new(folder.path(), "n1", &entries[0], &["--peers", &peers]),
        Node::new(folder.path(), "n2", &entries[1], &["--peers", &peers]),
        Node::new(folder.path(), "n3", &third, &["--peers", &peers, "--advertise", &third]),
    ];
    let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
    let client = Client::lazy(entries[..2].to_vec(), options).unwrap();
    let cluster = Cluster { nodes, client, folder };
    cluster.ready().await;
    know(&cluster, &addresses(&cluster)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn all_addresses_may_change_at_once() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let seeds = addresses(&cluster).join(",");
    let fourth = free_addresses(1).remove(0);
    cluster.client.add_node("n4", &fourth).await.unwrap();
    cluster.nodes.push(Node::new(cluster.folder.path(), "n4", &fourth, &["--join", &seeds]));
    cluster.ready().await;
    until("a vote", async || cluster.client.members().await.is_ok_and(|all| all.iter().all(|member| member.voter)))
        .await;
    for round in 0..2 {
        (0..4).for_each(|node| cluster.nodes[node].kill());
        let now = free_addresses(4);
        let peers = peers(&now[..3]);
        let seeds = now[..3].join(",");
        for (node, address) in now.iter().enumerate() {
            let how = if node < 3 { ["--peers", &peers] } else { ["--join", &seeds] };
            cluster.nodes[node] = Node::new(cluster.folder.path(), &format!("n{}", node + 1), address, &how);
        }
        let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
        cluster.client = Client::lazy(now.clone(), options).unwrap();
        cluster.ready().await;
        assert_eq!(cluster.client.get_run(RUN, Consistency::Linearizable).await.unwrap().value.roots, 1);
        cluster.client.create_run(OpId::random(), &format!("after-{round}"), Vec::new()).await.unwrap();
        know(&cluster, &now).await;
    }
}

/// The late founder knows none of the others' new addresses. They know its address, or it knows that of a follower.
#[tokio::test]
#[ignore = "slow"]
async fn a_late_node_finds_a_cluster_that_has_moved() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;

    for is_called in [true, false] {
        let before = addresses(&cluster);
        (0..3).for_each(|node| cluster.nodes[node].kill());
        let now = free_addresses(3);
        let folder = cluster.folder.path().to_path_buf();
        let moved = peers(&[before[0].clone(), now[1].clone(), now[2].clone()]);
        let seed = if is_called { &now[0] } else { &before[0] };
        for node in [1, 2] {
            let flags = ["--peers", &moved, "--join", seed];
            cluster.nodes[node] = Node::new(&folder, &format!("n{}", node + 1), &now[node], &flags);
        }
        let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
        cluster.client = Client::lazy(now.clone(), options).unwrap();
        let leader = cluster.client.transfer_leader(Some("n2")).await.unwrap();
        assert_eq!(leader, "n2");

        let old_peers = peers(&before);
        let seed = if is_called { &before[1] } else { &now[2] };
        let flags = ["--peers", &old_peers, "--advertise", &now[0], "--join", seed];
        cluster.nodes[0] = Node::new(&folder, "n1", &now[0], &flags);
        cluster.ready().await;
        know(&cluster, &now).await;
    }
}
