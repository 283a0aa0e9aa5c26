//! Routing, retries, and whether errors are definite.

use std::time::Duration;

use crate::support::{Node, Reply, hint, refuse};
use gossip_client::{
    Client, Consistency, DEADLINE, DRIFT_MARGIN, Error, Grant, LEASE_LOST, LeaseRef, LogPlace, OpId, Options,
    TRANSPORT, UNREACHABLE, with_place,
};
use gossip_proto::errors::ErrorDetail;

const LEASE: Duration = Duration::from_secs(30);

fn client(nodes: &[&str]) -> Client {
    Client::lazy(nodes.iter().map(ToString::to_string).collect(), Options::default()).unwrap()
}

async fn acquire(client: &Client, op: OpId) -> Result<Grant, Error> {
    client.acquire(op, "r", "s", "w", LEASE, Duration::ZERO).await
}

#[tokio::test]
async fn a_hint_is_followed_and_the_leader_remembered() {
    let leader = Node::start(vec![]).await;
    let follower = Node::start(vec![hint(&leader.address)]).await;
    let client = client(&[&follower.address]);
    acquire(&client, client.op_id()).await.unwrap();
    acquire(&client, client.op_id()).await.unwrap();
    assert_eq!(follower.methods(), ["acquire"]);
    assert_eq!(leader.methods(), ["acquire", "acquire"]);
    assert_eq!(follower.seen()[0].op_id, leader.seen()[0].op_id, "the retry has the same op id");
}

#[tokio::test]
async fn the_longest_times_are_accepted() {
    let node = Node::start(vec![Reply::Lose]).await;
    let options =
        Options { deadline: Duration::MAX, attempt: Duration::MAX, connect: Duration::MAX, ..Options::default() };
    let client = Client::lazy(vec![node.address.clone()], options).unwrap();
    client.acquire(client.op_id(), "r", "s", "w", LEASE, Duration::MAX).await.unwrap();
    assert_eq!(node.methods(), ["acquire", "acquire"]);
}

#[tokio::test]
async fn a_lost_response_is_retried_with_the_same_op_id() {
    let node = Node::start(vec![Reply::Lose, refuse("LEADERSHIP_LOST"), Reply::Good]).await;
    let client = client(&[&node.address]);
    let op = client.op_id();
    let grant = acquire(&client, op).await.unwrap();
    let ids: Vec<String> = node.seen().into_iter().map(|seen| seen.op_id).collect();
    assert_eq!(ids, vec![op.to_string(); 3]);
    assert_eq!(
        grant.believed_until,
        op.since().after(LEASE.mul_f64(1.0 - DRIFT_MARGIN)),
        "the lease is measured from before the first attempt"
    );
}

#[tokio::test]
async fn a_rejection_after_a_lost_response_is_indefinite() {
    let node = Node::start(vec![Reply::Lose, refuse("SHARD_TERMINAL"), refuse("SHARD_TERMINAL")]).await;
    let client = client(&[&node.address]);
    let error = acquire(&client, client.op_id()).await.unwrap_err();
    assert_eq!((&error.reason[..], error.definite), ("SHARD_TERMINAL", false));
    let error = acquire(&client, client.op_id()).await.unwrap_err();
    assert_eq!((&error.reason[..], error.definite), ("SHARD_TERMINAL", true), "a call without a lost response");
}

#[tokio::test]
async fn a_rejection_is_not_retried() {
    let node = Node::start(vec![refuse("FENCE_MISMATCH")]).await;
    let client = client(&[&node.address]);
    let error = acquire(&client, client.op_id()).await.unwrap_err();
    assert_eq!((&error.reason[..], error.definite), ("FENCE_MISMATCH", true));
    assert_eq!(node.methods(), ["acquire"]);
}

#[tokio::test]
async fn a_membership_change_is_retried_with_its_op_id_after_a_lost_response() {
    let node = Node::start(vec![Reply::Good, Reply::Lose, Reply::Good]).await;
    let client = client(&[&node.address]);
    let op = client.op_id();
    assert_eq!(client.add_node_under(op, "n4", "h:1").await, Ok(4));
    let seen = node.seen();
    assert_eq!(node.methods(), ["status", "add_node", "add_node"], "the client first finds a responsive node");
    assert!(seen[1..].iter().all(|seen| seen.op_id == op.to_string()));
}

#[tokio::test]
async fn a_leadership_transfer_is_not_retried_after_a_lost_response() {
    let node = Node::start(vec![Reply::Good, Reply::Lose, Reply::Good, refuse("OVERLOADED"), Reply::Good]).await;
    let client = client(&[&node.address]);
    assert!(!client.transfer_leader(Some("n2")).await.unwrap_err().definite);
    assert_eq!(client.transfer_leader(Some("n2")).await, Ok("n2".into()), "a definite rejection is retried");
}

