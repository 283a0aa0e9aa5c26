//! Each founding and each restore has an identity of its own, and a client stays in its cluster.

use std::fs;
use std::time::Duration;

use gossip_client::{Client, Consistency, OpId, Options, Reason};
use gossip_proto::errors::ErrorDetail;
use gossip_proto::identity::CLUSTER;
use gossip_proto::identity::ClusterIdentity;
use gossip_proto::v1;
use gossip_proto::v1::run_service_client::RunServiceClient;
use tonic::Request;

use crate::kit::{Cluster, Node, RUN, STABLE_LEADER, TEST_TIMEOUT, free_addresses, run_to_end, until};
use crate::lifecycle::{grow, output, wipe};

fn client_at(endpoints: &[&String]) -> Client {
    let options = Options { deadline: TEST_TIMEOUT, ..Options::default() };
    Client::lazy(endpoints.iter().map(ToString::to_string).collect(), options).unwrap()
}

/// The complete identity that all nodes report.
pub(crate) async fn identity(cluster: &Cluster) -> ClusterIdentity {
    let mut reported = Vec::new();
    for node in &cluster.nodes {
        let client = client_at(&[&node.address]);
        let read = async || client.node_report().await.unwrap().identity.parse::<ClusterIdentity>();
        until("the identity", async || read().await.is_ok_and(|identity| identity.time > 0)).await;
        reported.push(read().await.unwrap());
    }
    reported.dedup();
    let [identity] = reported.try_into().unwrap();
    identity
}

fn path(cluster: &Cluster, name: &str) -> String {
    cluster.folder.path().join(name).display().to_string()
}

/// Replaces a one-node cluster with a restore of its file `backup`.
fn restore(cluster: &mut Cluster) {
    wipe(cluster, 0);
    let peers = format!("n1={}", cluster.nodes[0].address);
    let flags = ["--data", &path(cluster, "n1"), "--id", "n1", "--peers", &peers];
    assert!(run_to_end(&[&["restore", &path(cluster, "backup")], &flags[..]].concat()).status.success());
    cluster.nodes[0].start();
}

async fn has_run(cluster: &Cluster, run: &str) -> bool {
    client_at(&[&cluster.nodes[0].address]).get_run(run, Consistency::Linearizable).await.is_ok()
}

#[tokio::test]
async fn a_request_that_names_another_cluster_has_no_effect_and_one_that_names_none_is_served() {
    let cluster = Cluster::start(1, &[]).await;
    let own = identity(&cluster).await;
    let service = RunServiceClient::connect(format!("http://{}", cluster.nodes[0].address)).await.unwrap();
    let create = async |run: &str, named: Option<String>| {
        let op_id = OpId::random().to_string();
        let message = v1::CreateRunRequest { tenant: "default".into(), run: run.into(), op_id, ..Default::default() };
        let mut request = Request::new(message);
        named.map(|named| request.metadata_mut().insert(CLUSTER, named.parse().unwrap()));
        service.clone().create_run(request).await.map_err(|status| ErrorDetail::from_status(&status).reason)
    };

    let other = ClusterIdentity::new(&own.id, own.time + 1);
    assert_eq!(create("a", Some(other.to_string())).await.unwrap_err(), "CLUSTER_MISMATCH");
    assert_eq!(create("a", Some("nonsense".into())).await.unwrap_err(), "INVALID_ARGUMENT");
    assert_eq!(create("a", None).await.unwrap().metadata().get(CLUSTER).unwrap(), &own.to_string());
    create("b", Some(own.to_string())).await.unwrap();
}

/// As behind a tunnel, the leader's own address leads to another cluster.
#[tokio::test]
async fn a_redirect_does_not_lead_into_another_cluster() {
    let other = Cluster::start(1, &[]).await;
    let folder = tempfile::tempdir().unwrap();
    let listen = free_addresses(3);
    let peers = format!("n1={},n2={},n3={}", other.nodes[0].address, listen[1], listen[2]);
    let detour = format!("--peer-via=n1={}", listen[0]);
    let flags = ["--peers", &peers, "--unsafe-testing", &detour, STABLE_LEADER];
    let nodes =
        (0..3).map(|index| Node::new(folder.path(), &format!("n{}", index + 1), &listen[index], &flags)).collect();
    let cluster = Cluster { nodes, client: client_at(&Vec::from_iter(&listen)), folder };
    cluster.ready().await;
    until("n1 to lead", async || cluster.client.transfer_leader(Some("n1")).await.is_ok()).await;

    client_at(&[&listen[1]]).create_run(OpId::random(), RUN, Vec::new()).await.unwrap();
    assert!(has_run(&cluster, RUN).await && !has_run(&other, RUN).await);
}

