//! Tests of the one-call worker loop.

use std::sync::atomic::{AtomicU32, Ordering};

use crate::support::{Node, Reply, refuse};
use gossip_client::{Client, Options, Reason};

fn client(node: &Node) -> Client {
    Client::lazy(vec![node.address.clone()], Options::default()).unwrap()
}

#[tokio::test]
async fn each_shard_is_completed_parked_or_released() {
    let node = Node::start([vec![Reply::Good; 9], vec![refuse("RUN_ENDED")]].concat()).await;
    let turn = AtomicU32::new(0);
    let work = |shard: gossip_client::Shard| {
        let turn = turn.fetch_add(1, Ordering::Relaxed);
        async move {
            match turn {
                0 => Ok(()),
                1 => Err("a page cannot be read".into()),
                2 => panic!("a bug in the work on a shard"),
                _ => Ok(shard.release().await?),
            }
        }
    };
    let worked = client(&node).work("r", "w", work).await.unwrap();
    assert_eq!((worked.completed, worked.parked, worked.left), (1, 2, 1));
    let asked = ["claim", "get_run", "complete", "claim", "park", "claim", "park", "claim", "release", "claim"];
    assert_eq!(node.methods(), asked);
}

#[tokio::test]
async fn an_outage_parks_nothing() {
    let node =
        Node::start(vec![Reply::Good, Reply::Good, refuse("READ_UNCONFIRMED"), Reply::Good, refuse("RUN_ENDED")]).await;
    let single = Options { retries: 0, ..Options::default() };
    let client = Client::lazy(vec![node.address.clone()], single).unwrap();
    let work = |shard: gossip_client::Shard| async move { Ok(shard.checkpoint("k").await?) };
    let worked = client.work("r", "w", work).await.unwrap();
    assert_eq!((worked.left, worked.parked), (1, 0));
    assert_eq!(node.methods(), ["claim", "get_run", "checkpoint", "release", "claim"]);
}

#[tokio::test]
async fn workers_run_concurrently_and_return_permanent_errors() {
    let node = Node::start(vec![]).await;
    node.then(refuse("RUN_NOT_STARTED"));
    let client = client(&node);
    // Each worker runs in its own task, as in a program with several workers.
    let workers = ["w/1", "w/2"].map(|name| {
        let client = client.clone();
        tokio::spawn(
            async move { client.work("r", name, |shard| async move { Ok(shard.checkpoint("k").await?) }).await },
        )
    });
    for worker in workers {
        assert_eq!(worker.await.unwrap().unwrap_err().kind(), Reason::RunNotStarted);
    }
}
