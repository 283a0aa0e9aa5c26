//! Unfinished requests and unread responses use limited memory, and do not block other clients. These tests use raw
//! HTTP/2, because gRPC libraries do not misbehave like this.

use std::time::Duration;

use bytes::Bytes;
use gossip_client::{Client, Consistency, OpId, ShardSpec};
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use prost::Message as _;
use tokio::net::TcpStream;
use tokio::task::{JoinHandle, JoinSet};
use tonic::Status;
use tonic::codegen::http::Request;

use crate::kit::{Cluster, RUN, TEST_TIMEOUT, free_addresses, scrape, until};

const LEASE: Duration = Duration::from_secs(60);
/// The minimum of `--in-flight-mib`.
const BUDGET: u64 = 16 << 20;

/// One raw HTTP/2 connection. It closes when its task ends.
struct RawClient {
    requests: SendRequest<Bytes>,
    connection: JoinHandle<()>,
}

impl RawClient {
    /// A connection with a flow control window of `window` bytes for each response.
    async fn connect(address: &str, window: u32) -> Self {
        let stream = TcpStream::connect(address).await.unwrap();
        let (requests, connection) =
            h2::client::Builder::new().initial_window_size(window).handshake(stream).await.unwrap();
        let connection = tokio::spawn(async move {
            // The node may close the connection in any way.
            let _ = connection.await;
        });
        RawClient { requests, connection }
    }

