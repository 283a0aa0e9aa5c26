//! Data folders written by a release open without loss.
//!
//! `released/VERSION.tar.gz` has the data folders of three nodes of that version, with every kind of run and shard,
//! splits, a deletion, snapshots and log entries after them. `tools/keep-released` creates one for the next release.

use std::path::Path;
use std::process::Command;

use gossip_client::{Client, Consistency, Cursor, LeaseRef, OpId, Options};

use crate::kit::{Cluster, Node, TEST_TIMEOUT, free_addresses, retried};

/// A temporary folder with the data folders of `version`.
pub(crate) fn unpack(version: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let packed = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/service/released/{version}.tar.gz"));
    let unpacked = Command::new("tar").arg("-xzf").arg(packed).arg("-C").arg(folder.path()).status().unwrap();
    assert!(unpacked.success());
    folder
}

/// Starts three nodes on the data of `version`, at new addresses.
async fn opened(version: &str) -> Cluster {
    let folder = unpack(version);
    let addresses = free_addresses(3);
    let peers: Vec<_> = (1..).zip(&addresses).map(|(n, address)| format!("n{n}={address}")).collect();
    let how = ["--peers", &peers.join(",")];
    let nodes = (1..).zip(&addresses).map(|(n, address)| Node::new(folder.path(), &format!("n{n}"), address, &how));
    let nodes: Vec<_> = nodes.collect();
    let client = Client::lazy(addresses, Options { deadline: TEST_TIMEOUT, ..Options::default() }).unwrap();
    let cluster = Cluster { nodes, client, folder };
    cluster.ready().await;
    cluster
}

/// A tenant's runs and shards, one per line.
async fn all_of(client: &Client) -> Vec<String> {
    let mut lines = Vec::new();
    let runs = retried(async || client.list_runs(None, 100, Consistency::Linearizable).await).await;
    for run in runs.unwrap().value.items {
        lines.push(format!("{} {} {:?} {:?}", run.run, run.status, run.reason, String::from_utf8_lossy(&run.metadata)));
        let shards = retried(async || client.list_shards(&run.run, None, None, 100, Consistency::Linearizable).await)
            .await
            .unwrap();
        for shard in shards.value.items {
            let key = shard.cursor.map(|cursor| String::from_utf8(cursor.key).unwrap()).unwrap_or_default();
            let worker = shard.lease.map(|lease| lease.worker).unwrap_or_default();
            lines.push(format!(
                "  {} {} {} {key:?} {worker:?} {:?}",
                shard.shard, shard.status, shard.fence, shard.reason
            ));
        }
    }
    lines
}

#[tokio::test]
async fn the_data_of_version_0_1_0_is_complete() {
    let cluster = opened("0.1.0").await;
    for node in 0..3 {
        let client = cluster.at(node);
        assert_eq!(
            all_of(&client).await,
            [
                "crawl active \"\" \"since=2026-12\"",
                "  a active 1 \"cat\" \"host-a/1\" \"\"",
                "  b split 1 \"\" \"\" \"\"",
                "  b~0 active 0 \"\" \"\" \"\"",
                "  b~1 active 0 \"\" \"\" \"\"",
                "  b~2 active 0 \"\" \"\" \"\"",
                "  c parked 1 \"\" \"\" \"no permission\"",
                "  d done 1 \"zebra\" \"\" \"\"",
                "old-cancelled cancelled \"not needed\" \"\"",
                "  x cancelled 1 \"\" \"\" \"\"",
                "old-done done \"\" \"\"",
                "  x done 1 \"\" \"\" \"\"",
                "old-failed failed \"disk on fire\" \"\"",
                "  x cancelled 1 \"\" \"\" \"\"",
            ]
        );
        let other = ["crawl active \"\" \"\"", "  s1 active 201 \"\" \"last\" \"\"", "  s2 active 0 \"\" \"\" \"\""];
        assert_eq!(all_of(&client.for_tenant("other")).await, other);
    }
    assert_old_op_id_returns_its_response(&cluster).await;
}

#[tokio::test]
async fn the_data_of_commit_2a850b7_is_complete() {
    let cluster = opened("0.1.0-2a850b7").await;
    for node in 0..3 {
        assert_eq!(
            all_of(&cluster.at(node)).await,
            [
                "crawl active \"\" \"since=2026-12\"",
                "  a active 1 \"cat\" \"host-a/1\" \"\"",
                "  b split 1 \"\" \"\" \"\"",
                "  b~0 active 0 \"\" \"\" \"\"",
                "  b~1 active 0 \"\" \"\" \"\"",
                "  b~2 active 0 \"\" \"\" \"\"",
                "  c parked 195 \"\" \"\" \"\"",
                "  d done 1 \"zebra\" \"\" \"\"",
                "old-cancelled cancelled \"not needed\" \"\"",
                "  x cancelled 1 \"\" \"\" \"\"",
                "old-failed failed \"disk on fire\" \"\"",
                "  x cancelled 1 \"\" \"\" \"\"",
            ]
        );
    }
    assert_old_op_id_returns_its_response(&cluster).await;
}

async fn assert_old_op_id_returns_its_response(cluster: &Cluster) {
    let op = OpId::again(0x0001_0203_0405_0607_0809_0a0b_0c0d_0e0f);
    let lease = LeaseRef { shard: "a".into(), worker: "host-a/1".into(), fence: 1 };
    let again = cluster.client.checkpoint(op, "crawl", &lease, Cursor::at("cat")).await;
    assert_eq!(again, Ok(Cursor::at("cat")));
}
