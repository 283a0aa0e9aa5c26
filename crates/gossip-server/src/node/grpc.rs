//! A node's gRPC server, its services and its health checks.

use std::sync::LazyLock;
use std::time::Duration;

use gossip_common::memory::{MemoryBudget, SMALL};
use gossip_proto::FILE_DESCRIPTOR_SET;
use gossip_proto::pipeline::LARGEST_CALL;
use gossip_proto::v1::cluster_service_server::ClusterServiceServer;
use gossip_proto::v1::lock_service_server::LockServiceServer;
use gossip_proto::v1::peer_service_server::PeerServiceServer;
use gossip_proto::v1::pipeline_service_server::PipelineServiceServer;
use gossip_proto::v1::pool_service_server::PoolServiceServer;
use gossip_proto::v1::quota_service_server::QuotaServiceServer;
use gossip_proto::v1::run_service_server::RunServiceServer;
use gossip_proto::v1::shard_service_server::ShardServiceServer;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tokio::sync::mpsc::Receiver;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::util::{MapRequestLayer, MapResponseLayer};

use crate::config::Settings;
use crate::network::accept;
use crate::readiness::Readiness;
use crate::server::{
    Cluster, LARGEST_REQUEST, MAX_HEADERS_WITH_TOKEN, Pools, Quotas, RequestMemory, Runs, ServiceState, Shards,
    Startup, finished,
};
use crate::system::os::TcpListener;
use crate::transport::{Inbound, LATE_FRAMES, MAX_MESSAGE};

/// A running server. Until `startup` is finished, it tells callers that the node is loading.
pub(super) struct GrpcServer {
    pub(super) task: JoinHandle<()>,
    pub(super) startup: Startup,
    pub(super) health: HealthReporter,
    pub(super) health_routes: Routes,
    pub(super) request_budget: MemoryBudget,
}

impl GrpcServer {
    pub(super) async fn start(settings: &Settings, listener: TcpListener, file_limit: usize) -> Self {
        let (health, health_service) = tonic_health::server::health_reporter();
        set_health(&health, false).await;
        let health_routes = Routes::new(health_service.max_decoding_message_size(SMALL));
        let startup = Startup::new(&settings.id, health_routes.clone());

        let request_budget = MemoryBudget::new(settings.in_flight_bytes.into());
        let connections = accept::connections(listener, file_limit, settings.auth.clone());
        let request_memory = RequestMemory::new(settings.in_flight_bytes, request_budget.clone());
        let task = tokio::spawn(serve(connections, startup.clone(), request_memory));
        GrpcServer { task, startup, health, health_routes, request_budget }
    }
}

pub(super) fn add_services(routes: Routes, inbound: Inbound, state: ServiceState, cluster: Cluster) -> Routes {
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
    };
    let known = "the build generated valid descriptors";

    routes
        .add_service(RunServiceServer::new(Runs(state.clone())).max_decoding_message_size(LARGEST_REQUEST))
        .add_service(PipelineServiceServer::new(Shards(state.clone())).max_decoding_message_size(LARGEST_CALL))
        .add_service(PoolServiceServer::new(Pools(state.clone())).max_decoding_message_size(LARGEST_REQUEST))
        .add_service(LockServiceServer::new(Pools(state.clone())))
        .add_service(QuotaServiceServer::new(Quotas(state.clone())))
        .add_service(ShardServiceServer::new(Shards(state)))
        .add_service(ClusterServiceServer::new(cluster))
        .add_service(PeerServiceServer::new(inbound).max_decoding_message_size(MAX_MESSAGE))
        .add_service(reflection().build_v1().expect(known).max_decoding_message_size(SMALL))
        // The v1alpha reflection service, for older tools.
        .add_service(reflection().build_v1alpha().expect(known).max_decoding_message_size(SMALL))
        .prepare()
}

/// Serves connections until it is aborted.
async fn serve(connections: Receiver<std::io::Result<accept::Connection>>, services: Startup, memory: RequestMemory) {
    let server = Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(10)))
        .http2_keepalive_timeout(Some(Duration::from_secs(20)))
        // This matches the node's own limit on requests. A client's queued claims share a connection with its renewals,
        // and must not block them.
        .max_concurrent_streams(4096)
        // A client may cancel that many calls while this node is paused. Lower limits would close the connection, with
        // its renewals.
        .http2_max_pending_accept_reset_streams(Some(4096))
        .http2_max_local_error_reset_streams(Some(LATE_FRAMES))
        .http2_max_header_list_size(MAX_HEADERS_WITH_TOKEN as u32)
        // The limit on unread data. It is sized for peers: 2 MiB in flight allow 200 Mbit/s at a round trip of 80 ms.
        .initial_stream_window_size(2 << 20)
        .initial_connection_window_size(4 << 20)
        .layer(MapResponseLayer::new(finished))
        .layer(MapRequestLayer::new(move |request| memory.counted(request)))
        .serve_with_incoming(services, ReceiverStream::new(connections));

    if let Err(error) = server.await {
        tracing::error!(%error, "the gRPC server failed");
    }
}

/// The names whose health can be checked. The empty one stands for the whole node.
static SERVICES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let descriptors = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("the build generated valid descriptors");
    let mut names = vec![String::new()];
    for file in &descriptors.file {
        names.extend(file.service.iter().map(|service| format!("{}.{}", file.package(), service.name())));
    }
    names
});

async fn set_health(health: &HealthReporter, serves: bool) {
    let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
    for service in &*SERVICES {
        health.set_service_status(service, status).await;
    }
    metrics::gauge!("gossip_ready").set(f64::from(u8::from(serves)));
}

pub(super) async fn report_health(health: HealthReporter, readiness: Readiness) {
    readiness.follow(|is_ready| set_health(&health, is_ready)).await;
}
