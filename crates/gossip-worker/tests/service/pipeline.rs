//! Many calls over one stream.

use std::time::Duration;

use gossip_client::{Client, Cursor, Error, LeaseRef, with_place};
use gossip_proto::errors::ErrorDetail;
use gossip_proto::pipeline::LARGEST_CALL;
use gossip_proto::v1::PipelineRequest;
use gossip_proto::v1::pipeline_response::Answer;
use gossip_proto::v1::pipeline_service_client::PipelineServiceClient;
use nix::sys::signal::Signal;
use tokio::task::JoinSet;
use tokio_stream::StreamExt;

use crate::kit::{Cluster, RUN, TEST_TIMEOUT, free_addresses, scrape};

async fn acquire(client: &Client, shard: usize) -> Result<LeaseRef, Error> {
    let shard = format!("s{shard}");
    Ok(client.acquire(client.op_id(), RUN, &shard, "w", Duration::from_secs(600), Duration::ZERO).await?.lease)
}

/// Uses more workers than the number of calls that a stream can queue.
#[tokio::test]
#[ignore = "slow"]
async fn each_worker_of_a_busy_client_gets_its_own_responses_and_errors() {
    const WORKERS: usize = 3_000;
    let metrics = free_addresses(1).remove(0);
    let cluster = Cluster::start(1, &["--metrics-listen", &metrics]).await;
    cluster.prepare(WORKERS).await;
    let client = cluster.client_with_long_attempts();
    let work = |shard: usize| {
        let client = client.clone();
        async move {
            let lease = acquire(&client, shard).await.unwrap();
            for token in [0, LARGEST_CALL - shard % 200, 1] {
                let cursor = Cursor { key: format!("{shard:05}").into(), token: vec![7; token] };
                assert_eq!(client.checkpoint(client.op_id(), RUN, &lease, cursor.clone()).await, Ok(cursor));
            }
            let (held, place) = with_place(acquire(&client, shard)).await;
            let held = held.unwrap_err();
            assert!(held.reason == "LEASE_HELD" && held.retry_after.is_some() && place.is_some(), "{held:?}");
        }
    };
    (0..WORKERS).map(work).collect::<JoinSet<_>>().join_all().await;
    assert!(scrape(&metrics).contains("\ngossip_pipelined_calls_total "), "no call went over a stream");
}

#[tokio::test]
async fn a_call_whose_stream_breaks_is_indefinite() {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.prepare(21).await;
    for shard in 0..20 {
        acquire(&cluster.client, shard).await.unwrap();
    }
    let client = cluster.at(0);
    cluster.nodes[0].signal(Signal::SIGSTOP);
    let kill = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        cluster.nodes[0].kill();
    };
    let (lost, ()) = tokio::join!(acquire(&client, 20), kill);
    assert!(lost.as_ref().is_err_and(|lost| !lost.definite), "{lost:?}");
    cluster.nodes[0].start();
    acquire(&cluster.client, 20).await.unwrap();
}

/// If a stream could stay open forever, the token that opened it would never expire.
#[tokio::test]
async fn a_node_ends_a_stream_that_its_caller_keeps_open() {
    let cluster = Cluster::start(1, &[]).await;
    let mut client = PipelineServiceClient::connect(format!("http://{}", cluster.nodes[0].address)).await.unwrap();
    let calls = tokio_stream::once(PipelineRequest { id: 9, call: None }).chain(tokio_stream::pending());
    let mut answers = client.pipeline(calls).await.unwrap().into_inner();
    let first = answers.message().await.unwrap().unwrap();
    let Some(Answer::Error(error)) = first.answer else { panic!("{first:?}") };
    let detail = ErrorDetail::from_status(&error.into());
    assert_eq!((first.id, &detail.metadata["field"][..], detail.definite), (9, "call", true));
    assert_eq!(tokio::time::timeout(TEST_TIMEOUT, answers.message()).await.unwrap().unwrap(), None);
}
