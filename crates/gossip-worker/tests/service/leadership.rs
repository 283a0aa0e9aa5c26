//! The leadership policy on real nodes.

use gossip_client::{OpId, ShardSpec};
use nix::sys::signal::Signal;

use crate::kit::{Cluster, RUN, free_addresses, gossipctl, scrape, until};

#[tokio::test]
async fn nodes_with_different_timeouts_work_together_and_count_the_cause_of_a_change() {
    let mut cluster = Cluster::start(3, &[]).await;
    let metrics = free_addresses(1).remove(0);
    let follower = (cluster.leader().await + 1) % 3;
    let flags = ["--election-timeout-ms", "60000", "--metrics-listen", &metrics].map(String::from);
    cluster.nodes[follower].restart_with(&flags);
    cluster.ready().await;
    let counted = |count: u32| format!("gossip_leader_changes_total{{cause=\"requested\"}} {count}\n");
    assert!(scrape(&metrics).contains(&counted(0)));

    let endpoints = [cluster.nodes[follower].address.clone()];
    let name = format!("n{}", follower + 1);
    until("a transfer", async || gossipctl(&endpoints, &["transfer", &name]).status.success()).await;
    until("its count", async || !scrape(&metrics).contains(&counted(0))).await;
    cluster.ready().await;
    let has_logged = |log: String| log.contains("no longer the leader: a transfer was requested");
    until("its cause in the log", async || cluster.nodes.iter().any(|node| has_logged(node.log()))).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_large_request_enters_the_log_only_once_while_it_is_in_transit() {
    let cluster = Cluster::start(3, &["--election-timeout-ms", "5000"]).await;
    cluster.client.create_run(OpId::random(), RUN, Vec::new()).await.unwrap();
    let leader = cluster.leader().await;
    let followers = [1, 2].map(|offset| &cluster.nodes[(leader + offset) % 3]);
    followers.iter().for_each(|node| node.pause());

    let spec = |n: u8| ShardSpec { metadata: vec![n; 16 << 10], ..ShardSpec::new(format!("s{n}"), [n], [n + 1]) };
    let client = cluster.long_attempt_at(leader);
    let op_id = OpId::random();
    let attempt = || Box::pin(client.register_shards(op_id, RUN, (0..10).map(spec).collect(), true));
    let mut first = attempt();
    let mut second = attempt();
    let (refused, accepted) = tokio::select! {
        refused = &mut first => (refused, second),
        refused = &mut second => (refused, first),
    };
    assert_eq!(refused.unwrap_err().reason, "OVERLOADED");

    followers.iter().for_each(|node| node.signal(Signal::SIGCONT));
    accepted.await.unwrap();
    attempt().await.expect("a later retry gets the original response");
}
