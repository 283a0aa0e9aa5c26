//! A node whose disk was rolled back to an older copy cannot cause the loss of acknowledged writes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use gossip_client::{Consistency, OpId, ShardStatus};

use crate::kit::{Cluster, RUN, until};

const LEASE: Duration = Duration::from_secs(600);

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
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
    // If n2 was the leader, the copy must include the next term. Otherwise that term is used twice, and its entries are
    // indistinguishable.
    cluster.client.create_run(OpId::random(), "elected", Vec::new()).await.unwrap();
    copy(&data, &old);
    let grant = cluster.client.acquire(OpId::random(), RUN, "s0", "w", LEASE, Duration::ZERO).await.unwrap();
    cluster.client.complete(OpId::random(), RUN, &grant.lease, None).await.unwrap();
    cluster.nodes[0].kill();
    cluster.nodes[2].kill();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&old, &data).unwrap();
    cluster.nodes[1].start();
    cluster.nodes[2].start();
    until("the two to go on without it", async || cluster.at(1).get_run(RUN, Consistency::Linearizable).await.is_ok())
        .await;
    cluster.nodes[0].start();
    assert_eq!(cluster.nodes[0].ended().code(), Some(3), "{}", cluster.nodes[0].log());
    assert!(
        cluster.nodes[0].log().contains("but the leader has a different entry at that index"),
        "{}",
        cluster.nodes[0].log()
    );
}
