//! Slow commits, paused nodes, load balancers and long watches.
//!
//! Each fault lasts forever, and each test only waits for an outcome, so a busy machine cannot change the result.

use std::time::Duration;

use gossip_client::{Client, Error, Grant, LeaseGuard, LeaseOptions, LeaseRef, Options};
use gossip_programs::link::Link;
use gossip_proto::errors::ErrorDetail;
use tokio::net::TcpListener;
use tokio::time::{self, sleep, timeout};

use crate::support::{Node, Reply, hint, refuse};

const LONG: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const ATTEMPT: Duration = Duration::from_millis(100);

fn client(endpoints: &[&str], attempt: Duration) -> Client {
    let options = Options { deadline: LONG, attempt, ..Options::default() };
    Client::lazy(endpoints.iter().map(ToString::to_string).collect(), options).unwrap()
}

async fn acquire(client: &Client, wait: Duration) -> Result<Grant, Error> {
    timeout(LONG, client.acquire(client.op_id(), "r", "s", "w", HOUR, wait)).await.expect("no response")
}

/// The changes that a watch reports until its run ends.
async fn changes(client: Client) -> Vec<u64> {
    let mut watch = client.watch_run("r");
    let mut changes = Vec::new();
    while let Some(run) = watch.next().await {
        changes.push(run.unwrap().value.changed_at);
    }
    changes
}

/// Returns a load balancer and a client that is connected to `first`, while new connections reach a healthy node.
async fn client_left_at(first: &Node, attempt: Duration) -> (Link, Client) {
    let healthy = Node::start(vec![]).await;
    let balancer = Link::open(&first.address).await.unwrap();
    let client = client(&[&balancer.address().to_string()], attempt);
    client.status().await.unwrap();
    balancer.point_at(&healthy.address);
    (balancer, client)
}

#[tokio::test]
async fn a_commit_that_is_slower_than_an_attempt_gets_its_response() {
    let node = Node::start(vec![]).await;
    node.then(Reply::Slow(ATTEMPT * 3));
    acquire(&client(&[&node.address], ATTEMPT), Duration::ZERO).await.unwrap();
}

#[tokio::test]
async fn a_renewal_may_take_longer_than_the_time_between_renewals() {
    let node = Node::start(vec![]).await;
    let client = client(&[&node.address], LONG);
    let options = LeaseOptions { every: Some(ATTEMPT * 2), ..LeaseOptions::lease(HOUR) };
    node.then(Reply::Slow(ATTEMPT * 3));
    let guard = LeaseGuard::acquire(&client, "r", "s", "w", options).await.unwrap();
    let renewed = async {
        while guard.believed_until() == guard.grant().believed_until {
            sleep(ATTEMPT).await;
        }
    };
    timeout(LONG, renewed).await.expect("no renewal was answered");
}

#[tokio::test]
async fn behind_a_balancer_a_call_leaves_a_node_that_cannot_serve() {
    let unreachable_leader = hint(&Node::nobody().await);
    // A timeout makes the client reconnect too, so the rejections get a long one.
    for (reply, attempt) in [
        (refuse("NOT_LEADER"), LONG),
        (unreachable_leader, LONG),
        (refuse("READ_UNCONFIRMED"), LONG),
        (Reply::Never, ATTEMPT),
    ] {
        let cut_off = Node::start(vec![]).await;
        let (_balancer, client) = client_left_at(&cut_off, attempt).await;
        cut_off.then(reply.clone());
        acquire(&client, Duration::ZERO).await.unwrap_or_else(|error| panic!("{reply:?}: {error}"));
    }
}

#[tokio::test]
async fn behind_a_balancer_a_watch_leaves_a_node_that_has_fallen_behind() {
    let behind = Node::start(vec![]).await;
    let (_balancer, client) = client_left_at(&behind, LONG).await;
    behind.then(refuse("READ_UNCONFIRMED"));
    assert_eq!(timeout(LONG, changes(client)).await.unwrap(), [1, 2, 3]);
}

