//! Multi-step operations complete even if a process is killed midway, or the link is slow.

use std::process::Stdio;
use std::time::{Duration, Instant};

use gossip_client::{Consistency, OpId, ShardSpec};
use gossip_programs::link::{Link, LinkState, Rule};
use nix::sys::signal::Signal;
use sha2::{Digest, Sha256};
use tokio::time::sleep;

use crate::kit::{Cluster, Node, RUN, TEST_TIMEOUT, free_addresses, gossipctl, gossipctl_command, retried, until};
use crate::membership::Load;

async fn until_voter(cluster: &Cluster, name: &str) {
    let is_voter = async || cluster.client.members().await.unwrap().iter().any(|m| m.node == name && m.voter);
    until("a vote", is_voter).await;
}

/// Kills and restarts nodes after a delay that grows by a third each time, so that the kills hit different steps.
async fn kill_repeatedly(nodes: &mut [Node]) {
    let mut delay = Duration::from_millis(2);
    while delay < Duration::from_secs(1) {
        sleep(delay).await;
        for node in &mut *nodes {
            assert!(!node.has_ended(), "killed at {delay:?}:\n{}", node.log());
            node.kill();
            node.start();
        }
        delay += delay / 3;
    }
}

/// Adds n2, and starts it where the leader cannot reach it. Returns once it has stored its identity and was killed.
async fn join_without_snapshot(cluster: &Cluster) -> String {
    let [address, unreachable] = free_addresses(2).try_into().unwrap();
    cluster.client.add_node("n2", &address).await.unwrap();
    let flags = ["--join", &cluster.nodes[0].address, "--advertise", &address];
    let node = Node::new(cluster.folder.path(), "n2", &unreachable, &flags);
    until("its start", async || node.log().contains("starting")).await;
    address
}

#[tokio::test]
async fn a_node_that_restarts_before_its_first_snapshot_catches_up() {
    let cluster = Cluster::start(1, &[]).await;
    let address = join_without_snapshot(&cluster).await;
    let _n2 = Node::new(cluster.folder.path(), "n2", &address, &["--join", &cluster.nodes[0].address]);
    until_voter(&cluster, "n2").await;
}

#[tokio::test]
async fn a_node_that_moves_before_its_first_snapshot_catches_up() {
    let cluster = Cluster::start(1, &[]).await;
    join_without_snapshot(&cluster).await;
    let address = free_addresses(1).remove(0);
    let flags = ["--join", &cluster.nodes[0].address, "--advertise", &address];
    let _n2 = Node::new(cluster.folder.path(), "n2", &address, &flags);
    until_voter(&cluster, "n2").await;
}

#[tokio::test]
async fn a_node_that_was_removed_before_its_first_snapshot_exits() {
    let cluster = Cluster::start(1, &[]).await;
    let address = join_without_snapshot(&cluster).await;
    cluster.client.remove_node("n2").await.unwrap();
    let mut n2 = Node::new(cluster.folder.path(), "n2", &address, &["--join", &cluster.nodes[0].address]);
    assert!(n2.ended().success() && n2.log().contains("was removed"), "{}", n2.log());
}

#[tokio::test]
#[ignore = "slow"]
async fn bootstrap_level_change_and_join_survive_repeated_kills() {
    let mut addresses = free_addresses(4);
    let fourth = addresses.remove(3);
    let mut cluster = Cluster::spawn(addresses.clone(), &[], None, |_| Vec::new());
    kill_repeatedly(&mut cluster.nodes).await;
    cluster.ready().await;
    cluster.prepare(100).await;
    until("the level", async || cluster.client.status().await.unwrap().level > 0).await;

    cluster.client.add_node("n4", &fourth).await.unwrap();
    cluster.nodes.push(Node::new(cluster.folder.path(), "n4", &fourth, &["--join", &addresses.join(",")]));
    kill_repeatedly(&mut cluster.nodes[3..]).await;
    until_voter(&cluster, "n4").await;
    cluster.ready().await;
    assert_eq!(retried(async || cluster.at(3).get_run(RUN, Consistency::Stale).await).await.unwrap().value.roots, 100);
}

