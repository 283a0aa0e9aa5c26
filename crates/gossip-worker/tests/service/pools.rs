//! Pools through `gossip-client`, with real nodes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use gossip_client::{Client, Consistency, Error, Item, LeaseOptions, PoolOptions, Reason};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::kit::{Cluster, RUN, TEST_TIMEOUT, until};

/// The owners and starts that the workers observed.
#[derive(Debug, Default)]
struct Record {
    owners: BTreeMap<Vec<u8>, String>,
    /// Each owner saves the item's number of starts as its cursor when it stops.
    starts: BTreeMap<Vec<u8>, u8>,
    violations: Vec<String>,
}

#[derive(Clone, Default)]
struct Shared(Arc<Mutex<Record>>);

struct Worker(oneshot::Sender<()>, JoinHandle<Result<(), Error>>);

impl Shared {
    fn start(&self, client: &Client, name: &'static str, capacity: Option<u32>) -> Worker {
        let (shared, client) = (self.clone(), client.clone());
        let (stop, stopped) = oneshot::channel();
        let options = PoolOptions { lease: LeaseOptions::lease(10 * TEST_TIMEOUT), capacity };
        let each = move |item: Item| shared.clone().own(name, item);
        let shutdown = async { stopped.await.unwrap_or_default() };
        Worker(stop, tokio::spawn(async move { client.work_pool(RUN, name, options, shutdown, each).await }))
    }

    async fn own(self, worker: &str, item: Item) {
        let starts = {
            let mut record = self.0.lock().unwrap();
            let starts = record.starts.get(item.bytes()).copied();
            let other = record.owners.insert(item.bytes().into(), worker.into());
            if other.is_some() || item.cursor().map(|cursor| cursor[0]) != starts {
                record.violations.push(format!("{worker} got {item:?} from {other:?} after {starts:?} starts"));
            }
            *record.starts.entry(item.bytes().into()).and_modify(|starts| *starts += 1).or_insert(1)
        };
        item.stopping().await;
        let _ = item.save([starts]).await;
        self.0.lock().unwrap().owners.remove(item.bytes());
    }

    /// Waits until the workers have these numbers of items, in ascending order. Returns the number of starts so far.
    async fn converge(&self, expected: &[usize]) -> u32 {
        until(&format!("the shares {expected:?}"), async || {
            let mut shares = BTreeMap::<String, usize>::new();
            self.0.lock().unwrap().owners.values().for_each(|owner| *shares.entry(owner.clone()).or_default() += 1);
            let mut shares: Vec<usize> = shares.into_values().collect();
            shares.sort_unstable();
            shares == expected
        })
        .await;
        let record = self.0.lock().unwrap();
        assert_eq!(record.violations, [""; 0]);
        record.starts.values().map(|starts| u32::from(*starts)).sum()
    }
}

fn items(numbers: std::ops::Range<u32>) -> Vec<Vec<u8>> {
    numbers.map(|number| format!("https://feeds.example/{number}").into_bytes()).collect()
}

/// The leases outlast the test, so every move here is a handoff.
#[tokio::test]
async fn workers_converge_to_equal_shares_while_they_and_the_items_come_and_go() {
    let cluster = Cluster::start(1, &[]).await;
    cluster.settled().await;
    let client = &cluster.client;
    client.create_pool(client.op_id(), RUN, Vec::new(), items(0..12)).await.unwrap();
    let shared = Shared::default();
    let a = shared.start(client, "a", None);
    assert_eq!(shared.converge(&[12]).await, 12);
    let others = [shared.start(client, "b", None), shared.start(client, "c", Some(1))];
    assert_eq!(shared.converge(&[1, 5, 6]).await, 12 + 6);
    client.add_items(client.op_id(), RUN, items(12..15)).await.unwrap();
    assert_eq!(shared.converge(&[1, 7, 7]).await, 18 + 3);

    a.0.send(()).unwrap();
    a.1.await.unwrap().unwrap();
    assert_eq!(shared.converge(&[1, 14]).await, 21 + 7);
    client.remove_items(client.op_id(), RUN, items(0..13)).await.unwrap();
    shared.converge(&[1, 1]).await;
    let shards = async || client.get_run(RUN, Consistency::Linearizable).await.unwrap().value.counts.active;
    until("the deletion of the removed items", async || shards().await == 2).await;

    client.cancel_run(client.op_id(), RUN, "").await.unwrap();
    for worker in others {
        worker.1.await.unwrap().unwrap();
    }
    shared.converge(&[]).await;
}

#[tokio::test]
async fn a_wrong_request_names_its_cause_and_changes_nothing() {
    let cluster = Cluster::start(1, &[]).await;
    cluster.settled().await;
    let client = &cluster.client;
    cluster.prepare(1).await;
    client.create_pool(client.op_id(), "p", Vec::new(), items(0..2)).await.unwrap();
    let lease = client.claim(client.op_id(), "p", "w", TEST_TIMEOUT, TEST_TIMEOUT).await.unwrap().lease;
    let twice = [items(5..6), items(5..6)].concat();
    let plain_run = client.work_pool(RUN, "w", PoolOptions::default(), std::future::pending(), async |_| {});
    for (outcome, reason, text) in [
        (client.add_items(client.op_id(), "p", items(1..4)).await, Reason::ShardExists, "feeds.example/1"),
        (client.remove_items(client.op_id(), "p", items(1..3)).await, Reason::ShardNotFound, "feeds.example/2"),
        (client.create_pool(client.op_id(), "q", Vec::new(), twice).await, Reason::ShardExists, "feeds.example/5"),
        (client.add_items(client.op_id(), "p", items(2..10_003)).await, Reason::LimitExceeded, "at most 10000"),
        (client.complete(client.op_id(), "p", &lease, None).await, Reason::WrongRunKind, "is a pool"),
        (plain_run.await, Reason::WrongRunKind, "is not a pool"),
    ] {
        let error = outcome.unwrap_err();
        assert!(error.kind() == reason && error.message.contains(text), "{error}");
    }
    let pool = client.get_pool("p", Consistency::Linearizable).await.unwrap().value;
    assert_eq!((pool.items, pool.unowned), (2, 1));
    assert_eq!(client.get_pool("q", Consistency::Linearizable).await.unwrap_err().kind(), Reason::RunNotFound);
}
