//! Restores a second cluster from a backup of the first, after the load.
//!
//! The restored cluster must have the same runs and shards. It must reject the original's leases,
//! and its fences and log indexes must exceed all that the original issued, even after the backup.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use gossip_client::Consistency::Linearizable;
use gossip_client::{Client, Cursor, Grant, RunInfo, ShardInfo, ShardSpec, with_place};
use gossip_testkit::record::finding::{Finding, LoadCheck};

use super::{backups, ensure_run};
use crate::cluster::Cluster;

/// The folder for the backup and the restored nodes' logs, inside a run's folder.
pub const FOLDER: &str = "restored";

const TENANT: &str = "backup";
const RUN: &str = "restore";
const SHARD: &str = "all";
/// A lease length that does not expire during the check.
const LEASE: Duration = Duration::from_secs(300);

/// The number of grants after the backup. It is large enough that the restored cluster's first log entries
/// cannot catch up with the original cluster's log index.
const LATER_GRANTS: usize = 16;

/// A description of each run and shard, by its path.
type Contents = BTreeMap<String, String>;

/// Returns the violations. `results` is the run's folder.
///
/// # Errors
/// A cluster did not serve, or the backup could not be restored.
pub async fn check(original: &Cluster, results: &Path) -> Result<Vec<Finding>> {
    let client = original.client()?.for_tenant(TENANT);
    ensure_run(&client, RUN, vec![ShardSpec::new(SHARD, "", "")]).await?;
    let before = acquire(&client).await?;
    client
        .checkpoint(client.op_id(), RUN, &before.lease, Cursor { key: b"key".into(), token: b"token".into() })
        .await?;
    let (expected, backup) = consistent_backup(&client).await?;
    client.release(client.op_id(), RUN, &before.lease).await?;
    for _ in 0..LATER_GRANTS {
        let grant = acquire(&client).await?;
        client.release(client.op_id(), RUN, &grant.lease).await?;
    }
    let (after, last_write) = with_place(acquire(&client)).await;
    let after = after?;

    let folder = results.join(FOLDER);
    let file = folder.join("backup");
    std::fs::create_dir(&folder).and_then(|()| std::fs::write(&file, backup)).context("writing the backup")?;
    let mut restored = Cluster::start(original.restored_plan(file, folder)).await?;
    let client = restored.client()?.for_tenant(TENANT);
    let changed = difference(&expected, &contents(&client).await?);
    let mut violations = Vec::from_iter(changed.map(|message| Finding::of(LoadCheck::RestoredContents, message)));

    for Grant { lease, .. } in [&before, &after] {
        match client.renew(client.op_id(), RUN, lease, LEASE).await {
            Ok(_) => {
                let message = format!("the restored cluster renewed the old lease with fence {}", lease.fence);
                violations.push(Finding::of(LoadCheck::RestoredLeases, message));
            }
            Err(error) if error.is_lease_lost() => {}
            Err(error) => return Err(error.into()),
        }
    }

    if violations.is_empty() {
        let (grant, first_write) = with_place(acquire(&client)).await;
        let fence = grant?.lease.fence;
        let (first_write, last_write) = first_write.zip(last_write).context("a response has no log index")?;
        violations.extend(not_above(LoadCheck::RestoredFences, "fence", fence, after.lease.fence));
        violations.extend(not_above(LoadCheck::RestoredIndexes, "log index", first_write.index, last_write.index));
    }

    restored.stop().await;
    violations.extend(exits(&mut restored));
    Ok(violations)
}

pub(super) fn exits(restored: &mut Cluster) -> Vec<Finding> {
    let messages = restored.deaths().iter().map(|death| format!("restored node {}", death.message));
    messages.map(|message| Finding::of(LoadCheck::RestoredNodesRun, message)).collect()
}

pub(super) fn not_above(check: LoadCheck, what: &str, restored: u64, original: u64) -> Option<Finding> {
    let message = format!("{what} {restored} of the restored cluster is not above the original's {original}");
    (restored <= original).then(|| Finding::of(check, message))
}

async fn acquire(client: &Client) -> Result<Grant> {
    Ok(client.acquire(client.op_id(), RUN, SHARD, "restorer", LEASE, Duration::ZERO).await?)
}

/// A backup and its expected contents. A late request from the load may still change the contents, which requires
/// another attempt.
async fn consistent_backup(client: &Client) -> Result<(Contents, Vec<u8>)> {
    let mut before = contents(client).await?;
    for _ in 0..5 {
        let backup = backups::download(client.clone()).await?;
        let after = contents(client).await?;
        if after == before {
            return Ok((after, backup));
        }
        before = after;
    }
    anyhow::bail!("the runs' state did not stabilize after the workload stopped")
}

/// Collects all pages of a listing. It is a macro because the future of an async closure is not known to be `Send`.
macro_rules! all_pages {
    (|$after:ident| $list:expr) => {{
        let mut items = Vec::new();
        let mut next: Option<String> = None;
        loop {
            let $after = next.as_deref();
            let page = $list.await?.value;
            items.extend(page.items);
            next = page.next;
            if next.is_none() {
                break items;
            }
        }
    }};
}

/// Everything that a restore must preserve.
async fn contents(client: &Client) -> Result<Contents> {
    let mut contents = Contents::new();
    for tenant in all_pages!(|after| client.list_tenants(after, 0, Linearizable)) {
        let tenant = tenant.tenant;
        // These have runs, items and locks that are deleted as the lease clock advances.
        if tenant.starts_with(gossip_testkit::contract::TENANTS) {
            continue;
        }
        let client = client.for_tenant(&tenant);
        for run in all_pages!(|after| client.list_runs(after, 0, Linearizable)) {
            let RunInfo { run, status, metadata, reason, counts, .. } = run;
            contents.insert(format!("{tenant}/{run}"), format!("{status:?} {metadata:?} {reason:?} {counts:?}"));
            for shard in all_pages!(|after| client.list_shards(&run, None, after, 1000, Linearizable)) {
                let ShardInfo { shard, parent, range, status, cursor, metadata, .. } = shard;
                let description = format!("{status:?} {range:?} {cursor:?} {parent:?} {metadata:?}");
                contents.insert(format!("{tenant}/{run}/{shard}"), description);
            }
        }
    }
    Ok(contents)
}

fn difference(expected: &Contents, found: &Contents) -> Option<String> {
    let path = expected.keys().chain(found.keys()).find(|path| expected.get(*path) != found.get(*path))?;
    let [expected, found] = [expected, found].map(|contents| contents.get(path).map_or("absent", String::as_str));
    Some(format!("{path} was {expected} at the backup, but is {found} after the restore"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_changed_or_extra_record_is_a_difference() {
        let of = |state: &str| Contents::from([("t/r".into(), state.into())]);
        assert_eq!(difference(&of("Done"), &of("Done")), None);
        assert!(difference(&of("Done"), &of("Active")).unwrap().contains("was Done at the backup, but is Active"));
        assert!(difference(&of("Done"), &Contents::new()).unwrap().contains("is absent"));
        assert!(difference(&Contents::new(), &of("Done")).unwrap().contains("was absent"));
    }
}
