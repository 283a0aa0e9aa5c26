//! Warns if another worker of the pool has this worker's name. The two count as one member, so shares become unequal.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_client::{Consistency, Error, Item};
use tokio::time::sleep;

use crate::work::worker::Worker;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A shard and its fence.
type LeaseId = (String, u64);

/// The items that this process owns.
#[derive(Debug, Default)]
pub(super) struct OwnItems(RefCell<Vec<Item>>);

impl OwnItems {
    pub(super) fn add(&self, item: &Item) {
        self.0.borrow_mut().push(item.clone());
    }

    /// Also forgets the items whose leases have ended.
    fn leases(&self) -> BTreeSet<LeaseId> {
        let mut items = self.0.borrow_mut();
        items.retain(|item| item.guard().check().is_ok());
        items.iter().map(|item| item.guard().lease()).map(|lease| (lease.shard.clone(), lease.fence)).collect()
    }
}

/// A crashed predecessor also leaves leases under this name. Only their renewal shows that another process is running.
pub(super) async fn watch(worker: &Worker, items: &OwnItems) -> ! {
    let mut earlier = BTreeMap::new();
    let mut has_warned = false;
    loop {
        sleep(CHECK_INTERVAL).await;
        let own = items.leases();
        if has_warned {
            continue;
        }
        let mut foreign = leases_if_more_than(worker, own.len()).await.unwrap_or_default();
        // Grants may have arrived during the listing.
        for lease in own.union(&items.leases()) {
            foreign.remove(lease);
        }
        if foreign.iter().any(|(lease, deadline)| earlier.get(lease).is_some_and(|earlier| earlier < deadline)) {
            has_warned = true;
            let name = &worker.name;
            let text = format!("warning: another worker has the same name, {name}. Give each its own --worker");
            worker.notice(worker.run(), &text);
        }
        earlier = foreign;
    }
}

/// The deadlines of the leases under this worker's name. Nothing is listed unless there are more than `expected`.
async fn leases_if_more_than(worker: &Worker, expected: usize) -> Result<BTreeMap<LeaseId, u64>, Error> {
    let pool = worker.client.get_pool(worker.run(), Consistency::Linearizable).await?.value;
    if !pool.members.iter().any(|member| member.worker == worker.name && member.held > expected as u64) {
        return Ok(BTreeMap::new());
    }
    let shards = crate::pool::shards(&worker.client, worker.run(), Consistency::Linearizable).await?.value;
    let leases = shards.into_iter().filter_map(|shard| {
        let lease = shard.lease.filter(|lease| lease.worker == worker.name)?;
        Some(((shard.shard, shard.fence), lease.deadline_ms))
    });
    Ok(leases.collect())
}