#[tokio::test]
async fn a_membership_change_is_sent_to_a_responsive_node() {
    let hung = Node::start(vec![Reply::Never]).await;
    let node = Node::start(vec![]).await;
    let client = client(&[&hung.address, &node.address]);
    assert_eq!(client.add_node("n4", "h:1").await, Ok(4));
    assert_eq!((hung.methods(), node.methods()), (vec!["status"], vec!["status", "add_node"]));
}

#[tokio::test]
async fn a_delete_whose_response_was_lost_succeeds_when_the_run_is_gone() {
    let node = Node::start(vec![Reply::Lose, refuse("RUN_NOT_FOUND"), refuse("RUN_NOT_FOUND")]).await;
    let client = client(&[&node.address]);
    assert_eq!(client.delete_run(client.op_id(), "r").await, Ok(()));
    assert_eq!(client.delete_run(client.op_id(), "r").await.unwrap_err().reason, "RUN_NOT_FOUND");
}

#[tokio::test]
async fn a_node_that_is_down_is_skipped() {
    let node = Node::start(vec![]).await;
    let client = client(&[&Node::nobody().await, &node.address]);
    acquire(&client, client.op_id()).await.unwrap();
    assert_eq!(node.methods(), ["acquire"]);
}

#[tokio::test]
async fn a_leader_whose_advertised_address_is_unreachable_is_found_among_the_endpoints() {
    for order in [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 2, 1], [2, 1, 0], [1, 0, 2]] {
        let inside = hint(&Node::nobody().await);
        let nodes = [Node::start(vec![]).await, Node::start(vec![]).await, Node::start(vec![]).await];
        nodes[0].then(inside.clone());
        nodes[1].then(inside.clone());
        let client = client(&order.map(|at| &nodes[at].address[..]));
        acquire(&client, client.op_id()).await.unwrap();
        nodes[2].then(inside);
        nodes[1].then(Reply::Good);
        acquire(&client, client.op_id()).await.unwrap();
        acquire(&client, client.op_id()).await.unwrap();
        assert!(!nodes[1].seen().last().unwrap().forward, "{order:?}: the new leader is remembered");
    }
}

#[tokio::test]
async fn a_follower_is_asked_to_forward_if_the_leader_is_unreachable() {
    let inside = hint(&Node::nobody().await);
    let node = Node::start(vec![inside.clone(), Reply::Good, inside, Reply::Good]).await;
    let client = client(&[&node.address]);
    acquire(&client, client.op_id()).await.unwrap();
    acquire(&client, client.op_id()).await.unwrap();
    assert_eq!(node.seen().iter().map(|seen| seen.forward).collect::<Vec<_>>(), [false, true, false, true]);
}

#[tokio::test]
async fn a_recovered_address_is_used_again() {
    let silent = Node::start(vec![Reply::Never]).await;
    let node = Node::start(vec![]).await;
    let options = Options { attempt: Duration::from_millis(100), ..Options::default() };
    let client = Client::lazy(vec![silent.address.clone(), node.address.clone()], options).unwrap();
    acquire(&client, client.op_id()).await.unwrap();
    node.then(hint(&silent.address));
    acquire(&client, client.op_id()).await.unwrap();
    assert!(silent.methods().contains(&"status"), "the node is probed in the background before it gets a call");
}

#[tokio::test]
async fn a_failure_before_sending_is_definite() {
    let single = Options { retries: 0, ..Options::default() };
    let client = Client::lazy(vec![Node::nobody().await], single).unwrap();
    let error = acquire(&client, client.op_id()).await.unwrap_err();
    assert_eq!((&error.reason[..], error.definite), (UNREACHABLE, true), "{error}");
}

#[tokio::test]
async fn an_unresponsive_node_causes_an_indefinite_timeout() {
    let node = Node::start(vec![]).await;
    node.then(Reply::Never);
    let short =
        Options { deadline: Duration::from_millis(300), attempt: Duration::from_millis(200), ..Options::default() };
    let client = Client::lazy(vec![node.address.clone()], short).unwrap();
    let error = acquire(&client, client.op_id()).await.unwrap_err();
    assert_eq!((&error.reason[..], error.definite), (DEADLINE, false));
    let timeout = node.seen()[0].timeout.clone().expect("the request must carry its timeout");
    let (number, unit) = timeout.split_at(timeout.len() - 1);
    let nanos = number.parse::<u64>().unwrap()
        * match unit {
            "n" => 1,
            "u" => 1_000,
            "m" => 1_000_000,
            other => panic!("unit {other}"),
        };
    assert!(nanos <= 300_000_000, "a late response counts until the deadline, but no longer: {timeout}");
}

