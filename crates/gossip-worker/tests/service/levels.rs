//! The cluster level (format version): it is raised automatically, an operator can pin it, and a build that does not
//! support it is rejected.

use std::fs;
use std::time::Duration;

use gossip_client::{Amounts, Consistency, LeaseGuard, LeaseOptions, OpId, Reason, ShardStatus};
use gossip_proto::errors::ErrorDetail;
use gossip_proto::v1;
use gossip_proto::v1::cluster_service_client::ClusterServiceClient;
use gossip_proto::v1::peer_service_client::PeerServiceClient;
use nix::sys::signal::Signal;

use crate::kit::{Cluster, Node, RUN, TEST_TIMEOUT, gossipctl, retried, until};

const HELD: [&str; 2] = ["--hold-level", "0"];

async fn level(cluster: &Cluster, node: usize) -> Option<u32> {
    cluster.at(node).status().await.ok().map(|status| status.level)
}

/// The format line of a node's identity file.
fn format(cluster: &Cluster, node: &str) -> String {
    let identity = fs::read_to_string(cluster.folder.path().join(node).join("identity")).unwrap();
    identity.lines().find(|line| line.contains("\"format\"")).unwrap().trim().to_owned()
}

#[tokio::test]
async fn the_level_rises_when_the_last_node_no_longer_holds_it_back() {
    let mut cluster = Cluster::start(3, &HELD).await;
    cluster.prepare(2).await;
    let peers: Vec<String> = cluster.nodes.iter().map(|node| format!("{}={}", node.name, node.address)).collect();
    for index in 0..3 {
        assert_eq!((level(&cluster, 0).await, format(&cluster, "n1").as_str()), (Some(0), "\"format\": 2,"));
        cluster.nodes[index].signal(Signal::SIGTERM);
        assert!(cluster.nodes[index].ended().success());
        let name = cluster.nodes[index].name.clone();
        let address = cluster.nodes[index].address.clone();
        cluster.nodes[index] = Node::new(cluster.folder.path(), &name, &address, &["--peers", &peers.join(",")]);
        cluster.ready().await;
    }
    for index in 0..3 {
        until("the new level", async || level(&cluster, index).await == Some(5)).await;
        let name = &cluster.nodes[index].name;
        until("the level in the data folder", async || format(&cluster, name) == "\"format\": 7,").await;
    }
    let leader = cluster.leader().await;
    let leader = retried(async || cluster.at(leader).status().await).await.unwrap();
    assert_eq!(leader.levels.into_iter().collect::<Vec<_>>().len(), 3);
    // The cluster level never decreases, even without a leader to resend the commit index, and even with `--hold-level`.
    cluster.nodes.iter_mut().for_each(Node::kill);
    for index in 0..3 {
        cluster.nodes[index].start();
        until("the status", async || cluster.at(index).status().await.is_ok_and(|status| !status.loading)).await;
        assert_eq!(level(&cluster, index).await, Some(5));
        cluster.nodes[index].kill();
    }
    for index in 0..3 {
        let name = cluster.nodes[index].name.clone();
        let address = cluster.nodes[index].address.clone();
        let peers = peers.join(",");
        let how = [&["--peers", &peers][..], &HELD].concat();
        cluster.nodes[index] = Node::new(cluster.folder.path(), &name, &address, &how);
    }
    cluster.ready().await;
    assert_eq!(level(&cluster, 1).await, Some(5));
}

#[tokio::test]
async fn a_build_that_does_not_support_the_level_is_rejected() {
    let cluster = Cluster::start(1, &[]).await;
    until("the new level", async || level(&cluster, 0).await == Some(5)).await;
    cluster.client.add_node("n2", "127.0.0.1:9").await.unwrap();
    let node = format!("http://{}", cluster.nodes[0].address);
    let cluster_id = retried(async || cluster.at(0).status().await).await.unwrap().cluster_id;
    let hello = |level| v1::PeerHello {
        cluster_id: cluster_id.clone(),
        from: 2,
        to: 1,
        from_name: "n2".into(),
        life: 7,
        level,
        ..v1::PeerHello::default()
    };
    let mut peer = PeerServiceClient::connect(node.clone()).await.unwrap();
    let mut greet = async |level| peer.greet(v1::GreetRequest { hello: Some(hello(level)), look: true }).await;
    let refused = ErrorDetail::from_status(&greet(2).await.unwrap_err());
    assert_eq!(refused.reason, "LEVEL_UNKNOWN");
    assert!(
        refused.message.contains("at level 5, and this build of n2 supports levels up to 2"),
        "{}",
        refused.message
    );
    assert_eq!(greet(5).await.unwrap().into_inner().level, 5);

    let mut service = ClusterServiceClient::connect(node).await.unwrap();
    let join = v1::JoinRequest { node: "n2".into(), address: "127.0.0.1:9".into(), level: 0 };
    let refused = ErrorDetail::from_status(&service.join(join).await.unwrap_err());
    assert_eq!(refused.reason, "LEVEL_UNKNOWN");
}

