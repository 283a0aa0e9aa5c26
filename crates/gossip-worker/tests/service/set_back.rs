//! A node whose disk was rolled back to an older copy cannot cause the loss of acknowledged writes.

use std::fs;
use std::time::Duration;

use gossip_client::{Consistency, OpId, ShardStatus};
use nix::sys::signal::Signal;

use crate::damage::copy;
use crate::kit::{Cluster, RUN, until};

const LEASE: Duration = Duration::from_secs(600);

async fn term_of(cluster: &Cluster, node: usize) -> u64 {
    cluster.long_attempt_at(node).status().await.unwrap().term
}

/// Creates a new run.
async fn write(cluster: &Cluster) {
    let op = OpId::random();
    cluster.client.create_run(op, &op.to_string(), Vec::new()).await.unwrap();
}

#[tokio::test]
async fn peers_reject_a_rolled_back_folder_and_it_stays_unusable() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let data = cluster.folder.path().join("n3");
    let old = cluster.folder.path().join("old");
    cluster.nodes[2].kill();
    copy(&data, &old);
    let starts = cluster.folder.path().join("n2/starts");
    let before = fs::read(&starts).unwrap();
    cluster.nodes[2].start();
    cluster.ready().await;
    until("n2 to meet the newer n3", async || fs::read(&starts).unwrap() != before).await;

    // n2 is down while the shard is completed.
    cluster.nodes[1].kill();
    let grant = cluster.client.acquire(OpId::random(), RUN, "s0", "w", LEASE, Duration::ZERO).await.unwrap();
    cluster.client.complete(OpId::random(), RUN, &grant.lease, None).await.unwrap();
    cluster.nodes[0].kill();
    cluster.nodes[2].kill();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&old, &data).unwrap();
    cluster.nodes[1].start();
    // The node also refuses to start later, when no peer is running.
    for _ in 0..3 {
        cluster.nodes[2].start();
        assert_eq!(cluster.nodes[2].ended().code(), Some(2), "{}", cluster.nodes[2].log());
    }
    assert!(
        cluster.nodes[2].log().contains("its data folder was rolled back to an older copy"),
        "{}",
        cluster.nodes[2].log()
    );

    cluster.nodes[0].start();
    for node in 0..2 {
        until("the finished shard", async || {
            let shard = cluster.at(node).get_shard(RUN, "s0", Consistency::Linearizable).await;
            shard.is_ok_and(|shard| shard.value.status == ShardStatus::Done)
        })
        .await;
    }
}

/// A copy of a running node's folder has the same start count, so peers cannot detect it.
#[tokio::test]
async fn a_node_with_entries_that_the_majority_lost_exits_and_keeps_them() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.journaled().await;
    cluster.prepare(1).await;
    let data = cluster.folder.path().join("n3");
    let old = cluster.folder.path().join("old");
    cluster.nodes[1].kill();
    // If an election follows the copy, n2 and n3 will use its term again, and their entries are indistinguishable from
    // those of n1.
    let copy_and_write = async || {
        write(&cluster).await;
        let copied_term = term_of(&cluster, 2).await;
        if old.exists() {
            fs::remove_dir_all(&old).unwrap();
        }
        // Like a disk snapshot, the copy must show all files at one instant. Otherwise n3 rejects it as damaged.
        cluster.nodes[2].pause();
        copy(&data, &old);
        cluster.nodes[2].signal(Signal::SIGCONT);
        write(&cluster).await;
        // With this write, n1 stores that the previous one is committed.
        write(&cluster).await;
        term_of(&cluster, 0).await == copied_term
    };
    until("a copy and later writes in one term", copy_and_write).await;
    cluster.nodes[0].kill();
    cluster.nodes[2].kill();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&old, &data).unwrap();
    cluster.nodes[1].start();
    cluster.nodes[2].start();
    let serves = async || cluster.at(1).get_run(RUN, Consistency::Linearizable).await.is_ok();
    until("n2 and n3 to serve without n1", serves).await;
    cluster.nodes[0].start();
    assert_eq!(cluster.nodes[0].ended().code(), Some(3), "{}", cluster.nodes[0].log());
    assert!(
        cluster.nodes[0].log().contains("but the leader has a different entry at that index"),
        "{}",
        cluster.nodes[0].log()
    );
}
