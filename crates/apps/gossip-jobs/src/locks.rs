//! `gossipctl locks`: lists the locks that are held.

use gossip_client::{Client, Consistency, Error, LockInfo, Reason};
use gossip_ctl::show::{self, Report, printable};
use gossip_ctl::{clock, pages};
use serde_json::json;

pub(crate) async fn list(client: &Client, consistency: Consistency) -> Result<Report, Error> {
    let page = async |after: Option<String>| client.list_locks(after.as_deref(), pages::SIZE, consistency).await;
    let (mut locks, clock) = match pages::all(page).await {
        Ok(read) => {
            let clock = clock(client, &read).await;
            (read.value, clock)
        }
        // The run exists only while locks do.
        Err(error) if error.kind() == Reason::RunNotFound => (Vec::new(), 0),
        Err(error) => return Err(error),
    };
    locks.sort_by(|a, b| a.shard.metadata.cmp(&b.shard.metadata));

    let held = locks.iter().filter_map(|LockInfo { shard: lock, acquired_ms, storage_fence: fence, .. }| {
        let lease = lock.lease.as_ref().filter(|lease| clock < lease.deadline_ms)?;
        let name = String::from_utf8_lossy(&lock.metadata);
        let left = lease.deadline_ms - clock;
        let held_ms = acquired_ms.map(|acquired| clock.saturating_sub(acquired));
        let row = vec![
            printable(&name),
            printable(&lease.worker),
            fence.to_string(),
            format!("{} left", show::time(left)),
            held_ms.map_or_else(|| "-".into(), show::time),
        ];
        let object = json!({
            "name": name, "worker": lease.worker, "fence": fence, "storage_fence": fence, "left_ms": left,
            "held_ms": held_ms,
        });
        Some((row, object))
    });

    let (rows, objects): (Vec<_>, Vec<_>) = held.unzip();
    Ok(Report {
        json: json!({ "locks": objects }),
        text: show::table(&["LOCK", "HOLDER", "FENCE", "LEASE", "HELD"], &rows),
    })
}
