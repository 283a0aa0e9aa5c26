//! A lease guard with three real nodes. It keeps its lease when the leader is killed, and reports the loss when all nodes are
//! killed.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use gossip_client::{Client, Cursor, LeaseGuard, LeaseOptions, Lost, Options, Shard, ShardSpec};
use nix::sys::signal::Signal;
use tokio::time::{sleep, timeout};

use crate::kit::{Cluster, Node, RUN, TEST_TIMEOUT};

const LEASE: Duration = Duration::from_secs(5);

/// Starts three nodes. With `published`, their peer addresses are unreachable for clients, as behind Docker's published
/// ports.
fn start(folder: &std::path::Path, published: bool) -> Vec<Node> {
    let addresses = crate::kit::free_addresses(3);
    let named = |(at, address): (usize, &String)| format!("n{at}={address}");
    let via: Vec<_> = addresses.iter().enumerate().map(named).collect();
    let inside = |(at, address): (usize, &String)| match address.rsplit_once(':') {
        Some((_, port)) if published => format!("n{at}=n{at}.invalid:{port}"),
        _ => named((at, address)),
    };
    let peers: Vec<_> = addresses.iter().enumerate().map(inside).collect();
    let peers = peers.join(",");
    let via = via.join(",");
    let mut flags = vec!["--peers", &peers];
    if published {
        flags.extend(["--unsafe-testing", "--peer-via", &via]);
    }
    let start = |(at, address): (usize, String)| Node::new(folder, &format!("n{at}"), &address, &flags);
    addresses.into_iter().enumerate().map(start).collect()
}

#[tokio::test]
async fn a_guard_survives_a_fail_over_and_reports_the_loss_of_all_nodes() {
    outlives_its_leader(false).await;
}

#[tokio::test]
async fn a_guard_survives_a_fail_over_when_leader_hints_are_unreachable() {
    outlives_its_leader(true).await;
}

async fn outlives_its_leader(published: bool) {
    let folder = tempfile::tempdir().unwrap();
    let mut nodes = start(folder.path(), published);
    let addresses = nodes.iter().map(|node| node.address.clone()).collect();
    let options = Options { deadline: Duration::from_secs(30), ..Options::default() };
    let client = Client::connect(addresses, options).await.unwrap();
    client.create_run(client.op_id(), "r", vec![]).await.unwrap();
    client.register_shards(client.op_id(), "r", vec![ShardSpec::new("s", "", "")], true).await.unwrap();

    // This leaves a busy machine time for several elections.
    let lease = 2 * LEASE;
    let pace = LeaseOptions { every: Some(LEASE / 20), ..LeaseOptions::lease(lease) };
    let guard = LeaseGuard::claim(&client, "r", "w", pace).await.unwrap();
    let leader = client.status().await.unwrap().leader_address;
    let port = leader.rsplit_once(':').unwrap().1;
    nodes.iter_mut().find(|node| node.address.ends_with(port)).unwrap().kill();
    let killed = client.now();
    guard.checkpoint(client.op_id(), Cursor::at("k")).await.unwrap();
    // Only a renewal that was sent after the kill can extend the lease this far.
    while guard.believed_until() <= killed.after(lease.mul_f64(1.0 - gossip_client::DRIFT_MARGIN)) {
        assert_eq!(guard.check(), Ok(()));
        sleep(Duration::from_millis(10)).await;
    }

    drop(nodes);
    assert_eq!(guard.lost().await, Lost::Unconfirmed);
    assert!(guard.check().is_err());
}

#[tokio::test]
async fn calls_cancelled_while_a_node_is_paused_do_not_affect_others_on_the_connection() {
    // A single node, because peers would elect another leader during a long pause.
    let cluster = Cluster::start(1, &[]).await;
    let node = &cluster.nodes[0];
    let options = Options { deadline: TEST_TIMEOUT, attempt: TEST_TIMEOUT, ..Options::default() };
    let client = Client::connect(vec![node.address.clone()], options).await.unwrap();
    client.create_run(client.op_id(), "r", vec![]).await.unwrap();
    client.register_shards(client.op_id(), "r", vec![ShardSpec::new("s", "", "")], true).await.unwrap();
    // Each call is sent once, and all go over one connection.
    let client = client.pinned(&node.address);
    let held = client.acquire(client.op_id(), "r", "s", "w", LEASE * 12, Duration::ZERO).await.unwrap();
    let queued = tokio::spawn({
        let client = client.clone();
        async move { client.acquire(client.op_id(), "r", "s", "x", LEASE, LEASE * 6).await }
    });
    while client.status().await.unwrap().waiters == 0 {
        sleep(Duration::from_millis(10)).await;
    }

    node.pause();
    for _ in 0..21 {
        timeout(Duration::from_millis(5), client.status()).await.unwrap_err();
    }
    node.signal(Signal::SIGCONT);
    client.release(client.op_id(), "r", &held.lease).await.unwrap();
    assert_eq!(queued.await.unwrap().unwrap().lease.worker, "x");
}

#[tokio::test]
async fn blocking_the_only_runtime_thread_does_not_stop_renewals() {
    let cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    let client = &cluster.client;
    let options = LeaseOptions { every: Some(Duration::from_millis(300)), ..LeaseOptions::lease(TEST_TIMEOUT) };
    let guard = LeaseGuard::claim(client, RUN, "w", options).await.unwrap();
    // These calls open the pipeline stream that the renewals then use.
    for key in ["a", "b", "c"] {
        guard.checkpoint(client.op_id(), Cursor::at(key)).await.unwrap();
    }
    let target = guard.believed_until().after(Duration::from_secs(1));
    while guard.believed_until() < target {
        assert_eq!(guard.check(), Ok(()));
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[tokio::test]
async fn a_shard_does_not_need_the_keys_that_its_holder_has_split_off() {
    const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
    let cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    let client = &cluster.client;
    let keys = BTreeSet::from(KEYS.map(|key| key.as_bytes().to_vec()));
    let processed = Mutex::new(Vec::new());
    let each = async |shard: Shard| {
        let todo = || keys.range::<[u8], _>(shard.todo()).count();
        if shard.name() == "s0" {
            let first = client.op_id();
            for (op, at) in [(first, "f"), (client.op_id(), "e"), (first, "f")] {
                shard.guard().split_residual(op, at.into()).await?;
            }
            assert_eq!((todo(), shard.needs("e"), shard.range().end.len()), (4, false, 0));
            shard.guard().split_replace(client.op_id(), vec!["d".into()]).await?;
            assert_eq!(todo(), 0);
            processed.lock().unwrap().push("replaced");
        }
        let process = async |key: &&'static str| {
            processed.lock().unwrap().push(*key);
            if *key == "a" {
                shard.guard().split_off("b".into()).await?;
            }
            Ok(())
        };
        shard.for_each(&KEYS, process).await
    };
    timeout(TEST_TIMEOUT, client.work(RUN, "w", each)).await.expect("a shard was parked").unwrap();
    let mut processed = processed.into_inner().unwrap();
    processed.sort_unstable();
    assert_eq!(processed, [&KEYS[..], &["replaced"]].concat());
}
