//! Calls that are slow, or that their caller cancels.

use std::time::Duration;

use gossip_client::{Client, LeaseGuard, LeaseOptions, Lost, Options};
use tokio::time::{sleep, timeout};

use crate::support::{Node, Reply};

const LONG: Duration = Duration::from_secs(60);

fn client(nodes: &[&Node], attempt: Duration) -> Client {
    let options = Options { deadline: LONG, attempt, ..Options::default() };
    Client::lazy(nodes.iter().map(|node| node.address.clone()).collect(), options).unwrap()
}

#[tokio::test]
async fn a_guard_is_lost_once_its_release_is_sent_and_repeats_a_cancelled_release_on_drop() {
    let node = Node::start(vec![Reply::Good, Reply::Never]).await;
    let options = LeaseOptions::lease(LONG * 10);
    let guard = LeaseGuard::acquire(&client(&[&node], LONG), "r", "s", "w", options).await.unwrap();
    tokio::select! {
        outcome = guard.give_back() => panic!("the node responded: {outcome:?}"),
        () = node.asked("release") => {}
    }
    assert_eq!(guard.check(), Err(Lost::Finished), "another worker may hold the shard by now");
    drop(guard);
    let repeated = async {
        while node.methods() != ["acquire", "release", "release"] {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(LONG, repeated).await.expect("the lease was not released");
}

#[tokio::test]
async fn a_watch_leaves_a_node_that_hangs_although_each_wait_is_cancelled() {
    const ATTEMPT: Duration = Duration::from_millis(200);
    let (paused, healthy) = (Node::start(vec![]).await, Node::start(vec![]).await);
    paused.hang();
    let mut watch = client(&[&paused, &healthy], ATTEMPT).watch_run("r");
    let mut changes = Vec::new();
    let watched = async {
        loop {
            match timeout(ATTEMPT / 10, watch.next()).await {
                Ok(Some(run)) => changes.push(run.unwrap().value.changed_at),
                Ok(None) => break,
                Err(_) => {}
            }
        }
    };
    timeout(LONG, watched).await.expect("the watch stayed at its node");
    assert_eq!(changes, [1, 2, 3]);
}
