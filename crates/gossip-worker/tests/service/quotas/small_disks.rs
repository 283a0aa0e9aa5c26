//! Nodes with 512 MiB of memory, each on a file system of 300 MiB. The tests mount those in a user namespace.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use gossip_client::{Agreement, Amounts, Client, Consistency, Error, Options, Reason, ShardSpec};
use procfs::process::Process;
use tokio::task::JoinSet;

use super::quotas;
use crate::kit::{Cluster, Node, RUN, TEST_TIMEOUT, free_addresses, gossipctl, until};

/// The folder for the file systems. It is set inside the namespace.
const DISKS: &str = "TEST_DISKS";
const SHARDS_PER_RUN: u8 = 100;
const LEASE: Duration = Duration::from_secs(3_600);

/// Starts three nodes. Outside a namespace, it runs the current test inside one instead, and returns `None`.
async fn start() -> Option<(Cluster, PathBuf)> {
    let Some(disks) = std::env::var_os(DISKS).map(PathBuf::from) else {
        let disks = tempfile::tempdir().unwrap();
        let mut test = Command::new("unshare");
        test.args(["--map-root-user", "--mount"]).arg(std::env::current_exe().unwrap()).env(DISKS, disks.path());
        test.args(["--exact", std::thread::current().name().unwrap(), "--ignored", "--nocapture"]);
        assert!(test.status().unwrap().success(), "the test failed, or user namespaces are disabled");
        assert!(disks.path().join("n1").exists(), "the test did not run");
        return None;
    };
    let addresses = free_addresses(3);
    let peers = format!("--peers=n1={},n2={},n3={}", addresses[0], addresses[1], addresses[2]);
    let mut nodes = Vec::new();
    for (name, address) in ["n1", "n2", "n3"].into_iter().zip(&addresses) {
        let disk = disks.join(name);
        fs::create_dir(&disk).unwrap();
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", "size=300m", "none"]).arg(&disk).status();
        assert!(mounted.unwrap().success());
        nodes.push(Node::new(&disk, name, address, &[&peers, "--memory-mib=512", "--election-timeout-ms=1000"]));
    }
    let options = Options { deadline: TEST_TIMEOUT, attempt: Duration::from_secs(10), ..Options::default() };
    let client = Client::lazy_tls(addresses, options, None).unwrap();
    let cluster = Cluster { nodes, client, folder: tempfile::tempdir_in(&disks).unwrap() };
    cluster.ready().await;
    until("the default quota", async || quotas(&cluster.client).await.cluster_quota == Some(24 << 20)).await;
    Some((cluster, disks))
}

fn shards(metadata_bytes: usize) -> Vec<ShardSpec> {
    let spec = |n: u8| ShardSpec { metadata: vec![n; metadata_bytes], ..ShardSpec::new(format!("s{n}"), [n], [n + 1]) };
    (0..SHARDS_PER_RUN).map(spec).collect()
}

async fn create(client: &Client, run: &str, metadata_bytes: usize) -> Result<(), Error> {
    client.create_run(client.op_id(), run, Vec::new()).await?;
    client.register_shards(client.op_id(), run, shards(metadata_bytes), true).await.map(drop)
}

/// Finishes one shard of each run.
async fn work(runs: Arc<[(Client, String)]>) {
    for (client, run) in runs.iter() {
        let lease = client.claim(client.op_id(), run, "w", LEASE, TEST_TIMEOUT).await.unwrap().lease;
        for _ in 0..100 {
            client.renew(client.op_id(), run, &lease, LEASE).await.unwrap();
        }
        client.complete(client.op_id(), run, &lease, None).await.unwrap();
    }
}

async fn finish(runs: &[(Client, String)]) {
    let shared: Arc<[_]> = runs.into();
    let workers: JoinSet<()> = (0..SHARDS_PER_RUN).map(|_| work(Arc::clone(&shared))).collect();
    workers.join_all().await;
    for (client, run) in runs {
        client.complete_run(client.op_id(), run).await.unwrap();
    }
}

