//! Tests of what a lease guard retries, against a scripted node.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_client::clock::Clock;
use gossip_client::{Client, Cursor, Finish, LeaseGuard, LeaseOptions, Options};
use tokio::time::{sleep, timeout};

use crate::guard::Set;
use crate::support::{Node, Reply, refuse};

fn options() -> LeaseOptions {
    LeaseOptions::lease(Duration::from_secs(600))
}

fn client(node: &Node, retries: u32) -> Client {
    let long = Duration::from_secs(60);
    let options = Options { retries, attempt: long, deadline: long, ..Options::default() };
    Client::lazy(vec![node.address.clone()], options).unwrap()
}

#[tokio::test]
async fn a_write_is_repeated_only_after_rejected_credentials_and_stays_indefinite() {
    let node =
        Node::start(vec![Reply::Good, Reply::Lose, refuse("UNAUTHENTICATED"), refuse("CURSOR_REGRESSION")]).await;
    let client = client(&node, 1);
    let guard = LeaseGuard::acquire(&client, "r", "s", "w", options()).await.unwrap();
    let error = guard.checkpoint(client.op_id(), Cursor::at("k")).await.unwrap_err();
    assert_eq!((&error.reason[..], error.definite), ("CURSOR_REGRESSION", false));
    assert_eq!(node.methods(), ["acquire", "checkpoint", "checkpoint", "checkpoint"]);
}

#[tokio::test]
async fn a_claim_is_retried_with_its_op_id_during_an_outage() {
    let node = Node::start(vec![Reply::Lose]).await;
    let guard = LeaseGuard::next(&client(&node, 0), "r", "w", options()).await.unwrap().unwrap();
    assert_eq!(guard.lease().shard, "first");
    let seen = node.seen();
    assert_eq!(seen[0].op_id, seen[1].op_id);
}

/// A release at shutdown blocks, and all of them share one time limit. A release on a live runtime
/// must not use that up.
#[tokio::test]
async fn an_unanswered_release_does_not_prevent_the_next_one() {
    let node = Node::start(vec![Reply::Good, Reply::Good]).await;
    node.then(Reply::Never);
    let client = client(&node, 0);
    let first = LeaseGuard::acquire(&client, "r", "a", "w", options()).await.unwrap();
    let second = LeaseGuard::acquire(&client, "r", "b", "w", options()).await.unwrap();
    drop((first, second));
    let releases = || {
        let seen = node.seen().into_iter().filter(|seen| seen.method == "release");
        seen.map(|seen| seen.op_id).collect::<BTreeSet<_>>().len()
    };
    let both_sent = async {
        while releases() < 2 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), both_sent).await.expect("a lease was not released");
}

#[tokio::test]
async fn an_abandoned_claim_is_released_although_commits_outlast_the_callers_deadline() {
    let node = Node::start(vec![]).await;
    let deadline = Duration::from_millis(200);
    node.then(Reply::Slow(2 * deadline));
    let impatient = Options { deadline, attempt: deadline, ..Options::default() };
    let client = Client::lazy(vec![node.address.clone()], impatient).unwrap();

    // On a busy machine, the first attempts may not even connect.
    while LeaseGuard::claim(&client, "r", "w", options()).await.is_err_and(|error| error.definite) {}
    timeout(Duration::from_secs(60), node.asked("release")).await.expect("the lease was not released");
}

#[tokio::test]
async fn a_claim_that_was_unanswered_keeps_a_later_rejection_indefinite() {
    let node = Node::start(vec![Reply::Lose, refuse("NO_SHARD_FREE")]).await;
    node.then(refuse("FORBIDDEN"));
    let error = LeaseGuard::next(&client(&node, 0), "r", "w", options()).await.unwrap_err();
    assert_eq!((&error.reason[..], error.definite), ("FORBIDDEN", false));
}

#[tokio::test]
async fn a_finish_that_was_unanswered_returns_false_only_if_it_cannot_have_taken_effect() {
    for (rejection, expected) in
        [("FORBIDDEN", Err(false)), ("RUN_NOT_FOUND", Err(false)), ("FENCE_MISMATCH", Ok(false))]
    {
        let node = Node::start(vec![Reply::Good, Reply::Lose]).await;
        node.then(refuse(rejection));
        let guard = LeaseGuard::acquire(&client(&node, 0), "r", "s", "w", options()).await.unwrap();
        assert_eq!(guard.finish(Finish::Complete).await.map_err(|error| error.definite), expected, "{rejection}");
    }
}

#[tokio::test]
async fn a_worker_continues_after_an_outage_that_hides_the_end_of_its_shard() {
    // The replies are for the claim and for the check of the run.
    let node = Node::start(vec![Reply::Good, Reply::Good]).await;
    node.then(Reply::Lose);
    let clock = Set::default();
    let with_clock = client(&node, 0).options().clone().clock(clock.clone());
    let client = Client::lazy(vec![node.address.clone()], with_clock).unwrap();

    let outage = async {
        node.asked("complete").await;
        clock.to(clock.now().after(options().lease));
        while !node.methods()[1..].contains(&"claim") {
            sleep(Duration::from_millis(10)).await;
        }
        node.then(refuse("RUN_ENDED"));
    };
    let (worked, ()) = tokio::join!(client.work_with("r", "w", options(), async |_| Ok(())), outage);
    assert_eq!(worked.unwrap().left, 1);
}

#[tokio::test]
async fn the_probe_of_a_silent_node_is_not_retried_like_the_call_that_started_it() {
    let silent = Node::start(vec![Reply::Good]).await;
    let other = Node::start(vec![]).await;
    silent.then(Reply::Never);
    other.then(refuse("NOT_LEADER"));
    let client = Client::lazy(vec![silent.address.clone(), other.address.clone()], Options::default()).unwrap();
    drop(LeaseGuard::acquire(&client, "r", "s", "w", options()).await.unwrap());
    silent.asked("status").await;

    // After the release, any probe that is under way ends with its timeout.
    other.then(Reply::Good);
    sleep(Duration::from_secs(3)).await;
    let requests = silent.seen().len();
    sleep(Duration::from_secs(2)).await;
    assert_eq!(silent.seen().len(), requests);
}
