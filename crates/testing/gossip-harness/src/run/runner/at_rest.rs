//! The local tier's quiet phase.

use anyhow::Result;
use futures::future::try_join_all;
use gossip_check::judge::{Checker, Validity};
use gossip_testkit::quiet::{self, Samples};
use gossip_testkit::record::result::Check;
use tokio::time::sleep;

use crate::cluster::{Cluster, Node};

/// Samples the nodes until they meet the rules. Up to `clients` idle clients may still be connected.
pub(super) async fn check(cluster: &Cluster, clients: usize) -> Checker {
    let mut found = Ok(Vec::new());
    for _ in 0..quiet::TRIES {
        found = observe(&cluster.nodes, clients).await;
        if found.as_ref().is_ok_and(Vec::is_empty) {
            break;
        }
    }
    let (verdict, detail) = quiet::verdict(found);
    Checker::new(Check::Quiet.id(), verdict, detail)
}

async fn observe(nodes: &[Node], clients: usize) -> Result<Vec<String>> {
    let before = try_join_all(nodes.iter().map(sample)).await;
    sleep(quiet::INTERVAL).await;
    let before = before?;
    let after = try_join_all(nodes.iter().map(sample)).await?;
    let samples = |number: usize| Samples { node: &nodes[number].name, before: &before[number], after: &after[number] };
    quiet::violations(&(0..nodes.len()).map(samples).collect::<Vec<_>>(), clients)
}

async fn sample(node: &Node) -> Result<String> {
    Ok(format!("{}\n{} {}\n", node.metrics().await?, quiet::OPEN_FILES, node.open_files()?))
}

/// Adds the last rule to a quiet phase that has passed: the stopped nodes store only a few snapshots' worth of data.
pub(super) fn check_databases(nodes: &[Node], logs: &[String], checkers: &mut [Checker]) {
    let Some(result) =
        checkers.iter_mut().find(|result| result.name == Check::Quiet.id() && result.validity == Validity::True)
    else {
        return;
    };
    let largest = logs.iter().flat_map(|log| log.lines()).filter_map(snapshot_bytes).max().unwrap_or(0);
    let violation = |node: &Node| {
        let broken = quiet::of_database(node.database_bytes()?, largest);
        Ok(broken.map(|(_, message)| format!("{}: {message}", node.name)))
    };
    (result.validity, result.detail) =
        quiet::verdict(nodes.iter().map(violation).filter_map(Result::transpose).collect());
}

fn snapshot_bytes(log_line: &str) -> Option<u64> {
    let fields: serde_json::Value = serde_json::from_str(log_line).ok()?;
    fields["bytes"].as_u64().filter(|_| fields["message"] == "wrote a snapshot")
}
