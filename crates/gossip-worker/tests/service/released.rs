//! Data folders and backups written by a release open without loss.
//!
//! `released/VERSION.tar.gz` has the data folders of three nodes of that version, with every kind of run and shard,
//! splits, a deletion, snapshots and log entries after them. `tools/keep-released` creates one for the next release.
//! Those of [`WITH_APPLICATIONS`] also have a backup, and tenants with a pool, a lock, quotas and jobs.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use gossip_client::{Client, Consistency, Cursor, LeaseOptions, LeaseRef, OpId, Options};

use crate::backup::restored;
use crate::identity::identity;
use crate::kit::{Cluster, Node, TEST_TIMEOUT, free_addresses, gossipctl, retried};

const WITH_APPLICATIONS: &[&str] = &["0.7.0"];

/// They have the same contents. The data folders have the first in a snapshot, and the second in the log after it.
const TENANTS: [&str; 2] = ["in-snapshot", "in-log"];

/// The runs that `tools/keep-released` leaves in the default tenant.
const KEPT_RUNS: [&str; 12] = [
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
];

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

    // The upgrade gives the cluster an identity, which a second upgrade of the same data does not share.
    assert!(identity(&cluster).await.differs_from(&identity(&opened("0.1.0").await).await));
}

#[tokio::test]
async fn the_data_of_commit_2a850b7_is_complete() {
    let cluster = opened("0.1.0-2a850b7").await;
    for node in 0..3 {
        assert_eq!(all_of(&cluster.at(node)).await, KEPT_RUNS);
    }
    assert_old_op_id_returns_its_response(&cluster).await;
}

#[tokio::test]
async fn data_folders_keep_their_pools_locks_quotas_and_jobs() {
    for version in WITH_APPLICATIONS {
        let cluster = opened(version).await;
        let offset = stored_fence_offset(&cluster.folder.path().join("backup"));
        for node in 0..3 {
            let client = cluster.at(node);
            assert_eq!(all_of(&client).await, KEPT_RUNS);
            assert!(client.fence_offset() >= offset);
        }
        assert_old_op_id_returns_its_response(&cluster).await;

        for tenant in TENANTS {
            let client = cluster.client.for_tenant(tenant);
            assert_eq!(only_lock(&client).await, ("nightly".into(), 3, Some("host-l".into())));
            assert_pool_is_kept(&client).await;
            assert_quotas_are_kept(&client).await;
            assert_jobs_are_kept(&cluster, tenant).await;
        }
    }
}

#[tokio::test]
async fn backups_restore_their_pools_locks_quotas_and_jobs() {
    for version in WITH_APPLICATIONS {
        let stored = unpack(version);
        let backup = stored.path().join("backup");
        let cluster = restored(&backup, tempfile::tempdir().unwrap(), 1, &[]).await;
        assert_old_op_id_returns_its_response(&cluster).await;

        for tenant in TENANTS {
            let client = cluster.client.for_tenant(tenant);
            // A restore drops all leases, and continues above every fence of the original cluster.
            let (name, _, holder) = only_lock(&client).await;
            assert_eq!((name.as_str(), holder), ("nightly", None));
            let guard = client.lock_with("nightly", "next", LeaseOptions::default()).await.unwrap();
            assert!(guard.fence() > stored_fence_offset(&backup) + 3, "{}", guard.fence());

            assert_pool_is_kept(&client).await;
            assert_quotas_are_kept(&client).await;
            assert_jobs_are_kept(&cluster, tenant).await;
        }
    }
}

fn stored_fence_offset(backup: &Path) -> u64 {
    let bytes = std::fs::read(backup).unwrap();
    let (head, _) = gossip_common::backup::head(&bytes).unwrap();
    assert!(head.fence_offset > 0);
    head.fence_offset
}

/// The name, the fence and the holder of a tenant's only lock.
async fn only_lock(client: &Client) -> (String, u64, Option<String>) {
    let locks = client.list_locks(None, 0, Consistency::Linearizable).await.unwrap();
    let [lock] = locks.value.items.try_into().unwrap();
    let name = String::from_utf8(lock.shard.metadata).unwrap();
    (name, lock.shard.fence, lock.shard.lease.map(|lease| lease.worker))
}

async fn assert_pool_is_kept(client: &Client) {
    let pool = client.get_pool("feeds", Consistency::Linearizable).await.unwrap().value;
    assert_eq!((pool.items, pool.unowned), (2, 2));

    let items = client.list_shards("feeds", None, None, 0, Consistency::Linearizable).await.unwrap().value.items;
    let cursors: Vec<_> = items.into_iter().map(|item| (item.metadata, item.cursor.unwrap().token)).collect();
    assert_eq!(cursors, [("a".into(), "after-a".into()), ("b".into(), "after-b".into())]);
}

async fn assert_quotas_are_kept(client: &Client) {
    let quotas = client.get_quota(Consistency::Linearizable).await.unwrap().value;
    let [tenant] = quotas.tenants.try_into().unwrap();
    assert_eq!((tenant.quota.runs, tenant.quota.shards, tenant.quota.bytes), (Some(4), Some(100), Some(2 << 20)));

    let refused = client.create_run(OpId::random(), "fifth", Vec::new()).await.unwrap_err();
    assert_eq!(refused.reason, "LIMIT_EXCEEDED");
}

/// Finishes the jobs, because only a worker decodes their items.
async fn assert_jobs_are_kept(cluster: &Cluster, tenant: &str) {
    let client = cluster.client.for_tenant(tenant);
    let list = client.run_load("list", Consistency::Linearizable).await.unwrap().value;
    assert_eq!((list.limit, list.skipped), (Some(2), 1));
    let table = client.run_load("table", Consistency::Linearizable).await.unwrap().value;
    assert_eq!(table.retention, Some(Duration::from_hours(7 * 24)));

    let stdout_of = |args: &[&str]| {
        let output = gossipctl(client.endpoints(), &[&["--tenant", tenant, "--timeout", "60s"], args].concat());
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let failures: serde_json::Value = serde_json::from_str(&stdout_of(&["--json", "run", "failed", "list"])).unwrap();
    assert_eq!(failures["failed"][0]["item"], "bad grüße");
    assert_eq!(failures["failed"][0]["exit_code"], 7);

    // The failed item runs again, but neither the done ones nor the skipped one.
    stdout_of(&["run", "retry", "list"]);
    assert_eq!(stdout_of(&["work", "list", "--", "echo", "{}"]), "bad grüße\n");

    let printed = stdout_of(&["work", "table", "--", "echo", "{id}", "{name}"]);
    let mut rows: Vec<_> = printed.lines().collect();
    rows.sort_unstable();
    assert_eq!(rows, ["1 x, y", "2 z"]);
}

async fn assert_old_op_id_returns_its_response(cluster: &Cluster) {
    let op = OpId::again(0x0001_0203_0405_0607_0809_0a0b_0c0d_0e0f);
    let lease = LeaseRef { shard: "a".into(), worker: "host-a/1".into(), fence: 1 };
    let again = cluster.client.checkpoint(op, "crawl", &lease, Cursor::at("cat")).await;
    assert_eq!(again, Ok(Cursor::at("cat")));
}
