//! Leader changes in a cluster of three nodes lose no acknowledged write.

use std::time::Duration;

use gossip_client::{Client, Consistency, Cursor, OpId};
use nix::sys::signal::Signal;
use tokio::task::JoinSet;

use crate::kit::{Cluster, RUN, STABLE_LEADER, retried, until};

const LEASE: Duration = Duration::from_secs(60);
const NOW: Duration = Duration::ZERO;

async fn cursor_of(cluster: &Cluster, node: usize) -> Option<Vec<u8>> {
    let shard = retried(async || cluster.at(node).get_shard(RUN, "s0", Consistency::Linearizable).await).await.ok()?;
    shard.value.cursor.map(|cursor| cursor.key)
}

#[tokio::test]
async fn every_node_answers_reads_and_only_the_leader_writes() {
    let cluster = Cluster::start(3, &[STABLE_LEADER]).await;
    cluster.prepare(1).await;
    let leader = cluster.leader().await;
    for node in 0..3 {
        let client = cluster.long_attempt_at(node);
        let read = client.get_run(RUN, Consistency::Linearizable).await.unwrap();
        assert_eq!(read.value.roots, 1);
        let tried = client.create_run(OpId::random(), &format!("by-{node}"), Vec::new()).await;
        match tried {
            Ok(_) => assert_eq!(node, leader),
            Err(error) => {
                assert_eq!((error.reason.as_str(), error.definite), ("NOT_LEADER", true));
                assert_eq!(error.metadata["leader-address"], cluster.nodes[leader].address);
            }
        }
    }
}

#[tokio::test]
async fn kill_9_of_one_and_of_all_loses_nothing_acknowledged() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let grant = cluster.client.acquire(OpId::random(), RUN, "s0", "w1", LEASE, NOW).await.unwrap();
    for round in 0..6 {
        let key = format!("k{round}").into_bytes();
        let victims: Vec<usize> = if round % 3 == 2 { vec![0, 1, 2] } else { vec![cluster.leader().await] };
        cluster.client.checkpoint(OpId::random(), RUN, &grant.lease, Cursor::at(key.clone())).await.unwrap();
        victims.iter().for_each(|&victim| cluster.nodes[victim].kill());
        victims.iter().for_each(|&victim| cluster.nodes[victim].start());
        cluster.ready().await;
        for node in 0..3 {
            until("the cursor", async || cursor_of(&cluster, node).await.as_deref() == Some(&key)).await;
        }
    }
}

#[tokio::test]
async fn a_leader_transfers_leadership_on_shutdown() {
    let mut cluster = Cluster::start(3, &[STABLE_LEADER]).await;
    cluster.prepare(1).await;
    let grant = cluster.client.acquire(OpId::random(), RUN, "s0", "w1", LEASE, NOW).await.unwrap();
    let leader = cluster.leader().await;
    let before = retried(async || cluster.at(leader).status().await).await.unwrap().term;
    cluster.nodes[leader].signal(Signal::SIGTERM);
    cluster.client.checkpoint(OpId::random(), RUN, &grant.lease, Cursor::at("k")).await.unwrap();
    assert!(cluster.nodes[leader].ended().success(), "{}", cluster.nodes[leader].log());
    assert!(cluster.nodes[leader].log().contains("no longer the leader: a transfer was requested"));

    let other = cluster.leader().await;
    // The term rose by exactly one, so there was no contested election.
    assert_eq!(retried(async || cluster.at(other).status().await).await.unwrap().term, before + 1);
    assert_eq!(cursor_of(&cluster, other).await.as_deref(), Some(&b"k"[..]));
}

#[tokio::test]
async fn leadership_is_transferred_to_the_named_node() {
    let cluster = Cluster::start(3, &[STABLE_LEADER]).await;
    for target in ["n1", "n2", "n3", "n1"] {
        assert_eq!(cluster.client.transfer_leader(Some(target)).await.unwrap(), target);
        until("the new leader", async || cluster.nodes[cluster.leader().await].name == target).await;
    }
    let unknown = cluster.client.transfer_leader(Some("n9")).await.unwrap_err();
    assert_eq!(unknown.reason, "BAD_CHANGE");
}

#[tokio::test]
async fn a_leader_does_not_redirect_to_itself_during_a_transfer() {
    let cluster = Cluster::start(3, &[STABLE_LEADER]).await;
    let leader = cluster.leader().await;
    let client = cluster.long_attempt_at(leader);
    let first_redirect = async |client: Client| loop {
        let error = client.start_run(OpId::random(), "missing").await.unwrap_err();
        if error.reason == "NOT_LEADER" {
            return error;
        }
    };

    let writers: JoinSet<_> = (0..16).map(|_| first_redirect(client.clone())).collect();
    cluster.client.transfer_leader(None).await.unwrap();
    for redirect in writers.join_all().await {
        assert_ne!(redirect.leader_address(), Some(&cluster.nodes[leader].address[..]), "{redirect}");
    }
}