#[tokio::test]
async fn the_level_change_survives_a_kill_at_each_file_that_it_writes() {
    for created in ["identity.new", "journal", "journal/*"] {
        let mut cluster = Cluster::spawn(free_addresses(1), &["--hold-level", "0"], None, |_| Vec::new());
        cluster.nodes[0].init();
        cluster.prepare(100).await;
        let address = cluster.nodes.remove(0).address.clone();
        let data = cluster.folder.path().join("n1");
        let mut node = Node::new(cluster.folder.path(), "n1", &address, &["--peers", &format!("n1={address}")]);
        // The log is migrated to the journal format on the first write at the new cluster level.
        let endpoints = [address];
        let mut writer = gossipctl_command(&endpoints, &["check"]).stdout(Stdio::null()).spawn().unwrap();
        let has_segment = || std::fs::read_dir(data.join("journal")).is_ok_and(|mut files| files.next().is_some());
        let started = Instant::now();
        while !data.join(created).exists() && !has_segment() {
            assert!(started.elapsed() < TEST_TIMEOUT, "no {created}: {}", node.log());
            std::thread::yield_now();
        }
        node.kill();
        writer.kill().unwrap();
        writer.wait().unwrap();

        node.start();
        cluster.nodes.push(node);
        cluster.journaled().await;
        let is_marked = async || !std::fs::read_to_string(data.join("identity")).unwrap().contains("\"format\": 2,");
        until("the level in the identity file", is_marked).await;
        assert_eq!(cluster.client.get_run(RUN, Consistency::Linearizable).await.unwrap().value.roots, 100);
        cluster.nodes[0].signal(Signal::SIGTERM);
        assert!(cluster.nodes[0].ended().success());
        let mut names: Vec<_> = std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["LOCK", "db", "identity", "journal", "starts", "witness"], "killed at {created}");
    }
}

#[tokio::test]
async fn repeating_replace_finishes_one_that_was_killed_after_the_removal() {
    let mut cluster = Cluster::start(3, &[]).await;
    for index in 0..2 {
        let knows_n3 = async || {
            let members = retried(async || cluster.at(index).members().await).await.unwrap();
            members.iter().any(|member| member.node == "n3" && !member.facts.is_empty())
        };
        until("the gossip", knows_n3).await;
    }
    let address = cluster.nodes.pop().unwrap().address.clone();
    std::fs::remove_dir_all(cluster.folder.path().join("n3")).unwrap();
    // The op id of the removal must stay the same, so that a newer gossipctl can complete the operation.
    let cluster_id = retried(async || cluster.at(0).status().await).await.unwrap().cluster_id;
    let hash = Sha256::digest(format!("replace node 3 of cluster {cluster_id}"));
    let op = gossip_client::OpId::again(u128::from_be_bytes(*hash.first_chunk().unwrap()));
    cluster.client.remove_node_under(op, "n3").await.unwrap();
    let endpoints = &cluster.client.endpoints()[..2];
    assert_eq!(gossipctl(endpoints, &["replace", "n33"]).status.code(), Some(1));
    let replaced = gossipctl(endpoints, &["replace", "n3"]);
    assert!(replaced.status.success(), "{replaced:?}");
    let _n3 = Node::new(cluster.folder.path(), "n3", &address, &["--join", &endpoints.join(",")]);
    until_voter(&cluster, "n3").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_snapshot_arrives_over_a_slow_link_while_the_leader_keeps_writing() {
    let cluster = Cluster::start(1, &["--snapshot-entries", "100"]).await;
    cluster.prepare(1).await;
    let shard = |n: u8| ShardSpec { metadata: vec![n; 16 << 10], ..ShardSpec::new(format!("s{n}"), [n], [n + 1]) };
    cluster.client.create_run(OpId::random(), "large", Vec::new()).await.unwrap();
    cluster.client.register_shards(OpId::random(), "large", (0..200).map(shard).collect(), true).await.unwrap();

    let address = free_addresses(1).remove(0);
    let link = Link::open(&address).await.unwrap();
    link.set(Rule::both(LinkState::Throttle(500_000)));
    cluster.client.add_node("n2", &link.address().to_string()).await.unwrap();
    let flags = ["--join", &cluster.nodes[0].address, "--advertise", &link.address().to_string()];
    let _n2 = Node::new(cluster.folder.path(), "n2", &address, &flags);
    until("the transfer", async || cluster.nodes[0].log().contains("sending a snapshot")).await;
    // Write more than a quarter of the state's size, which would normally trigger a new snapshot.
    cluster.client.create_run(OpId::random(), "later", Vec::new()).await.unwrap();
    cluster.client.register_shards(OpId::random(), "later", (0..60).map(shard).collect(), true).await.unwrap();
    let load = Load::start(&cluster).await;
    load.more(300).await;
    load.stop().await;

    let n2 = cluster.client.pinned(&address);
    until("the catch-up", async || n2.get_run("later", Consistency::Stale).await.is_ok()).await;
}