#[tokio::test]
async fn the_client_fails_over_from_an_unresponsive_node() {
    let silent = Node::start(vec![Reply::Never]).await;
    let node = Node::start(vec![]).await;
    let options = Options { attempt: Duration::from_millis(100), ..Options::default() };
    let client = Client::lazy(vec![silent.address.clone(), node.address.clone()], options).unwrap();
    acquire(&client, client.op_id()).await.unwrap();
    assert_eq!(silent.seen()[0].op_id, node.seen()[0].op_id);
}

#[tokio::test]
async fn a_pinned_client_asks_one_node_once() {
    let leader = Node::start(vec![]).await;
    let follower = Node::start(vec![hint(&leader.address), Reply::Lose]).await;
    let pinned = client(&[&leader.address]).pinned(&follower.address);
    let error = acquire(&pinned, pinned.op_id()).await.unwrap_err();
    assert_eq!((&error.reason[..], error.definite), ("NOT_LEADER", true));
    assert_eq!(error.leader_address(), Some(&leader.address[..]));
    assert!(!acquire(&pinned, pinned.op_id()).await.unwrap_err().definite);
    assert_eq!(follower.methods(), ["acquire", "acquire"]);
    assert!(leader.methods().is_empty());
}

#[tokio::test]
async fn reads_are_retried_and_connect_needs_a_response() {
    let node = Node::start(vec![Reply::Good, Reply::Lose, refuse("READ_UNCONFIRMED")]).await;
    let client = Client::connect(vec![node.address.clone()], Options::default()).await.unwrap();
    let run = client.get_run("r", Consistency::Linearizable).await.unwrap();
    assert_eq!(run.value.changed_at, 7);
    assert_eq!(node.methods(), ["status", "get_run", "get_run", "get_run"]);
}

#[tokio::test]
async fn the_client_queues_again_if_the_service_ends_the_wait_early() {
    let node = Node::start(vec![refuse("LEASE_HELD"), refuse("LEASE_HELD"), Reply::Good]).await;
    let client = client(&[&node.address]);
    client.acquire(client.op_id(), "r", "s", "w", LEASE, Duration::from_secs(60)).await.unwrap();
    assert_eq!(node.methods().len(), 3);
}

#[tokio::test]
async fn a_watch_resumes_at_another_node_without_duplicates() {
    let breaking = Node::start(vec![Reply::Lose]).await;
    let node = Node::start(vec![]).await;
    let client = client(&[&breaking.address, &node.address]);
    let mut watch = client.watch_run("r");
    let mut changes = Vec::new();
    while let Some(run) = watch.next().await {
        changes.push(run.unwrap().value.changed_at);
    }
    assert_eq!(changes, [1, 2, 3]);
    assert_eq!((breaking.methods(), node.methods()), (vec!["watch_run"], vec!["watch_run"]));
    assert_eq!(node.seen()[0].timeout, None, "a stream has no timeout");
}

#[test]
fn the_docs_list_the_reasons_of_the_client() {
    let docs = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/errors.md");
    let docs = std::fs::read_to_string(docs).unwrap();
    let (_, section) = docs.split_once("## The client's own reasons").unwrap();
    let rows: Vec<&str> =
        section.lines().take_while(|line| !line.starts_with('#')).filter(|line| line.starts_with("| `")).collect();
    let listed: Vec<&str> = rows.iter().map(|row| row.split('`').nth(1).unwrap()).collect();
    assert_eq!(listed, [UNREACHABLE, DEADLINE, TRANSPORT, LEASE_LOST]);
}

#[tokio::test]
async fn a_call_reports_its_log_position_if_the_service_sends_one() {
    let decided = ErrorDetail::new("FENCE_MISMATCH", "test").with("index", 14).with("lease-clock-ms", 800);
    let node =
        Node::start(vec![Reply::Lose, Reply::Good, Reply::Refuse(decided), refuse("STOPPING"), Reply::Good]).await;
    let client = client(&[&node.address]);
    let lease = LeaseRef { shard: "s".into(), worker: "w".into(), fence: 1 };
    let complete = async || with_place(client.complete(client.op_id(), "r", &lease, None)).await;
    let place = LogPlace { index: 12, effect_index: 9, lease_clock_ms: 700 };
    assert_eq!(complete().await, (Ok(()), Some(place)));
    let (refused, place) = complete().await;
    assert_eq!(refused.unwrap_err().reason, "FENCE_MISMATCH");
    assert_eq!(place, Some(LogPlace { index: 14, effect_index: 0, lease_clock_ms: 800 }));
    let (released, place) = with_place(client.release(client.op_id(), "r", &lease)).await;
    assert_eq!((released, place), (Ok(()), None), "the response has no position");
}
