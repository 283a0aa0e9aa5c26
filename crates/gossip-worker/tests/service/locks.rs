//! Locks through `gossip-client`, with real nodes.

use std::time::Duration;

use gossip_client::{Client, Consistency, LOCKS, LeaseOptions, Reason};
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::kit::{Cluster, STABLE_LEADER, TEST_TIMEOUT, until};

const NAME: &str = "reports/nightly ä";

async fn wait_for_waiters(cluster: &Cluster, count: u64) {
    until("the queue", async || {
        cluster.at(cluster.leader().await).status().await.is_ok_and(|node| node.waiters == count)
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn more_waiters_than_a_connection_has_streams_block_no_other_lock() {
    let cluster = Cluster::start(1, &[]).await;
    let client = cluster.client_with_long_attempts();
    let _busy = client.lock("busy").await.unwrap();
    let wait = |_| {
        let client = client.clone();
        async move { client.lock("busy").await.map(drop) }
    };
    let _waiters: JoinSet<_> = (0..5_000).map(wait).collect();
    wait_for_waiters(&cluster, 4_000).await;

    let first = timeout(TEST_TIMEOUT, client.lock("other")).await.expect("a free lock is blocked").unwrap();
    let release = async {
        sleep(Duration::from_millis(300)).await;
        first.release().await
    };
    let (second, _) = tokio::join!(timeout(TEST_TIMEOUT, client.lock("other")), release);
    second.expect("a released lock is blocked").unwrap();
}

/// After a leader change, a waiter's position is only as exact as the time that its request takes.
const TIME_BETWEEN_WAITERS: Duration = Duration::from_secs(2);

#[tokio::test]
async fn waiters_get_the_lock_in_order_with_rising_fences_even_after_a_leader_change() {
    let cluster = Cluster::start(3, &[STABLE_LEADER]).await;
    cluster.settled().await;
    let options = LeaseOptions { wait: 2 * TEST_TIMEOUT, ..LeaseOptions::lease(2 * TEST_TIMEOUT) };
    let first = cluster.client.lock_with(NAME, "first", options).await.unwrap();
    let (holders, mut order) = unbounded_channel();
    for number in 0..6 {
        let (client, holders): (Client, _) = (cluster.client_with_long_attempts(), holders.clone());
        tokio::spawn(async move {
            let guard = client.lock_with(NAME, &format!("w{number}"), options).await.unwrap();
            holders.send((number, guard.lease().fence)).unwrap();
            guard.release().await.unwrap();
        });
        wait_for_waiters(&cluster, number + 1).await;
        sleep(TIME_BETWEEN_WAITERS).await;
    }
    cluster.client.transfer_leader(None).await.unwrap();
    wait_for_waiters(&cluster, 6).await;

    let busy = cluster.client.lock_with(NAME, "impatient", LeaseOptions::default()).await.unwrap_err();
    let brief = LeaseOptions { wait: Duration::from_millis(200), ..LeaseOptions::default() };
    let late = cluster.client.lock_with(NAME, "late", brief).await.unwrap_err();
    assert_eq!((busy.kind(), late.kind()), (Reason::LeaseHeld, Reason::LeaseHeld));
    cluster.client.lock("another").await.unwrap();

    let fence = first.lease().fence;
    first.release().await.unwrap();
    for number in 0..6 {
        assert_eq!(order.recv().await, Some((number, fence + number + 1)));
    }
}

#[tokio::test]
async fn the_lock_of_a_crashed_holder_passes_to_a_waiter_and_cannot_be_taken_otherwise() {
    let cluster = Cluster::start(1, &[]).await;
    let client = &cluster.client;
    let never_renewed = LeaseOptions { every: Some(TEST_TIMEOUT), ..LeaseOptions::lease(Duration::from_secs(3)) };
    let old = client.lock_with("l", "old", never_renewed).await.unwrap();
    let cancelled = client.cancel_run(client.op_id(), LOCKS, "").await.unwrap_err();
    let claimed = client.claim(client.op_id(), LOCKS, "w", TEST_TIMEOUT, Duration::ZERO).await.unwrap_err();
    assert_eq!((cancelled.kind(), claimed.kind()), (Reason::InvalidArgument, Reason::InvalidArgument));
    let new = client.lock("l").await.unwrap();
    assert!(old.check().is_err() && new.lease().fence > old.lease().fence);
}

#[tokio::test]
async fn a_cancelled_call_leaves_the_queue_and_never_keeps_the_lock() {
    let cluster = Cluster::start(1, &[]).await;
    let client = cluster.client_with_long_attempts();
    let options = LeaseOptions { wait: TEST_TIMEOUT, ..LeaseOptions::lease(10 * TEST_TIMEOUT) };
    let lock = async || client.lock_with(NAME, "w", options).await.unwrap();
    let (mut holder, place) = gossip_client::with_place(lock()).await;
    assert!(place.is_some());
    tokio::select! {
        _ = lock() => panic!("two holders"),
        () = wait_for_waiters(&cluster, 1) => {}
    }
    wait_for_waiters(&cluster, 0).await;

    // The cancellations fall before, during and after the grant.
    for millis in 0..20 {
        let release = async {
            sleep(Duration::from_millis(5)).await;
            drop(holder);
        };
        drop(tokio::join!(release, timeout(Duration::from_millis(millis), lock())));
        holder = lock().await;
    }
}

/// The manual's page of limits gives this figure.
#[tokio::test]
async fn a_released_lock_counts_13_kib_towards_the_quota() {
    let cluster = Cluster::start(1, &[]).await;
    let client = &cluster.client;
    let bytes_after_lock = async |name: &str| {
        client.lock(name).await.unwrap().release().await.unwrap();
        client.get_quota(Consistency::Linearizable).await.unwrap().value.cluster_bytes
    };
    let first = bytes_after_lock("lock-00001").await;
    let second = bytes_after_lock("lock-00002").await;
    assert_eq!(second - first, 13_494);
}
