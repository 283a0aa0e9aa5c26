//! Tests of a lease guard against a node that is too old to count a run's leases.

use std::time::Duration;

use gossip_client::{Client, LeaseGuard, LeaseOptions, Options};
use gossip_proto::v1;
use gossip_proto::v1::run_service_server::RunServiceServer;
use gossip_proto::v1::shard_service_server::{ShardService, ShardServiceServer};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use crate::support::Node;

/// Lists three pages of shards, and passes all other calls to a scripted node.
struct Listing(Node);

fn page(live: usize, expired: usize, next: &str) -> v1::ListShardsResponse {
    let shard = |deadline_ms| v1::Shard {
        range: Some(v1::Range::default()),
        status: v1::ShardStatus::Active.into(),
        lease: Some(v1::LeaseRecord { deadline_ms, ..v1::LeaseRecord::default() }),
        ..v1::Shard::default()
    };
    v1::ListShardsResponse {
        shards: [vec![shard(101); live], vec![shard(100); expired]].concat(),
        next: next.into(),
        read: Some(v1::ReadInfo { lease_clock_ms: 100, ..v1::ReadInfo::default() }),
        ..v1::ListShardsResponse::default()
    }
}

macro_rules! shard_service {
    ($($method:ident($request:ident) -> $response:ident;)*) => {
        #[tonic::async_trait]
        impl ShardService for Listing {
            async fn list_shards(
                &self,
                request: Request<v1::ListShardsRequest>,
            ) -> Result<Response<v1::ListShardsResponse>, Status> {
                Ok(Response::new(match &request.get_ref().after[..] {
                    "" => page(20, 0, "second"),
                    "second" => page(10, 1, "third"),
                    _ => page(5, 1, ""),
                }))
            }

            $(async fn $method(&self, request: Request<v1::$request>) -> Result<Response<v1::$response>, Status> {
                self.0.$method(request).await
            })*
        }
    };
}

shard_service! {
    acquire(AcquireRequest) -> GrantResponse;
    claim(ClaimRequest) -> GrantResponse;
    renew(RenewRequest) -> RenewResponse;
    checkpoint(CheckpointRequest) -> CheckpointResponse;
    release(ReleaseRequest) -> ReleaseResponse;
    complete(CompleteRequest) -> CompleteResponse;
    park(ParkRequest) -> ParkResponse;
    unpark(UnparkRequest) -> UnparkResponse;
    skip_shard(SkipShardRequest) -> SkipShardResponse;
    split_replace(SplitReplaceRequest) -> SplitReplaceResponse;
    split_residual(SplitResidualRequest) -> SplitResidualResponse;
    get_shard(GetShardRequest) -> GetShardResponse;
}

#[tokio::test]
async fn live_leases_are_counted_up_to_the_first_page_with_a_free_shard() {
    let node = Node::start(vec![]).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client::lazy(vec![listener.local_addr().unwrap().to_string()], Options::default()).unwrap();
    let server = Server::builder()
        .add_service(ShardServiceServer::new(Listing(node.clone())))
        .add_service(RunServiceServer::new(node));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    let options = LeaseOptions::lease(Duration::from_secs(600));
    let guard = LeaseGuard::acquire(&client, "r", "s", "w", options).await.unwrap();
    // Each lease adds 5 ms.
    assert_eq!(guard.demand().await.poll_after, Duration::from_millis(150));
    guard.release().await.unwrap();
}
