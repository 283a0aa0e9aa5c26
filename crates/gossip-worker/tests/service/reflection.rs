//! gRPC reflection, including the `v1alpha` service that older tools use.

use tonic::transport::Endpoint;
use tonic_reflection::pb::v1alpha::ServerReflectionRequest;
use tonic_reflection::pb::v1alpha::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1alpha::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1alpha::server_reflection_response::MessageResponse;

use crate::kit::Cluster;

#[tokio::test]
async fn the_v1alpha_service_lists_all_services() {
    let cluster = Cluster::start(1, &[]).await;
    let node = Endpoint::from_shared(format!("http://{}", cluster.nodes[0].address)).unwrap();
    let mut client = ServerReflectionClient::new(node.connect().await.unwrap());
    let message_request = Some(MessageRequest::ListServices(String::new()));
    let ask = ServerReflectionRequest { host: String::new(), message_request };
    let mut answers = client.server_reflection_info(tokio_stream::iter([ask])).await.unwrap().into_inner();
    let answer = answers.message().await.unwrap().unwrap().message_response;
    let Some(MessageResponse::ListServicesResponse(list)) = answer else { panic!("{answer:?}") };
    assert!(list.service.iter().any(|service| service.name == "gossip.v1.ShardService"), "{list:?}");
}