#[tokio::test]
async fn a_client_fails_if_its_cluster_was_founded_again() {
    let mut cluster = Cluster::start(1, &[]).await;
    let first = identity(&cluster).await;
    let _holder = cluster.client.lock("daemon").await.unwrap();
    // This client's first call gets no response, because it waits in the queue.
    let standby = client_at(&[&cluster.nodes[0].address]);
    let waiting = tokio::spawn(async move { standby.lock("daemon").await.map(drop) });
    tokio::time::sleep(Duration::from_secs(5)).await;

    wipe(&mut cluster, 0);
    cluster.nodes[0].start();
    cluster.nodes[0].init();
    assert_eq!(identity(&cluster).await.id, first.id);

    let error = cluster.client.create_run(OpId::random(), RUN, Vec::new()).await.unwrap_err();
    assert!(error.kind() == Reason::ClusterMismatch && error.message.contains(&first.name()), "{error}");
    assert_eq!(waiting.await.unwrap().unwrap_err().kind(), Reason::ClusterMismatch);
    assert!(!has_run(&cluster, RUN).await);
}

#[tokio::test]
async fn a_client_follows_each_restore_at_its_endpoint_and_no_two_have_one_identity() {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    output(&cluster, &["backup", &path(&cluster, "backup")]);

    let mut earlier = identity(&cluster).await;
    for _ in 0..2 {
        restore(&mut cluster);
        cluster.client.create_run(OpId::random(), "later", Vec::new()).await.unwrap();
        let restored = identity(&cluster).await;
        assert!(restored.differs_from(&earlier) && restored.succeeds(&earlier), "{restored} {earlier}");
        earlier = restored;
    }

    grow(&mut cluster).await;
    cluster.nodes.iter_mut().for_each(|node| node.restart_with(&[]));
    assert_eq!(identity(&cluster).await, earlier);
}

#[tokio::test]
async fn a_client_ignores_a_restore_at_an_endpoint_while_its_own_cluster_responds() {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    let backup = path(&cluster, "backup");
    output(&cluster, &["backup", &backup]);
    let address = free_addresses(1).remove(0);
    let client = client_at(&[&address, &cluster.nodes[0].address]);
    client.get_run(RUN, Consistency::Linearizable).await.unwrap();

    let peers = format!("trial={address}");
    let flags = ["--data", &path(&cluster, "trial"), "--id", "trial", "--peers", &peers];
    assert!(run_to_end(&[&["restore", &backup], &flags[..]].concat()).status.success());
    let _trial = Node::new(cluster.folder.path(), "trial", &address, &["--peers", &peers]);
    client_at(&[&address]).get_run(RUN, Consistency::Linearizable).await.unwrap();

    // With its second node paused, the client's own cluster responds, but has no leader.
    grow(&mut cluster).await;
    cluster.nodes[1].pause();
    let impatient = client.create_run(OpId::random(), "later", Vec::new());
    assert!(tokio::time::timeout(Duration::from_secs(8), impatient).await.is_err());
    assert!(client_at(&[&address]).get_run("later", Consistency::Linearizable).await.is_err());
}

#[tokio::test]
async fn restore_refuses_the_exports_of_two_clusters_that_were_founded_alike() {
    let mut cluster = Cluster::start(1, &[]).await;
    for export in ["first", "second"] {
        cluster.nodes[0].kill();
        assert!(run_to_end(&["export", "--data", &path(&cluster, "n1"), &path(&cluster, export)]).status.success());
        fs::remove_dir_all(path(&cluster, "n1")).unwrap();
        cluster.nodes[0].start();
        cluster.nodes[0].init();
    }

    let [first, second, data] = ["first", "second", "restored"].map(|name| path(&cluster, name));
    let refused = run_to_end(&["restore", &first, &second, "--data", &data, "--id", "n1", "--peers", "n1=a:1"]);
    assert!(String::from_utf8(refused.stderr).unwrap().contains("from different clusters"));
}
