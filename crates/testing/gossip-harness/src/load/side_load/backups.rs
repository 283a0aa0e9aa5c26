//! Takes linearizable backups from every node under load.
//! Each must be intact, and include every write acknowledged before it.

use std::time::Duration;

use gossip_client::{Client, Consistency, Error, with_place};
use gossip_common::backup::Check;
use gossip_testkit::record::events::Event;
use gossip_testkit::record::finding::LoadCheck;
use tokio::time::sleep;

use super::{Context, Violations, release_nothing};

/// The time between backups, which is shorter than most faults.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(context: Context, violations: Violations) -> anyhow::Result<()> {
    let client = context.client.for_tenant("backup");
    loop {
        sleep(INTERVAL).await;
        // A rejected write also reports the index of its committed entry.
        let (_, position) = with_place(release_nothing(&client, "absent")).await;
        let Some(committed) = position.map(|position| position.index) else { continue };
        let downloads = context.nodes.iter().map(|node| download(client.pinned(&node.address)));
        let backups = futures::future::join_all(downloads).await;
        for (node, backup) in context.nodes.iter().zip(backups) {
            // The backup fails on a node that is down or partitioned, as it should.
            match backup.map_or(Ok(false), |backup| check(&backup, committed)) {
                Ok(true) => {
                    context.events.add(Event::BackupTaken);
                    context.coverage.checked("ClusterService/Backup");
                }
                Ok(false) => {}
                Err((check, problem)) => {
                    violations.add(check, format!("a linearizable backup from {} {problem}", node.name))
                }
            }
        }
    }
}

pub(super) async fn download(client: Client) -> Result<Vec<u8>, Error> {
    let mut backup = client.backup(Consistency::Linearizable).await?;
    let mut bytes = Vec::new();
    while let Some(piece) = backup.next().await? {
        bytes.extend(piece);
    }
    Ok(bytes)
}

/// Returns `false` for an incomplete backup:
/// a node that stops ends the stream early, and no program accepts the result.
pub(super) fn check(backup: &[u8], committed: u64) -> Result<bool, (LoadCheck, String)> {
    if gossip_common::backup::head(backup).is_ok_and(|(_, length)| (backup.len() as u64) < length) || backup.is_empty()
    {
        return Ok(false);
    }
    let mut check = Check::default();
    check.feed(backup);
    let index = check.end().map_err(|problem| (LoadCheck::BackupValid, format!("is invalid: {problem}")))?.index;
    if index < committed {
        let problem = format!("ends at entry {index}, but entry {committed} was committed before it was requested");
        return Err((LoadCheck::BackupCurrent, problem));
    }
    Ok(true)
}
