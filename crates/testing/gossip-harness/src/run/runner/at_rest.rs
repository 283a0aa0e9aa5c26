//! The local tier's quiet phase.

use anyhow::Result;
use futures::future::try_join_all;
use gossip_check::judge::{Checker, Validity};
use tokio::time::sleep;

use crate::cluster::{Cluster, Node};
use crate::record::result::QUIET;
use crate::run::quiet::{self, Samples};

/// A database holds the current snapshot and the next one, and may hold an incomplete one.
const STORED_SNAPSHOTS: u64 = 3;
/// Allows for the database's other records, and for a snapshot that no node has logged.
const OTHER_BYTES: u64 = 64 << 10;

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
    Checker::new(QUIET, verdict, detail)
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
    let Some(result) = checkers.iter_mut().find(|result| result.name == QUIET && result.validity == Validity::True)
    else {
        return;
    };
    let largest = logs.iter().flat_map(|log| log.lines()).filter_map(snapshot_bytes).max().unwrap_or(0);
    let bound = STORED_SNAPSHOTS * largest + OTHER_BYTES;
    let violation = |node: &Node| {
        let bytes = node.database_bytes()?;
        Ok((bytes > bound).then(|| format!("{}: its database holds {bytes} bytes (bound {bound})", node.name)))
    };
    (result.validity, result.detail) =
        quiet::verdict(nodes.iter().map(violation).filter_map(Result::transpose).collect());
}

fn snapshot_bytes(log_line: &str) -> Option<u64> {
    let fields: serde_json::Value = serde_json::from_str(log_line).ok()?;
    fields["bytes"].as_u64().filter(|_| fields["message"] == "wrote a snapshot")
}
