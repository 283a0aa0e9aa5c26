//! The fence offset: every node of a cluster has the same one, and a new cluster or leader has a higher one.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use gossip_client::{Client, Consistency, LeaseOptions, LeaseRef, OpId, Options};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::kit::{Cluster, Node, RUN, TEST_TIMEOUT, free_addresses, gossipctl, program, until};

const LEASE: Duration = Duration::from_secs(600);

/// The offset that each node reports.
async fn offsets(cluster: &Cluster) -> Vec<u64> {
    let mut offsets = Vec::new();
    for client in (0..cluster.nodes.len()).map(|node| cluster.at(node)) {
        until("a listing", async || client.list_shards(RUN, None, None, 0, Consistency::Linearizable).await.is_ok())
            .await;
        offsets.push(client.fence_offset());
    }
    offsets
}

#[tokio::test]
async fn founders_new_members_and_restarted_nodes_have_the_same_offset() {
    // At this level, no leader raises the offset.
    let mut cluster = Cluster::start(3, &["--hold-level=4"]).await;
    cluster.prepare(1).await;
    let offset = offsets(&cluster).await[0];
    assert!((1 << 50..1 << 53).contains(&offset), "{offset}");

    let address = free_addresses(1).remove(0);
    cluster.client.add_node("n4", &address).await.unwrap();
    let seed = cluster.nodes[0].address.clone();
    cluster.nodes.push(Node::new(cluster.folder.path(), "n4", &address, &["--join", &seed]));
    assert_eq!(offsets(&cluster).await, [offset; 4]);
    for node in &mut cluster.nodes {
        node.kill();
        node.start();
    }
    assert_eq!(offsets(&cluster).await, [offset; 4]);

    // A restore without a usable clock starts from the header.
    let file = cluster.folder.path().join("backup");
    assert!(gossipctl(cluster.client.endpoints(), &["backup", file.to_str().unwrap()]).status.success());
    assert_eq!(gossip_common::backup::head(&std::fs::read(file).unwrap()).unwrap().0.fence_offset, offset);
}

#[tokio::test]
async fn a_grant_keeps_its_storage_fence_when_a_new_leader_raises_the_offset() {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    let client = cluster.client.clone();
    let acquire = async |op| client.acquire(op, RUN, "s0", "w", LEASE, Duration::ZERO).await.unwrap();
    let first_op = OpId::random();
    let first = acquire(first_op).await;
    client.release(OpId::random(), RUN, &first.lease).await.unwrap();
    let second = acquire(OpId::random()).await;
    let lock = client.lock_with("nightly", "w", LeaseOptions::lease(LEASE)).await.unwrap();

    cluster.nodes[0].restart_with(&[]);
    assert_eq!(client.storage_fence(&acquire(first_op).await), client.storage_fence(&first));
    let locks = client.list_locks(None, 0, Consistency::Linearizable).await.unwrap();
    assert_eq!(locks.value.items[0].storage_fence, lock.fence());

    let lease = LeaseRef { fence: client.storage_fence(&second), ..second.lease.clone() };
    client.release(OpId::random(), RUN, &lease).await.unwrap();
    assert!(acquire(OpId::random()).await.fence_offset > second.fence_offset);
}

#[tokio::test]
async fn fences_rise_after_all_folders_were_reverted() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.settled().await;
    let folders = ["n1", "n2", "n3"].map(|name| cluster.folder.path().join(name));
    cluster.nodes.iter_mut().for_each(Node::kill);
    for folder in &folders {
        assert!(
            Command::new("cp").arg("-a").arg(folder).arg(folder.with_extension("copy")).status().unwrap().success()
        );
    }

    cluster.nodes.iter_mut().for_each(Node::start);
    let mut forgotten = 0;
    for _ in 0..3 {
        let lock = cluster.client.lock("nightly").await.unwrap();
        forgotten = lock.fence();
        lock.release().await.unwrap();
    }

    cluster.nodes.iter_mut().for_each(Node::kill);
    for folder in &folders {
        fs::remove_dir_all(folder).unwrap();
        fs::rename(folder.with_extension("copy"), folder).unwrap();
    }
    cluster.nodes.iter_mut().for_each(Node::start);
    assert!(cluster.client.lock("nightly").await.unwrap().fence() > forgotten);
}

#[tokio::test]
async fn a_write_accepts_the_fence_with_or_without_the_offset_but_no_other() {
    let cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    let client = &cluster.client;
    let mut lease = client.acquire(OpId::random(), RUN, "s0", "w", LEASE, Duration::ZERO).await.unwrap().lease;
    let offset = client.fence_offset();
    for (fence, is_accepted) in [(1, true), (offset + 1, true), (offset, false), (offset + 2, false), (2, false)] {
        lease.fence = fence;
        assert_eq!(client.renew(OpId::random(), RUN, &lease, LEASE).await.is_ok(), is_accepted, "{fence}");
    }
}

#[tokio::test]
async fn dev_keeps_its_runs_in_a_data_folder() {
    let folder = tempfile::tempdir().unwrap();
    let mut offsets = Vec::new();
    for is_first in [true, false] {
        let mut command = program();
        command
            .args(["dev", "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0", "--data"])
            .arg(folder.path().join("data"));
        let mut dev = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines().map_while(Result::ok);
        let address = lines.find_map(|line| Some(line.split_once("GOSSIP_ENDPOINTS=")?.1.to_string())).unwrap();
        let client = Client::lazy(vec![address], Options { deadline: TEST_TIMEOUT, ..Options::default() }).unwrap();
        let created = client.create_run(OpId::random(), RUN, Vec::new()).await;
        let listed = client.list_shards(RUN, None, None, 0, Consistency::Linearizable).await;
        kill(Pid::from_raw(dev.id().cast_signed()), Signal::SIGTERM).unwrap();
        assert!(dev.wait().unwrap().success() && listed.is_ok(), "{listed:?}");
        assert_eq!(created.err().map(|error| error.reason), (!is_first).then(|| "RUN_EXISTS".into()));
        offsets.push(client.fence_offset());
    }
    assert!(offsets[0] > 0 && offsets[0] <= offsets[1], "{offsets:?}");
}
