//! Forwarding, and the conventions of gRPC, as generated stubs see them.

use gossip_client::{OpId, Reason};
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use gossip_proto::v1::run_service_client::RunServiceClient;
use gossip_proto::v1::shard_service_client::ShardServiceClient;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1alpha::ServerReflectionRequest;
use tonic_reflection::pb::v1alpha::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1alpha::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1alpha::server_reflection_response::MessageResponse;

use crate::kit::{Cluster, RUN, STABLE_LEADER, TEST_TIMEOUT, until};

async fn connect(address: &str) -> Channel {
    Endpoint::from_shared(format!("http://{address}")).unwrap().timeout(TEST_TIMEOUT).connect().await.unwrap()
}

fn creation(run: &str, op: OpId) -> Request<v1::CreateRunRequest> {
    Request::new(v1::CreateRunRequest {
        tenant: "default".into(),
        run: run.into(),
        op_id: op.to_string(),
        ..v1::CreateRunRequest::default()
    })
}

/// Sends a request to create a run to this node only, with the forwarding header.
async fn create_through(address: &str, run: &str, op: OpId) -> Result<v1::RunResponse, Status> {
    let mut request = creation(run, op);
    request.metadata_mut().insert("gossip-forward", "1".parse().unwrap());
    RunServiceClient::new(connect(address).await).create_run(request).await.map(tonic::Response::into_inner)
}

#[tokio::test]
async fn a_follower_forwards_to_the_leader_on_request() {
    let cluster = Cluster::start(3, &[STABLE_LEADER]).await;
    let leader = cluster.leader().await;
    for node in 0..3 {
        let name = format!("through-{node}");
        let op = OpId::random();
        let address = &cluster.nodes[node].address;
        let first = create_through(address, &name, op).await.unwrap();
        let second = create_through(address, &name, op).await.unwrap();
        let effect = |answer: &v1::RunResponse| answer.write.as_ref().map(|write| write.effect_index);
        assert_eq!((effect(&second), &second.run), (effect(&first), &first.run), "the op id tells that it is the same");
        let again = ErrorDetail::from_status(&create_through(address, &name, OpId::random()).await.unwrap_err());
        assert_eq!((again.reason.as_str(), again.definite), ("RUN_EXISTS", true));
        // Without the header, the client is redirected as usual.
        let plain =
            cluster.long_attempt_at(node).create_run(OpId::random(), &format!("plain-{node}"), Vec::new()).await;
        assert_eq!(plain.is_ok(), node == leader);
    }
    let follower = &cluster.nodes[(leader + 1) % 3].address;
    let channel = connect(follower).await;
    let mut request = Request::new(v1::TransferLeaderRequest { to: "n9".into() });
    request.metadata_mut().insert("gossip-forward", "1".parse().unwrap());
    let refused = ClusterServiceClient::new(channel).transfer_leader(request).await.unwrap_err();
    assert_eq!(ErrorDetail::from_status(&refused).reason, "BAD_CHANGE", "the leader's own error");
}

#[tokio::test]
async fn forwarding_to_a_dead_leader_reports_whether_the_outcome_is_known() {
    let mut cluster = Cluster::start(3, &[STABLE_LEADER]).await;
    let leader = cluster.leader().await;
    let follower = cluster.nodes[(leader + 1) % 3].address.clone();
    create_through(&follower, "before", OpId::random()).await.unwrap();
    cluster.nodes[leader].kill();
    let op = OpId::random();
    until("the next leader", async || match create_through(&follower, "after", op).await {
        Ok(_) => true,
        Err(status) => {
            let detail = ErrorDetail::from_status(&status);
            let known = ["NOT_LEADER", "LEADERSHIP_LOST"].contains(&&detail.reason[..]);
            assert!(known && detail.definite == (detail.reason == "NOT_LEADER"), "{detail:?}");
            false
        }
    })
    .await;
}

#[tokio::test]
async fn with_the_setting_a_follower_forwards_unless_the_client_declines() {
    let cluster = Cluster::start(3, &[STABLE_LEADER, "--forward-writes"]).await;
    let follower = (cluster.leader().await + 1) % 3;
    let mut stub = RunServiceClient::new(connect(&cluster.nodes[follower].address).await);
    stub.create_run(creation("forwarded", OpId::random())).await.unwrap();
    let declined = cluster.long_attempt_at(follower).create_run(OpId::random(), "direct", Vec::new()).await;
    assert_eq!(declined.unwrap_err().kind(), Reason::NotLeader);
}

#[tokio::test]
async fn a_channel_is_told_not_to_retry_a_final_response() {
    let cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    let mut stub = ShardServiceClient::new(connect(&cluster.nodes[0].address).await);
    let claim = || v1::ClaimRequest {
        tenant: "default".into(),
        run: RUN.into(),
        op_id: OpId::random().to_string(),
        worker: "stub".into(),
        lease_ms: 600_000,
        ..v1::ClaimRequest::default()
    };
    stub.claim(claim()).await.unwrap();
    let none_free = stub.claim(claim()).await.unwrap_err();
    assert_eq!(none_free.metadata().get("grpc-retry-pushback-ms").unwrap(), "-1");
}

/// Uses `v1alpha`, as older tools do.
async fn reflect(channel: &Channel, request: MessageRequest) -> MessageResponse {
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(request) };
    let mut client = ServerReflectionClient::new(channel.clone());
    let mut responses = client.server_reflection_info(tokio_stream::iter([request])).await.unwrap().into_inner();
    responses.message().await.unwrap().unwrap().message_response.unwrap()
}

#[tokio::test]
async fn reflection_has_the_error_details_and_every_service_has_a_health_status() {
    let cluster = Cluster::start(1, &[]).await;
    let channel = connect(&cluster.nodes[0].address).await;
    let details = reflect(&channel, MessageRequest::FileContainingSymbol("google.rpc.ErrorInfo".into())).await;
    assert!(matches!(details, MessageResponse::FileDescriptorResponse(_)), "{details:?}");

    let response = reflect(&channel, MessageRequest::ListServices(String::new())).await;
    let MessageResponse::ListServicesResponse(list) = response else { panic!("{response:?}") };
    assert!(list.service.iter().any(|service| service.name == "gossip.v1.PoolService"), "{list:?}");
    let mut health = HealthClient::new(channel);
    for service in list.service.iter().filter(|service| service.name.starts_with("gossip.")) {
        let response = health.check(HealthCheckRequest { service: service.name.clone() }).await.unwrap();
        assert_eq!(response.into_inner().status(), ServingStatus::Serving, "{}", service.name);
    }
}
