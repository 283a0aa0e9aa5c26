//! The automatic comparison of the nodes' states.

use gossip_client::{Consistency, Reason};

use crate::kit::{RUN, gossipctl, retried, scrape, until};
use crate::status::{page_with, start};

#[tokio::test]
async fn a_quarantine_lasts_through_a_restart_until_a_majority_agrees() {
    let (mut cluster, pages) = start(3, &[]).await;
    cluster.prepare(1).await;
    cluster.settled().await;
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    let marker = cluster.folder.path().join("n1/differs");
    std::fs::write(&marker, "").unwrap();
    cluster.nodes[0].start();
    cluster.until_state(0, "differs").await;

    let node = cluster.long_attempt_at(0);
    let read = node.get_run(RUN, Consistency::Stale).await.unwrap_err();
    let backup = node.backup(Consistency::Stale).await.unwrap_err();
    for error in [read, backup] {
        assert!(error.kind() == Reason::NotLeader && error.message.contains("differs"), "{error}");
    }
    let status = || String::from_utf8(gossipctl(cluster.client.endpoints(), &["status"]).stdout).unwrap();
    until("a warning", async || status().contains("warning: n1 differs from the majority")).await;
    page_with(&pages[0], "/", "<strong>n1</strong> differs from the majority").await;
    assert!(scrape(&pages[0]).contains("\ngossip_state_differs 1"));

    cluster.nodes[1].start();
    cluster.nodes[2].start();
    cluster.until_state(0, "agrees").await;
    retried(async || node.get_run(RUN, Consistency::Linearizable).await).await.unwrap();
    until("the removal of the marker", async || !marker.exists()).await;
}

#[cfg(feature = "mutants")]
mod mutants {
    use super::*;
    use crate::kit::Cluster;

    /// Three nodes that agree until the first run is created. The test chooses n2, which will differ, as the leader.
    async fn cluster_with_bug() -> Cluster {
        let flags = ["--unsafe-testing", "--mutant=entry-applied-differently", "--compare-interval-s=2"];
        let cluster = Cluster::start(3, &flags).await;
        cluster.settled().await;
        retried(async || cluster.client.transfer_leader(Some("n2")).await).await.unwrap();
        cluster
    }

    #[tokio::test]
    async fn a_leader_that_differs_is_found_and_its_clients_move_on() {
        let cluster = cluster_with_bug().await;
        cluster.prepare(1).await;
        cluster.until_state(1, "differs").await;
        assert_ne!(cluster.leader().await, 1);
        cluster.client.get_run(RUN, Consistency::Stale).await.unwrap();
        cluster.client.create_run(cluster.client.op_id(), "next", Vec::new()).await.unwrap();
        until("the marker", async || cluster.folder.path().join("n2/differs").exists()).await;
        until("an error", async || cluster.nodes[1].log().contains("ERROR")).await;
    }

    #[tokio::test]
    async fn without_an_agreeing_majority_both_nodes_keep_serving() {
        let mut cluster = cluster_with_bug().await;
        cluster.nodes[2].kill();
        cluster.prepare(1).await;
        cluster.until_state(0, "disputed").await;
        cluster.until_state(1, "disputed").await;
        cluster.ready().await;

        cluster.nodes[2].start();
        cluster.until_state(0, "agrees").await;
        cluster.until_state(1, "differs").await;
    }
}
