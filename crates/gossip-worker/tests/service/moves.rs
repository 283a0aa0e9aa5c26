//! Address changes, and forwarding for clients that cannot reach every node.

use std::time::Duration;

use gossip_client::{Client, Consistency, OpId, Options};
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use gossip_proto::v1::run_service_client::RunServiceClient;
use nix::sys::signal::Signal;
use tonic::transport::Endpoint;
use tonic::{Request, Status};

use crate::kit::{Cluster, Node, RUN, TEST_TIMEOUT, free_addresses, until};

fn peers(addresses: &[String]) -> String {
    (1..).zip(addresses).map(|(n, address)| format!("n{n}={address}")).collect::<Vec<_>>().join(",")
}

fn addresses(cluster: &Cluster) -> Vec<String> {
    cluster.nodes.iter().map(|node| node.address.clone()).collect()
}

fn stop(cluster: &mut Cluster, node: usize) {
    cluster.nodes[node].signal(Signal::SIGTERM);
    assert!(cluster.nodes[node].ended().success(), "{}", cluster.nodes[node].log());
}

/// Waits until every node reports these addresses.
async fn know(cluster: &Cluster, addresses: &[String]) {
    for node in 0..cluster.nodes.len() {
        until("the new addresses", async || {
            let members = cluster.at(node).members().await.unwrap_or_default();
            members.iter().map(|member| &member.address).eq(addresses)
        })
        .await;
    }
}

#[tokio::test]
async fn a_node_is_reached_at_its_newly_advertised_address() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let before = peers(&addresses(&cluster));
    for node in [2, 0] {
        stop(&mut cluster, node);
        let address = free_addresses(1).remove(0);
        let name = cluster.nodes[node].name.clone();
        let folder = cluster.folder.path().to_path_buf();
        cluster.nodes[node] = Node::new(&folder, &name, &address, &["--peers", &before, "--advertise", &address]);
        cluster.ready().await;
        know(&cluster, &addresses(&cluster)).await;
    }
    // The new address persists without the flag, because it is in the log.
    cluster.nodes[1].kill();
    cluster.nodes[1].start();
    cluster.ready().await;
    cluster.client.create_run(OpId::random(), "after", Vec::new()).await.unwrap();
}

#[tokio::test]
async fn a_founder_can_advertise_another_address_at_its_first_start() {
    let folder = tempfile::tempdir().unwrap();
    let entries = free_addresses(3);
    let third = free_addresses(1).remove(0);
    let peers = peers(&entries);
    let nodes = vec![
        Node::new(folder.path(), "n1", &entries[0], &["--peers", &peers]),
        Node::new(folder.path(), "n2", &entries[1], &["--peers", &peers]),
        Node::new(folder.path(), "n3", &third, &["--peers", &peers, "--advertise", &third]),
    ];
    let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
    let client = Client::lazy(entries[..2].to_vec(), options).unwrap();
    let cluster = Cluster { nodes, client, folder };
    cluster.ready().await;
    know(&cluster, &addresses(&cluster)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn all_addresses_may_change_at_once() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let seeds = addresses(&cluster).join(",");
    let fourth = free_addresses(1).remove(0);
    cluster.client.add_node("n4", &fourth).await.unwrap();
    cluster.nodes.push(Node::new(cluster.folder.path(), "n4", &fourth, &["--join", &seeds]));
    cluster.ready().await;
    until("a vote", async || cluster.client.members().await.is_ok_and(|all| all.iter().all(|member| member.voter)))
        .await;
    for round in 0..2 {
        (0..4).for_each(|node| cluster.nodes[node].kill());
        let now = free_addresses(4);
        let peers = peers(&now[..3]);
        let seeds = now[..3].join(",");
        for (node, address) in now.iter().enumerate() {
            let how = if node < 3 { ["--peers", &peers] } else { ["--join", &seeds] };
            cluster.nodes[node] = Node::new(cluster.folder.path(), &format!("n{}", node + 1), address, &how);
        }
        let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
        cluster.client = Client::lazy(now.clone(), options).unwrap();
        cluster.ready().await;
        assert_eq!(cluster.client.get_run(RUN, Consistency::Linearizable).await.unwrap().value.roots, 1);
        cluster.client.create_run(OpId::random(), &format!("after-{round}"), Vec::new()).await.unwrap();
        know(&cluster, &now).await;
    }
}

/// Sends a request to create a run to this node only, with the forwarding header.
async fn create_through(address: &str, run: &str, op: OpId) -> Result<v1::RunResponse, Status> {
    let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap();
    let run = run.to_owned();
    let mut request = Request::new(v1::CreateRunRequest {
        tenant: "default".into(),
        run,
        op_id: op.to_string(),
        ..v1::CreateRunRequest::default()
    });
    request.metadata_mut().insert("gossip-forward", "1".parse().unwrap());
    request.set_timeout(Duration::from_secs(10));
    RunServiceClient::new(channel).create_run(request).await.map(tonic::Response::into_inner)
}

#[tokio::test]
async fn a_follower_forwards_to_the_leader_on_request() {
    let cluster = Cluster::start(3, &[]).await;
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
    let channel = Endpoint::from_shared(format!("http://{follower}")).unwrap().connect().await.unwrap();
    let mut request = Request::new(v1::TransferLeaderRequest { to: "n9".into() });
    request.metadata_mut().insert("gossip-forward", "1".parse().unwrap());
    let refused = ClusterServiceClient::new(channel).transfer_leader(request).await.unwrap_err();
    assert_eq!(ErrorDetail::from_status(&refused).reason, "BAD_CHANGE", "the leader's own error");
}

#[tokio::test]
async fn forwarding_to_a_dead_leader_reports_whether_the_outcome_is_known() {
    let mut cluster = Cluster::start(3, &[]).await;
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
