//! The first example of the client's documentation, as a program of its own against a real node.

use gossip_client::{RunStatus, ShardSpec};

use crate::kit::Cluster;

#[tokio::test]
async fn the_example_processes_every_shard_and_completes_the_run() {
    let cluster = Cluster::start(1, &[]).await;
    let client = &cluster.client;
    let shards = vec![ShardSpec::new("a", "", "m"), ShardSpec::new("b", "m", "")];
    client.create_run(client.op_id(), "zoo", vec![]).await.unwrap();
    client.register_shards(client.op_id(), "zoo", shards, true).await.unwrap();

    let ended = gossip_programs::isolated(gossip_programs::example("first_worker"))
        .env("GOSSIP_ENDPOINTS", &cluster.nodes[0].address)
        .output()
        .unwrap();
    let out = String::from_utf8(ended.stdout).unwrap();
    for line in ["a has ant", "a has cat", "b has owl", "b has rat", "2 shards done"] {
        assert!(out.contains(line), "{line}: {out}{}", String::from_utf8_lossy(&ended.stderr));
    }
    let run = client.get_run("zoo", gossip_client::Consistency::Linearizable).await.unwrap().value;
    assert_eq!((run.status, run.counts.done), (RunStatus::Done, 2));
}

/// The README runs the example beside `gossip-worker dev`, and gives neither an address.
#[test]
fn the_example_defaults_to_the_address_of_a_dev_node() {
    let source = include_str!("../../../gossip-client/examples/first_worker.rs");
    assert!(source.contains(gossip_common::DEFAULT_ENDPOINT));
}
