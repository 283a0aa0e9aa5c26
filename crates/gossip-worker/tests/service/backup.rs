//! Backup and restore. Workers of the original cluster must not be able to write to the restored one.

use std::fs;
use std::path::Path;
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use gossip_client::{Client, Consistency, Cursor, LeaseRef, OpId, Options, ShardSpec};

use crate::kit::{Cluster, Node, RUN, TEST_TIMEOUT, free_addresses, gossipctl, retried, run_to_end, until};
use crate::membership::Load;

const LEASE: Duration = Duration::from_secs(600);

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn micros() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_micros().try_into().unwrap()
}

fn restore(file: &Path, data: &Path, id: &str, peers: &str, more: &[&str]) -> Output {
    run_to_end(&[&["restore", text(file), "--data", text(data), "--id", id, "--peers", peers], more].concat())
}

/// Restores a cluster of `count` nodes from a backup, with data folders under `folder`.
pub(crate) async fn restored(file: &Path, folder: tempfile::TempDir, count: usize, more: &[&str]) -> Cluster {
    let addresses = free_addresses(count);
    let peers: Vec<_> = (1..).zip(&addresses).map(|(n, address)| format!("n{n}={address}")).collect();
    let peers = peers.join(",");
    let start = |(n, address): (usize, &String)| {
        let name = format!("n{n}");
        let made = restore(file, &folder.path().join(&name), &name, &peers, more);
        assert!(made.status.success(), "{made:?}");
        Node::new(folder.path(), &name, address, &["--peers", &peers])
    };
    let nodes: Vec<_> = (1..).zip(&addresses).map(start).collect();
    let client = Client::lazy(addresses, Options { deadline: TEST_TIMEOUT, ..Options::default() }).unwrap();
    let cluster = Cluster { nodes, client, folder };
    cluster.ready().await;
    cluster
}

async fn cursor(cluster: &Cluster, node: usize) -> Vec<u8> {
    let shard = retried(async || cluster.at(node).get_shard(RUN, "s0", Consistency::Linearizable).await).await.unwrap();
    shard.value.cursor.unwrap().key
}

#[tokio::test]
#[ignore = "slow"]
async fn a_cluster_is_restored_from_a_backup_taken_under_load() {
    let mut lost = Cluster::start(3, &["--snapshot-entries", "200"]).await;
    lost.prepare(1).await;
    let key = |n: u32| if n == 0 || n == 500 { String::new() } else { format!("{n:03}") };
    let shards = (0..500).map(|n| ShardSpec::new(format!("s{n}"), key(n), key(n + 1))).collect();
    lost.client.create_run(OpId::random(), "many", Vec::new()).await.unwrap();
    lost.client.register_shards(OpId::random(), "many", shards, true).await.unwrap();
    let load = Load::start(&lost).await;
    load.more(50).await;
    let files = tempfile::tempdir().unwrap();
    let mut before = Vec::new();
    for node in 0..3 {
        before = cursor(&lost, node).await;
        let file = files.path().join(format!("b{node}"));
        let taken = gossipctl(&[lost.nodes[node].address.clone()], &["backup", text(&file)]);
        assert!(taken.status.success(), "{taken:?}");
        assert!(String::from_utf8(taken.stdout).unwrap().contains(": 2 runs with 501 shards, as of entry "));
    }
    load.more(50).await;
    let last = load.stop().await;
    let old = lost.client.get_shard(RUN, "s0", Consistency::Linearizable).await.unwrap().value;
    let after = lost.client.claim(OpId::random(), "many", "w9", LEASE, Duration::ZERO).await.unwrap();
    lost.nodes.iter_mut().for_each(Node::kill);

    let file = files.path().join("b2");
    let started = micros();
    let cluster = restored(&file, tempfile::tempdir().unwrap(), 3, &[]).await;
    for node in 0..3 {
        let found = cursor(&cluster, node).await;
        assert!(before <= found && found <= last, "{found:?} is not from between {before:?} and {last:?}");
    }
    // Two workers of the original cluster: one with a lease from before the backup, and one with a later lease.
    let held = LeaseRef { shard: "s0".into(), worker: "w1".into(), fence: old.fence };
    for (run, lease) in [(RUN, held), ("many", after.lease.clone())] {
        for node in 0..3 {
            let client = cluster.long_attempt_at(node);
            let late = client.checkpoint(OpId::random(), run, &lease, Cursor::at("z")).await.unwrap_err();
            assert!(matches!(&late.reason[..], "FENCE_MISMATCH" | "NOT_LEADER"), "{late}");
        }
        let late = cluster.client.checkpoint(OpId::random(), run, &lease, Cursor::at("z")).await.unwrap_err();
        assert_eq!(late.reason, "FENCE_MISMATCH");
    }
    let grant = cluster.client.acquire(OpId::random(), RUN, "s0", "w1", LEASE, Duration::ZERO).await.unwrap();
    assert!((started..micros()).contains(&grant.lease.fence), "{grant:?}");

    // The restored cluster is lost too, and the same backup is restored again.
    drop(cluster);
    let third = restored(&file, tempfile::tempdir().unwrap(), 1, &["--times", "2"]).await;
    let late = third.client.checkpoint(OpId::random(), RUN, &grant.lease, Cursor::at("z")).await.unwrap_err();
    assert_eq!(late.reason, "FENCE_MISMATCH");
    let next = third.client.acquire(OpId::random(), RUN, "s0", "w1", LEASE, Duration::ZERO).await.unwrap();
    assert!(next.lease.fence > grant.lease.fence);
}