#[tokio::test]
async fn a_data_folder_of_an_unsupported_level_is_left_unchanged() {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.nodes[0].kill();
    let path = cluster.folder.path().join("n1/identity");
    let body = fs::read_to_string(&path).unwrap().split_once('\n').unwrap().1.to_owned();
    let body = body.replace("\"format\": 2,", "\"format\": 9,").replace("\"format\": 7,", "\"format\": 9,");
    let text = format!("{:08x}\n{body}", crc32fast::hash(body.as_bytes()));
    fs::write(&path, &text).unwrap();
    cluster.nodes[0].start();
    assert_eq!(cluster.nodes[0].ended().code(), Some(2));
    assert!(cluster.nodes[0].log().contains("has format 9, this build reads 2 to 7: use a build that supports it"));
    assert_eq!(fs::read_to_string(&path).unwrap(), text);
}

#[tokio::test]
async fn limits_and_skips_are_rejected_below_level_2() {
    let cluster = Cluster::start(1, &["--hold-level", "1"]).await;
    until("level 1", async || level(&cluster, 0).await == Some(1)).await;
    cluster.prepare(1).await;
    let client = &cluster.client;
    let limited = client.set_run_limit(OpId::random(), RUN, Some(1)).await.unwrap_err();
    let skipped = client.skip(OpId::random(), RUN, "s0").await.unwrap_err();
    for error in [limited, skipped] {
        assert_eq!((error.kind(), error.definite), (Reason::LevelTooLow, true));
        assert!(error.message.contains("needs cluster level 2, and the cluster is at level 1"), "{error}");
    }
    let load = client.run_load(RUN, Consistency::Linearizable).await.unwrap().value;
    assert_eq!((load.leased, load.limit), (Some(0), None));
}

#[tokio::test]
async fn a_limit_holds_workers_back_and_survives_a_restart_with_the_skipped_shards() {
    let mut cluster = Cluster::start(1, &[]).await;
    until("the new level", async || level(&cluster, 0).await == Some(5)).await;
    cluster.prepare(3).await;
    let client = cluster.client.clone();
    client.set_run_limit(OpId::random(), RUN, Some(1)).await.unwrap();
    let first = client.claim(OpId::random(), RUN, "w1", 10 * TEST_TIMEOUT, Duration::ZERO).await.unwrap();
    let error = client.claim(OpId::random(), RUN, "w2", TEST_TIMEOUT, Duration::ZERO).await.unwrap_err();
    assert_eq!((error.kind(), &error.metadata["limit"][..]), (Reason::NoShardFree, "1"));

    let mut next = Box::pin(LeaseGuard::next(&client, RUN, "w2", LeaseOptions::lease(TEST_TIMEOUT)));
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut next).await.is_err(), "the limit was exceeded");
    client.park(OpId::random(), RUN, &first.lease, "bad input").await.unwrap();
    let _second = next.await.unwrap().unwrap();
    client.skip(OpId::random(), RUN, "s0").await.unwrap();

    cluster.nodes[0].restart_with(&[]);
    let load = client.run_load(RUN, Consistency::Linearizable).await.unwrap().value;
    assert_eq!((load.leased, load.limit, load.skipped, load.run.counts.done), (Some(1), Some(1), 1, 1));
    let done = client.list_summaries(RUN, Some(ShardStatus::Done), None, 0, Consistency::Linearizable).await.unwrap();
    let done: Vec<_> = done.value.items.iter().map(|item| (item.skipped, &item.shard.reason[..])).collect();
    assert_eq!(done, [(true, "bad input")]);
}

#[tokio::test]
async fn quotas_retention_pools_and_locks_are_rejected_below_level_3() {
    let cluster = Cluster::start(1, &["--hold-level", "2"]).await;
    until("level 2", async || level(&cluster, 0).await == Some(2)).await;
    cluster.prepare(1).await;
    let client = &cluster.client;
    for outcome in [
        client.set_quotas(OpId::random(), None, Amounts::default(), Some(1)).await,
        client.set_run_retention(OpId::random(), RUN, Some(TEST_TIMEOUT)).await.map(drop),
        client.create_pool(OpId::random(), "p", Vec::new(), Vec::new()).await,
        client.add_items(OpId::random(), RUN, vec![b"a".into()]).await,
        client.lock("l").await.map(drop),
    ] {
        let error = outcome.unwrap_err();
        assert!(
            error.definite && error.message.contains("needs cluster level 3, and the cluster is at level 2"),
            "{error}"
        );
    }
    let quotas = client.get_quota(Consistency::Linearizable).await.unwrap().value;
    assert!(quotas.cluster_bytes > 0 && quotas.cluster_quota.is_none(), "{quotas:?}");
}

#[tokio::test]
async fn holding_a_level_that_does_not_exist_gives_a_warning() {
    let cluster = Cluster::start(1, &["--hold-level", "33"]).await;
    until("the warning", async || cluster.nodes[0].log().contains("--hold-level 33 has no effect")).await;
}

#[tokio::test]
async fn replacing_the_node_that_holds_the_level_keeps_it_but_removing_it_does_not() {
    let hold = |name: &str| if name == "n3" { vec!["--hold-level=3".into()] } else { Vec::new() };
    let mut cluster = Cluster::start_as(3, &[], None, hold).await;
    until("level 3", async || level(&cluster, 0).await == Some(3)).await;
    cluster.nodes[2].kill();
    let replaced = gossipctl(&cluster.client.endpoints()[..2], &["replace", "n3", "--timeout", "60s"]);
    assert!(replaced.status.success(), "{replaced:?}");
    cluster.prepare(1).await;
    assert_eq!(cluster.client.status().await.unwrap().level, 3);

    cluster.client.remove_node("n3").await.unwrap();
    until("level 5", async || level(&cluster, 0).await == Some(5)).await;
}
