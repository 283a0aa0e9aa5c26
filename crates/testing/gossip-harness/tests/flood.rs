//! Tests of the checks of `--flood`.
//! An operator interferes with a real node, so that it responds as a faulty one would.

use std::path::Path;
use std::time::Duration;

use gossip_check::judge::Diagnostics;
use gossip_client::{Amounts, Client, Consistency};
use gossip_harness::cluster::{Cluster, Plan};
use gossip_harness::load::side_load::flood::{Flood, GROWING_TENANT, HELD, TENANT};
use gossip_testkit::tuning::Tuning;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const CALLERS: usize = 4;

struct Node {
    cluster: Cluster,
    operator: Client,
    load_ended: watch::Sender<bool>,
    _logs: tempfile::TempDir,
}

impl Node {
    async fn start() -> Node {
        let logs = tempfile::tempdir().expect("a folder");
        let plan = Plan {
            nodes: 1,
            binary: Path::new(env!("CARGO_BIN_EXE_gossip-verify")).with_file_name("gossip-worker"),
            older: None,
            mutant: None,
            tls: false,
            records_syncs: false,
            fault_points: false,
            hold_level: None,
            variables: Tuning::draw(1).variables(),
            backup: None,
            logs: logs.path().to_owned(),
        };
        let cluster = Cluster::start(plan).await.expect("a node; `cargo test --workspace` builds gossip-worker");
        let operator = cluster.client().expect("a client").for_tenant(TENANT);
        Node { cluster, operator, load_ended: watch::channel(false).0, _logs: logs }
    }

    async fn flood(&self) -> anyhow::Result<Flood> {
        Flood::start(self.operator.endpoints(), None, CALLERS, Duration::from_secs(20), &self.load_ended.subscribe())
            .await
    }

    /// Waits until the holder has completed this many more shards.
    /// Each takes about as long as three calls of every caller.
    async fn await_shards(&self, more: u64) {
        let done = async || self.operator.get_run(HELD, Consistency::Stale).await.expect("a run").value.counts.done;
        let wanted = done().await + more;
        let wait = async {
            while done().await < wanted {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(Duration::from_secs(60), wait).await.expect("the holder completes shards");
    }

    async fn finish(mut self, flood: Flood) -> Diagnostics {
        let mut diagnostics = Diagnostics::default();
        self.load_ended.send_replace(true);
        flood.finish(true, &mut diagnostics).await;
        self.cluster.stop().await;
        diagnostics
    }
}

#[track_caller]
fn assert_has(lines: &[String], text: &str) {
    assert!(lines.iter().any(|line| line.contains(text)), "no {text:?} in {lines:#?}");
}

#[tokio::test]
async fn a_correct_node_passes() {
    let node = Node::start().await;
    let flood = node.flood().await.expect("a full quota");
    node.await_shards(4).await;
    let Diagnostics { system, harness, missing_evidence, notes, .. } = node.finish(flood).await;
    assert_eq!((system, harness, missing_evidence), (vec![], vec![], vec![]));
    assert_has(&notes, "shards completed at the quota");
}

#[tokio::test]
async fn a_flood_that_did_not_run_cannot_pass() {
    let node = Node::start().await;
    node.load_ended.send_replace(true);
    let flood = node.flood().await.expect("a full quota");
    let Diagnostics { system, missing_evidence, .. } = node.finish(flood).await;
    assert_eq!(system, [""; 0]);
    assert_has(&missing_evidence, "fewer claims or creations were rejected");
    assert_has(&missing_evidence, "its holder completed no shard");
}

#[tokio::test]
async fn a_rejection_below_the_quota_does_not_count_as_reaching_it() {
    let mut node = Node::start().await;
    let quota = || Amounts { bytes: None, shards: None, runs: Some(4) };
    let limit_runs = async {
        // This fails until the node has raised the cluster level.
        while node.operator.set_quotas(node.operator.op_id(), Some(TENANT), quota(), None).await.is_err() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_secs(60), limit_runs).await.expect("a quota of runs");
    let error = node.flood().await.expect_err("too few runs to fill the quota").to_string();
    assert!(error.starts_with("a run was rejected at "), "{error}");
    node.cluster.stop().await;
}

#[tokio::test]
async fn a_run_that_cannot_finish_at_its_ceiling_is_a_failure() {
    let node = Node::start().await;
    let flood = node.flood().await.expect("a full quota");
    let operator = node.operator.for_tenant(GROWING_TENANT);
    operator.set_run_limit(operator.op_id(), HELD, Some(0)).await.expect("a pause");
    assert_has(&node.finish(flood).await.system, "an accepted run could not finish at its ceiling: NO_SHARD_FREE");
}
