//! Tests with request bodies that arrive in controlled chunks.

use std::future::poll_fn;
use std::task::Waker;

use http_body::Body as _;
use http_body_util::channel::{Channel, Sender};
use http_body_util::combinators::UnsyncBoxBody;

use super::*;

type Feed = Sender<Bytes, Status>;

/// A budget of 4 MiB, and the count of its use.
fn memory() -> (RequestMemory, MemoryBudget) {
    let total = MemoryBudget::new(u64::MAX);
    (RequestMemory::new(4 * MIB, total.clone()), total)
}

fn call(memory: &RequestMemory, path: &str) -> (Feed, Body) {
    let (feed, body) = Channel::<Bytes, Status>::new(64);
    let request = Request::builder().uri(path).body(Body::new(UnsyncBoxBody::new(body))).unwrap();
    (feed, memory.counted(request).into_body())
}

fn partial_message(announced: u32, sent: usize) -> Bytes {
    let mut bytes = vec![0];
    bytes.extend_from_slice(&announced.to_be_bytes());
    bytes.resize(PREFIX + sent, 7);
    bytes.into()
}

/// Polls once, and returns the size of the next chunk.
fn poll_once(body: &mut Body) -> Poll<Option<Result<usize, Status>>> {
    let frame = Pin::new(body).poll_frame(&mut Context::from_waker(Waker::noop()));
    frame.map(|frame| frame.map(|frame| frame.map(|frame| frame.into_data().unwrap().len())))
}

fn refusal(body: &mut Body) -> ErrorDetail {
    match poll_once(body) {
        Poll::Ready(Some(Err(status))) => ErrorDetail::from_status(&status),
        other => panic!("no refusal: {other:?}"),
    }
}

const CALL: &str = "/gossip.v1.RunService/RegisterShards";
const PEER: &str = "/gossip.v1.PeerService/Messages";
const MIB: u32 = 1 << 20;

#[tokio::test]
async fn partial_requests_are_limited_and_release_their_memory() {
    let (memory, budget) = memory();
    let mut halves = Vec::new();
    let mut admitted = 0;
    let mut refused = 0;
    for _ in 0..50 {
        let (mut feed, mut body) = call(&memory, CALL);
        feed.send_data(partial_message(MIB, 1_000)).await.unwrap();
        match poll_once(&mut body) {
            Poll::Ready(Some(Ok(_))) => admitted += 1,
            Poll::Ready(Some(Err(status))) => {
                let detail = ErrorDetail::from_status(&status);
                assert_eq!((detail.reason.as_str(), detail.definite), ("OVERLOADED", true));
                assert!(detail.retry_after.is_some());
                refused += 1;
            }
            other => panic!("{other:?}"),
        }
        halves.push((feed, body));
        assert!(budget.used() <= u64::from(4 * MIB));
    }
    assert_eq!((admitted, refused), (4, 46));
    // Small requests and peers are not charged.
    for (path, announced) in [(CALL, 4 << 10), (PEER, 16 << 10)] {
        let (mut feed, mut body) = call(&memory, path);
        feed.send_data(partial_message(announced, announced as usize)).await.unwrap();
        assert!(matches!(poll_once(&mut body), Poll::Ready(Some(Ok(_)))), "{path}");
    }
    // One client disconnects.
    halves.remove(0);
    assert_eq!(budget.used(), u64::from(3 * MIB));
    halves.clear();
    assert_eq!(budget.used(), 0);
}

#[tokio::test]
async fn the_prefix_may_arrive_byte_by_byte_and_data_after_the_message_is_dropped() {
    let (memory, budget) = memory();
    let (mut feed, mut body) = call(&memory, CALL);
    let message = partial_message(10_000, 10_000);
    for byte in &message[..PREFIX] {
        assert_eq!(budget.used(), 0);
        feed.send_data(vec![*byte].into()).await.unwrap();
        assert!(matches!(poll_once(&mut body), Poll::Ready(Some(Ok(1)))));
    }
    assert_eq!(budget.used(), 10_000);
    feed.send_data(message.slice(PREFIX..)).await.unwrap();
    assert!(matches!(poll_once(&mut body), Poll::Ready(Some(Ok(10_000)))));
    feed.send_data(partial_message(8 * MIB, 100_000)).await.unwrap();
    assert!(poll_once(&mut body).is_pending(), "a second message went on");
    drop(feed);
    // A channel that ends without a trailer counts as an abort.
    let end = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await;
    assert!(!matches!(end, Some(Ok(_))), "{end:?}");
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_message_times_out() {
    let (memory, budget) = memory();
    for (path, announced) in [(CALL, MIB), (CALL, 10), (PEER, 10)] {
        let (mut feed, mut body) = call(&memory, path);
        feed.send_data(partial_message(announced, 9)).await.unwrap();
        assert!(matches!(poll_once(&mut body), Poll::Ready(Some(Ok(_)))));
        assert!(poll_once(&mut body).is_pending());
        tokio::time::advance(RECEIVE_TIMEOUT - Duration::from_secs(1)).await;
        // Polling does not extend the timeout.
        assert!(poll_once(&mut body).is_pending());
        tokio::time::advance(Duration::from_secs(1)).await;
        let late = refusal(&mut body);
        assert_eq!((late.reason.as_str(), late.definite), ("TIMEOUT", true));
    }
    assert_eq!(budget.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_peer_is_only_limited_until_its_hello_is_complete() {
    let (memory, budget) = memory();
    let (mut feed, mut body) = call(&memory, PEER);
    feed.send_data(partial_message(16 * MIB, 0)).await.unwrap();
    let detail = refusal(&mut body);
    assert_eq!((detail.reason.as_str(), detail.metadata["field"].as_str()), ("INVALID_ARGUMENT", "hello"));
    let (mut feed, mut body) = call(&memory, PEER);
    feed.send_data(partial_message(100, 100)).await.unwrap();
    assert!(matches!(poll_once(&mut body), Poll::Ready(Some(Ok(105)))));
    tokio::time::advance(10 * RECEIVE_TIMEOUT).await;
    assert!(poll_once(&mut body).is_pending());
    feed.send_data(partial_message(16 * MIB, 50_000)).await.unwrap();
    assert!(matches!(poll_once(&mut body), Poll::Ready(Some(Ok(50_005)))));
    assert_eq!(budget.used(), 0);
}