#[tokio::test]
#[ignore = "slow"]
async fn one_folder_is_enough_when_the_majority_is_lost() {
    let mut lost = Cluster::start(3, &[]).await;
    lost.prepare(1).await;
    let load = Load::start(&lost).await;
    load.more(100).await;
    let last = load.stop().await;
    until("the last cursor on n3", async || cursor(&lost, 2).await == last).await;
    let data = lost.folder.path().join("n3");
    let file = lost.folder.path().join("backup");
    let running = run_to_end(&["export", "--data", text(&data), text(&file)]);
    assert_eq!(running.status.code(), Some(2), "{running:?}");
    assert!(String::from_utf8(running.stderr).unwrap().contains("in use by another process"));
    lost.nodes.iter_mut().for_each(Node::kill);
    let made = run_to_end(&["export", "--data", text(&data), text(&file)]);
    assert!(made.status.success(), "{made:?}");
    let cluster = restored(&file, tempfile::tempdir().unwrap(), 1, &[]).await;
    assert_eq!(cursor(&cluster, 0).await, last);
    // The export left the folder usable.
    lost.nodes.iter_mut().for_each(Node::start);
    lost.ready().await;
    assert_eq!(cursor(&lost, 2).await, last);
}

#[tokio::test]
async fn a_removal_before_the_backup_can_be_repeated_but_is_not_listed() {
    let lost = Cluster::start(1, &[]).await;
    lost.client.add_node("gone", &free_addresses(1)[0]).await.unwrap();
    retried(async || lost.client.remove_node("gone").await).await.unwrap();
    assert_eq!(lost.client.view().await.unwrap().removed.len(), 1);
    let file = lost.folder.path().join("backup");
    back_up(&lost, &file);

    let cluster = restored(&file, tempfile::tempdir().unwrap(), 1, &[]).await;
    assert!(cluster.client.view().await.unwrap().removed.is_empty());
    let repeated = gossipctl(cluster.client.endpoints(), &["remove", "gone"]);
    assert!(String::from_utf8_lossy(&repeated.stdout).contains("gone was already removed"), "{repeated:?}");
}