#[tokio::test]
async fn a_connection_that_awaits_its_first_response_is_replaced_only_if_there_is_no_other_endpoint() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (silent, healthy) = (listener.local_addr().unwrap().to_string(), Node::start(vec![]).await);
    let balancers = [Link::open(&silent).await.unwrap(), Link::open(&silent).await.unwrap()];
    let options = Options { deadline: ATTEMPT * 10, attempt: ATTEMPT, ..Options::default() };
    let with_two =
        Client::lazy(balancers.iter().map(|balancer| balancer.address().to_string()).collect(), options).unwrap();
    acquire(&with_two, Duration::ZERO).await.unwrap_err();
    assert!(balancers.iter().all(|balancer| balancer.connections() <= 1));

    let only = Link::open(&silent).await.unwrap();
    let with_one = client(&[&only.address().to_string()], ATTEMPT);
    let switch = async {
        while only.connections() == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        only.point_at(&healthy.address);
    };
    tokio::join!(acquire(&with_one, Duration::ZERO), switch).0.unwrap();
}

#[tokio::test]
async fn a_watch_and_a_queued_call_leave_a_node_that_stops_responding() {
    let (paused, healthy) = (Node::start(vec![]).await, Node::start(vec![]).await);
    paused.hang();
    let client = || client(&[&paused.address, &healthy.address], ATTEMPT);
    assert_eq!(timeout(LONG, changes(client())).await.unwrap(), [1, 2, 3]);
    paused.then(Reply::Never);
    acquire(&client(), HOUR).await.unwrap();
}

#[tokio::test]
async fn a_watch_of_a_quiet_run_survives_restarts_that_are_further_apart_than_its_deadline() {
    const RESTARTS: usize = 4;
    let stopping = ErrorDetail { retry_after: Some(2 * LONG), ..ErrorDetail::new("STOPPING", "test") };
    let node = Node::start(vec![Reply::Refuse(stopping); RESTARTS]).await;
    let watch = tokio::spawn(changes(client(&[&node.address], LONG)));
    let started = time::Instant::now();
    while !watch.is_finished() {
        assert!(started.elapsed() < HOUR, "the watch hangs");
        time::pause();
        time::advance(Duration::from_millis(100)).await;
        time::resume();
        // The node and the kernel need real time, or the deadline of a request that is under way would end.
        time::sleep(Duration::from_millis(1)).await;
    }
    assert!(started.elapsed() > 2 * LONG);
    assert_eq!(watch.await.unwrap(), [1, 2, 3]);
}

#[tokio::test]
async fn a_retry_asks_only_for_the_rest_of_the_wait() {
    let node = Node::start(vec![refuse("NOT_LEADER"), Reply::Good, refuse("NOT_LEADER")]).await;
    let client = client(&[&node.address], LONG);
    let claim = async || client.claim(client.op_id(), "r", "w", HOUR, HOUR).await;
    for grant in [acquire(&client, HOUR).await, claim().await] {
        let asked = Duration::from_millis(String::from_utf8(grant.unwrap().metadata).unwrap().parse().unwrap());
        assert!(HOUR - LONG < asked && asked < HOUR, "{asked:?}");
    }
}

#[tokio::test]
async fn a_wait_continues_after_a_lost_response_and_stays_indefinite() {
    let node = Node::start(vec![Reply::Lose, refuse("LEASE_HELD"), refuse("RUN_ENDED")]).await;
    let error = acquire(&client(&[&node.address], LONG), HOUR).await.unwrap_err();
    assert_eq!((&error.reason[..], error.definite), ("RUN_ENDED", false));
}

#[tokio::test]
async fn an_earlier_failure_does_not_move_the_calls_away_from_a_node_that_has_committed_since() {
    let election = ErrorDetail::new("NOT_LEADER", "test").retry_after(Duration::from_secs(2));
    let leader = Node::start(vec![Reply::Refuse(election)]).await;
    let follower = Node::start(vec![]).await;
    let client = client(&[&leader.address, &follower.address], LONG);
    let lease = LeaseRef { shard: "s".into(), worker: "w".into(), fence: 1 };
    let complete = async || client.complete(client.op_id(), "r", &lease, None).await;

    // The first call has its error before the second has its response.
    leader.then(Reply::Slow(ATTEMPT));
    let second = async {
        leader.asked("complete").await;
        complete().await
    };
    tokio::try_join!(complete(), second).unwrap();
    assert_eq!(follower.methods(), [""; 0]);
}