    async fn begin(&mut self, path: &str, bytes: Vec<u8>, end: bool) -> (ResponseFuture, SendStream<Bytes>) {
        let request = Request::post(format!("http://node{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())
            .unwrap();
        let mut requests = self.requests.clone().ready().await.unwrap();
        let (answer, mut body) = requests.send_request(request, false).unwrap();
        body.send_data(bytes.into(), end).unwrap();
        (answer, body)
    }
}

impl Drop for RawClient {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

fn message(announced: usize, sent: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0];
    bytes.extend_from_slice(&u32::try_from(announced).unwrap().to_be_bytes());
    bytes.extend_from_slice(sent);
    bytes
}

/// Waits for the response, and returns its error.
async fn refusal(answer: ResponseFuture) -> Option<ErrorDetail> {
    let answer = tokio::time::timeout(TEST_TIMEOUT, answer).await.expect("no response").unwrap();
    Status::from_header_map(answer.headers()).map(|status| ErrorDetail::from_status(&status))
}

fn counted(metrics: &str, kind: &str) -> Option<u64> {
    let name = format!("gossip_requests_bytes{{kind=\"{kind}\"}} ");
    scrape(metrics).lines().find_map(|line| line.strip_prefix(&name)?.parse::<f64>().ok()).map(|bytes| bytes as u64)
}

/// Creates a run with this many shards, each with metadata of the maximum size.
async fn large_run(client: &Client, run: &str, shards: usize) -> Result<(), gossip_client::Error> {
    let key = |n: usize| format!("{n:05}").into_bytes();
    let shard = |n| ShardSpec { metadata: vec![7; 16 << 10], ..ShardSpec::new(format!("s{n}"), key(n), key(n + 1)) };
    client.register_shards(OpId::random(), run, (0..shards).map(shard).collect(), true).await.map(drop)
}

/// `client` does not retry, so no call may be rejected. The caller then checks that the budget is still exhausted, so
/// none has waited for room either.
async fn others_are_served(client: &Client) {
    for _ in 0..20 {
        let grant = client.acquire(OpId::random(), RUN, "s0", "w", LEASE, Duration::ZERO).await.unwrap();
        client.renew(OpId::random(), RUN, &grant.lease, LEASE).await.unwrap();
        client.release(OpId::random(), RUN, &grant.lease).await.unwrap();
    }
}

#[tokio::test]
async fn partial_requests_stay_within_their_budget() {
    let metrics = free_addresses(1).remove(0);
    let cluster = Cluster::start(1, &["--in-flight-mib", "16", "--metrics-listen", &metrics]).await;
    cluster.prepare(1).await;
    let client = &cluster.client_with_long_attempts();
    let once = client.pinned(&cluster.nodes[0].address);
    client.create_run(OpId::random(), "large", Vec::new()).await.unwrap();
    let mut rude = Vec::new();
    let mut halves = Vec::new();
    for _ in 0..4 {
        let mut connection = RawClient::connect(&cluster.nodes[0].address, 64 << 10).await;
        for _ in 0..25 {
            let half = message(7 << 20, &[b"\x0a\x07default", &[7; 10_000][..]].concat());
            halves.push(connection.begin("/gossip.v1.RunService/RegisterShards", half, false).await);
        }
        rude.push(connection);
    }
    let mut bodies = Vec::new();
    let mut responses = JoinSet::new();
    for (answer, body) in halves {
        bodies.push(body);
        responses.spawn(refusal(answer));
    }
    for _ in 0..98 {
        let detail = responses.join_next().await.unwrap().unwrap().expect("no refusal");
        assert_eq!((detail.reason.as_str(), detail.definite), ("OVERLOADED", true));
        assert!(detail.retry_after.is_some());
    }
    until("the gauge", async || counted(&metrics, "arriving") == Some(14 << 20)).await;
    others_are_served(&once).await;
    let overloaded = large_run(&once, "large", 200).await.unwrap_err();
    assert_eq!((overloaded.reason.as_str(), overloaded.definite), ("OVERLOADED", true), "{overloaded}");
    assert!(overloaded.retry_after.is_some());
    let other = once.for_tenant("other");
    other.create_run(OpId::random(), "large", Vec::new()).await.unwrap();
    large_run(&other, "large", 200).await.expect("another tenant has its own share");
    assert!(responses.try_join_next().is_none(), "twice 7 MiB fit");
    // The clients disconnect.
    drop((responses, rude, bodies));
    until("room", async || large_run(&once, "large", 200).await.is_ok()).await;
    until("the gauge", async || counted(&metrics, "arriving") == Some(0)).await;
}

#[tokio::test]
async fn unread_responses_stay_within_their_budget() {
    let metrics = free_addresses(1).remove(0);
    let cluster = Cluster::start(1, &["--in-flight-mib", "16", "--metrics-listen", &metrics]).await;
    cluster.prepare(1).await;
    let client = &cluster.client_with_long_attempts();
    let once = client.pinned(&cluster.nodes[0].address);
    client.create_run(OpId::random(), "large", Vec::new()).await.unwrap();
    large_run(client, "large", 200).await.unwrap();
    let request = v1::ListShardsRequest {
        tenant: "default".into(),
        run: "large".into(),
        page_size: 1_000,
        consistency: v1::Consistency::Stale.into(),
        ..v1::ListShardsRequest::default()
    };
    let request = request.encode_to_vec();
    let mut rude = RawClient::connect(&cluster.nodes[0].address, 1_000).await;
    let mut unread: Vec<RecvStream> = Vec::new();
    let mut refused = 0;
    for _ in 0..60 {
        let whole = message(request.len(), &request);
        let (answer, _) = rude.begin("/gossip.v1.ShardService/ListShards", whole, true).await;
        let answer = answer.await.unwrap();
        match Status::from_header_map(answer.headers()) {
            Some(status) => {
                let detail = ErrorDetail::from_status(&status);
                assert_eq!((detail.reason.as_str(), detail.definite), ("OVERLOADED", true));
                refused += 1;
            }
            None => unread.push(answer.into_body()),
        }
    }
    assert!((40..60).contains(&refused), "{refused} of 60 were refused");
    until("the gauge", async || {
        counted(&metrics, "reads").is_some_and(|bytes| (BUDGET - (2 << 20)..=BUDGET).contains(&bytes))
    })
    .await;
    others_are_served(&once).await;
    let page = || once.list_shards("large", None, None, 1_000, Consistency::Stale);
    assert_eq!(page().await.unwrap_err().reason, "OVERLOADED");
    let other = once.for_tenant("other");
    other.list_runs(None, 100, Consistency::Stale).await.expect("another tenant has its own share");
    drop((rude, unread));
    until("room", async || page().await.is_ok()).await;
    until("the gauge", async || counted(&metrics, "reads") == Some(0)).await;
}

#[tokio::test]
async fn undecodable_requests_are_rejected_definitely_and_counted() {
    let metrics = free_addresses(1).remove(0);
    let cluster = Cluster::start(1, &["--metrics-listen", &metrics]).await;
    let mut rude = RawClient::connect(&cluster.nodes[0].address, 64 << 10).await;
    let garbage = [message(4, &[0xff; 4]), message(100, &[1; 10]), vec![0, 0, 0], Vec::new()];
    for bytes in garbage {
        let (answer, _body) = rude.begin("/gossip.v1.ShardService/Acquire", bytes.clone(), true).await;
        let detail = refusal(answer).await.expect("no refusal");
        assert_eq!((detail.reason.as_str(), detail.definite), ("INVALID_ARGUMENT", true), "{bytes:?}: {detail:?}");
        assert_eq!(detail.metadata.get("field").map(String::as_str), Some("request"));
    }
    let refused = "gossip_operations_total{operation=\"malformed\",outcome=\"INVALID_ARGUMENT\"} 4";
    assert!(scrape(&metrics).contains(refused), "{}", scrape(&metrics));
}