#[tokio::test]
async fn an_invalid_restore_fails_with_one_line_and_changes_nothing() {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.prepare(3).await;
    let file = cluster.folder.path().join("b");
    let address = cluster.nodes[0].address.clone();
    assert!(gossipctl(std::slice::from_ref(&address), &["backup", text(&file)]).status.success());
    let good = fs::read(&file).unwrap();
    let peers = format!("n1={address}");
    let fresh = cluster.folder.path().join("fresh");
    let refused = |file: &Path, data: &Path, peers: &str, words: &str| {
        let refused = restore(file, data, "n1", peers, &[]);
        let said = String::from_utf8(refused.stderr).unwrap();
        assert_eq!((refused.status.code(), said.lines().count()), (Some(2), 1), "{said}");
        assert!(said.contains(words), "{said}");
        assert!(!fresh.exists());
    };
    let other = cluster.folder.path().join("other");
    for (bytes, words) in [
        (good[..good.len() - 9].to_vec(), "truncated"),
        ([&good[..good.len() - 40], &[0; 40]].concat(), "checksum does not match"),
        (b"\x7fELF".to_vec(), "not a gossip-rs backup"),
        ([b"gossip-rs backup 2", &good[18..]].concat(), "has format 2"),
    ] {
        fs::write(&other, bytes).unwrap();
        refused(&other, &fresh, &peers, words);
    }
    refused(&file, &fresh, "n2=a:1", "--id: n1 is not among --peers");
    refused(&cluster.folder.path().join("missing"), &fresh, &peers, "No such file");
    let data = cluster.folder.path().join("n1");
    refused(&file, &data, &peers, "belongs to node n1: a restore needs an empty one");
    cluster.nodes[0].kill();
    let identity = fs::read(data.join("identity")).unwrap();
    refused(&file, &data, &peers, "belongs to node n1: a restore needs an empty one");
    assert_eq!(fs::read(data.join("identity")).unwrap(), identity);
    refused(&file, cluster.folder.path(), &peers, "it must be empty or belong to a node");
}

/// Takes a backup through the first node.
fn back_up(cluster: &Cluster, file: &Path) {
    let taken = gossipctl(&[cluster.nodes[0].address.clone()], &["backup", text(file)]);
    assert!(taken.status.success(), "{taken:?}");
}