/// With `TEST_METADATA_BYTES=0`, the cluster accepts 25 times as many shards, which need 3.6 million renewals.
#[tokio::test]
#[ignore = "slow"]
async fn every_accepted_run_finishes_through_a_restart_and_a_snapshot_transfer() {
    let metadata_bytes = std::env::var("TEST_METADATA_BYTES").map_or(16_000, |bytes| bytes.parse().unwrap());
    let Some((mut cluster, disks)) = start().await else { return };
    let mut runs = Vec::new();
    for tenant in ["a", "b", "c"].iter().cycle() {
        let client = cluster.client.for_tenant(*tenant);
        let run = format!("r{}", runs.len());
        if let Err(refused) = create(&client, &run, metadata_bytes).await {
            assert_eq!(refused.metadata["field"], "quota.cluster_bytes", "{refused}");
            break;
        }
        runs.push((client, run));
    }
    let behind = cluster.long_attempt_at(2).status().await.unwrap().last_index;
    cluster.nodes[2].kill();
    let (most, rest) = runs.split_at(runs.len() * 4 / 5);
    finish(most).await;
    for index in 0..2 {
        let node_client = cluster.long_attempt_at(index);
        // A node keeps at most 10,000 entries before its snapshot, so n3 needs that snapshot.
        until("a snapshot", async || node_client.status().await.unwrap().snapshot_index > behind + 20_000).await;
    }
    cluster.nodes[2].start();
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    finish(rest).await;
    cluster.ready().await;
    assert_eq!(cluster.client.compare_states().await.unwrap().agreement(), Agreement::Equal);
    let free_mib = ["n1", "n2", "n3"].map(|name| fs4::available_space(disks.join(name)).unwrap() >> 20);
    let peaks = peak_memory_mib();
    println!("{} runs finished; free disk space {free_mib:?} MiB; peak memory {peaks:?} MiB", runs.len());
    assert!(peaks.len() == 3 && peaks.iter().all(|mib| *mib < 512));
}

/// The peak memory of each process that this thread has started.
fn peak_memory_mib() -> Vec<u64> {
    let this_thread = Process::myself().unwrap().task_from_tid(nix::unistd::gettid().as_raw()).unwrap();
    let peak = |pid: u32| Process::new(pid.cast_signed()).unwrap().status().unwrap().vmhwm.unwrap() >> 10;
    this_thread.children().unwrap().into_iter().map(peak).collect()
}

/// Another program takes all of a disk but 12 MiB.
fn fill_disk(disk: &Path) {
    let length = fs4::available_space(disk).unwrap() - (12 << 20);
    fs4::FileExt::allocate(&fs::File::create(disk.join("other")).unwrap(), length).unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn on_nearly_full_disks_new_data_is_refused_and_all_else_is_served() {
    let Some((mut cluster, disks)) = start().await else { return };
    let client = cluster.client.clone();
    client.set_quotas(client.op_id(), None, Amounts::default(), Some(1 << 30)).await.unwrap();
    for run in [RUN, "open"] {
        client.create_run(client.op_id(), run, Vec::new()).await.unwrap();
    }
    let registration = client.op_id();
    client.register_shards(registration, RUN, shards(100), true).await.unwrap();
    cluster.nodes.iter().for_each(|node| fill_disk(&disks.join(&node.name)));
    let accepts_data = async || {
        let op_id = client.op_id();
        let created = client.create_run(op_id, &op_id.to_string(), Vec::new()).await;
        created.inspect_err(|refused| assert!(refused.message.contains("low on disk space"), "{refused}")).is_ok()
    };
    until("a refusal", async || !accepts_data().await).await;
    // Together, these requests are larger than the free space.
    for _ in 0..10 {
        let refused = client.register_shards(client.op_id(), "open", shards(16_000), true).await.unwrap_err();
        assert_eq!(refused.kind(), Reason::LimitExceeded);
    }
    client.register_shards(registration, RUN, shards(100), true).await.expect("a retry gets its response");

    cluster.nodes.iter_mut().for_each(|node| node.restart_with(&["--snapshot-entries=1000".into()]));
    finish(&[(client.clone(), RUN.into())]).await;
    client.delete_run(client.op_id(), RUN).await.unwrap();
    assert_eq!(client.get_run(RUN, Consistency::Linearizable).await.unwrap_err().kind(), Reason::RunNotFound);
    for (index, node) in cluster.nodes.iter().enumerate() {
        until("a warning", async || node.log().contains("a snapshot waits for disk space")).await;
        fs::remove_file(disks.join(&node.name).join("other")).unwrap();
        let node_client = cluster.long_attempt_at(index);
        until("a snapshot", async || node_client.status().await.unwrap().snapshot_index > 1_000).await;
    }
    until("new data", accepts_data).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn one_nearly_full_disk_is_reported_and_limits_nothing() {
    let Some((cluster, disks)) = start().await else { return };
    let client = &cluster.client;
    fill_disk(&disks.join("n2"));
    let status = || String::from_utf8(gossipctl(client.endpoints(), &["status"]).stdout).unwrap();
    until("a warning", async || status().contains("warning: n2 is low on disk space")).await;
    // The leader reconsiders its limits several times meanwhile.
    tokio::time::sleep(Duration::from_secs(1)).await;
    create(client, RUN, 100).await.unwrap();
    assert_eq!(quotas(client).await.cluster_quota, Some(24 << 20));

    fill_disk(&disks.join("n3"));
    until("a refusal", async || {
        create(client, &client.op_id().to_string(), 0).await.is_err_and(|error| error.metadata["field"] == "quota.disk")
    })
    .await;
}
