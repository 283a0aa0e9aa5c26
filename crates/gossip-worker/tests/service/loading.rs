//! A node responds while it loads its data folder.

use std::fs;
use std::io::Write;

use gossip_client::{Consistency, OpId};
use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::kit::{Cluster, RUN, gossipctl, retried, until};

async fn is_loading(cluster: &Cluster) -> bool {
    cluster.at(0).status().await.is_ok_and(|status| status.loading)
}

#[tokio::test]
async fn a_loading_node_reports_its_status_rejects_calls_and_can_be_stopped() {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.prepare(1).await;
    cluster.nodes[0].kill();
    // Reading a named pipe blocks, so the node loads until the test writes the file's contents.
    let file = cluster.folder.path().join("n1/starts");
    let contents = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    nix::unistd::mkfifo(&file, Mode::S_IRWXU).unwrap();

    cluster.nodes[0].start();
    until("the status", async || is_loading(&cluster).await).await;
    cluster.nodes[0].signal(Signal::SIGTERM);
    assert!(cluster.nodes[0].ended().success());

    cluster.nodes[0].start();
    until("the status", async || is_loading(&cluster).await).await;
    let status = retried(async || cluster.at(0).status().await).await.unwrap();
    assert_eq!((&status.node[..], status.node_id, status.ready), ("n1", 1, false));
    let table = gossipctl(cluster.client.endpoints(), &["status"]);
    assert!(String::from_utf8_lossy(&table.stdout).contains("loading"), "{table:?}");
    let error = cluster.long_attempt_at(0).create_run(OpId::random(), "early", Vec::new()).await.unwrap_err();
    assert!(error.definite && error.reason == "NOT_LEADER" && error.message.contains("n1 is loading"), "{error}");
    let channel = Channel::from_shared(format!("http://{}", cluster.nodes[0].address)).unwrap();
    let mut health = HealthClient::new(channel.connect().await.unwrap());
    let mut updates = health.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    assert_eq!(updates.message().await.unwrap().unwrap().status(), ServingStatus::NotServing);

    // A start reads the file twice, and the second time finds an ordinary one.
    let mut pipe = fs::File::options().write(true).open(&file).unwrap();
    fs::remove_file(&file).unwrap();
    fs::write(&file, &contents).unwrap();
    pipe.write_all(&contents).unwrap();
    drop(pipe);
    while updates.message().await.unwrap().unwrap().status() != ServingStatus::Serving {}
    assert!(!is_loading(&cluster).await);
    assert_eq!(cluster.client.get_run(RUN, Consistency::Linearizable).await.unwrap().value.roots, 1);
}