#[tokio::test]
#[ignore = "slow"]
async fn fences_rise_with_each_restore_whichever_backup_it_uses() {
    let files = tempfile::tempdir().unwrap();
    let [monday, tuesday, wednesday] = ["monday", "tuesday", "wednesday"].map(|name| files.path().join(name));
    let lost = Cluster::start(1, &[]).await;
    lost.prepare(1).await;
    back_up(&lost, &monday);
    lost.client.create_run(OpId::random(), "other", Vec::new()).await.unwrap();
    back_up(&lost, &tuesday);
    drop(lost);
    let mut highest = 0;
    let restores: [(_, _, &[&str]); 5] = [
        (&tuesday, 3, &[]),
        (&monday, 3, &[]),
        (&wednesday, 1, &["--times", "9"]),
        (&wednesday, 1, &[]),
        (&monday, 1, &[]),
    ];
    for (file, nodes, flags) in restores {
        let cluster = restored(file, tempfile::tempdir().unwrap(), nodes, flags).await;
        let grant = cluster.client.acquire(OpId::random(), RUN, "s0", "w", LEASE, Duration::ZERO).await.unwrap();
        assert!(grant.lease.fence > highest, "{file:?}: {} after {highest}", grant.lease.fence);
        highest = grant.lease.fence;
        if !wednesday.exists() {
            back_up(&cluster, &wednesday);
        }
    }
    assert!(highest < 1 << 53, "a JSON parser may round {highest}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restore_from_stdin_can_be_killed_and_repeated_until_the_node_has_served() {
    let lost = Cluster::start(1, &[]).await;
    lost.prepare(500).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    back_up(&lost, &file);
    let data = folder.path().join("n1");
    let address = free_addresses(1).remove(0);
    let peers = format!("n1={address}");
    let start = || {
        let mut command = gossip_programs::command("gossip-worker");
        command.args(["restore", "-", "--data", text(&data), "--id", "n1", "--peers", &peers]);
        command.stdin(fs::File::open(&file).unwrap()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap()
    };
    for created in ["LOCK", "identity.new", "identity", "starts", "db/conf", "db/db", "witness"] {
        let _ = fs::remove_dir_all(&data);
        let mut killed = start();
        while !data.join(created).exists() && killed.try_wait().unwrap().is_none() {
            std::thread::yield_now();
        }
        killed.kill().unwrap();
        killed.wait().unwrap();
        for _ in 0..2 {
            let repeated = start().wait_with_output().unwrap();
            assert!(repeated.status.success(), "after {created}: {repeated:?}");
        }
        let mut names: Vec<_> = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["LOCK", "db", "identity", "starts", "witness"]);
    }
    let nodes = vec![Node::new(folder.path(), "n1", &address, &["--peers", &peers])];
    let client = Client::lazy(vec![address], Options { deadline: TEST_TIMEOUT, ..Options::default() }).unwrap();
    let mut cluster = Cluster { nodes, client, folder };
    cluster.client.acquire(OpId::random(), RUN, "s499", "w", LEASE, Duration::ZERO).await.unwrap();
    cluster.nodes[0].kill();
    let refused = start().wait_with_output().unwrap();
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    cluster.nodes[0].start();
    let shard = cluster.client.get_shard(RUN, "s499", Consistency::Linearizable).await.unwrap().value;
    assert!(shard.lease.is_some(), "{shard:?}");
}

/// Prints the times of a backup and a restore. It asserts no time. To measure, use `--release` and `--nocapture`.
#[tokio::test]
#[ignore = "slow"]
async fn measure_a_backup_of_100_000_shards_under_load() {
    let lost = Cluster::start(3, &[]).await;
    for run in 0..10 {
        let name = format!("r{run}");
        let key = |n: u32| if n.is_multiple_of(10_000) { String::new() } else { format!("{n:05}") };
        let shard =
            |n: u32| ShardSpec { metadata: vec![7; 100], ..ShardSpec::new(format!("s{n}"), key(n), key(n + 1)) };
        lost.client.create_run(OpId::random(), &name, Vec::new()).await.unwrap();
        lost.client_with_long_attempts()
            .register_shards(OpId::random(), &name, (0..10_000).map(shard).collect(), true)
            .await
            .unwrap();
    }
    let done = Arc::new(AtomicU64::new(0));
    for worker in 0..16 {
        let client = lost.client.clone();
        let done = Arc::clone(&done);
        let run = format!("r{}", worker % 10);
        tokio::spawn(async move {
            while let Ok(grant) = client.claim(OpId::random(), &run, &format!("w{worker}"), LEASE, Duration::ZERO).await
            {
                let cursor = Cursor::at(if grant.range.start.is_empty() { b"0".to_vec() } else { grant.range.start });
                let _ = client.checkpoint(OpId::random(), &run, &grant.lease, cursor).await;
                let _ = client.complete(OpId::random(), &run, &grant.lease, None).await;
                done.fetch_add(3, Ordering::Relaxed);
            }
        });
    }
    let rate = async |time: Duration| {
        let before = done.load(Ordering::Relaxed);
        tokio::time::sleep(time).await;
        (done.load(Ordering::Relaxed) - before) as f64 / time.as_secs_f64()
    };
    let usual = rate(Duration::from_secs(2)).await;
    let file = lost.folder.path().join("b");
    let endpoints = [lost.nodes[1].address.clone()];
    let begun = Instant::now();
    let before = done.load(Ordering::Relaxed);
    let path = file.clone();
    let taken = tokio::task::spawn_blocking(move || gossipctl(&endpoints, &["backup", text(&path)])).await.unwrap();
    let took = begun.elapsed();
    let during = done.load(Ordering::Relaxed) - before;
    println!("{}", String::from_utf8_lossy(&taken.stdout));
    println!("backup: {took:?}, {} bytes", fs::metadata(&file).unwrap().len());
    println!("operations a second: {usual:.0} before, {:.0} during it", during as f64 / took.as_secs_f64());
    let kept = tempfile::tempdir().unwrap();
    let moved = kept.path().join("b");
    fs::copy(&file, &moved).unwrap();
    drop(lost);
    let begun = Instant::now();
    let cluster = restored(&moved, tempfile::tempdir().unwrap(), 3, &[]).await;
    println!("three nodes restored, started and ready: {:?}", begun.elapsed());
    let page = cluster.client.list_shards("r9", None, None, 1_000, Consistency::Linearizable).await.unwrap();
    assert_eq!(page.value.items.len(), 1_000);
}
