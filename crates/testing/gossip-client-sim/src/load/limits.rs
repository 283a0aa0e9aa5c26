//! Brings the nodes to their limits on disk space and memory.

use futures::future::join_all;
use gossip_client::{Client, Cursor, LeaseRef, Reason};

use super::shared::Shared;
use crate::record::{FLOODING_TENANT, Overload};
use crate::scenario::{Extra, SMALL_BUDGET};
use crate::world::network::LINK_FAULTS;
use crate::world::nodes;
use crate::world::random::{chance, index, within};
use crate::world::time::{Millis, millis, now, sleep, wait_for};

const REQUEST_BYTES: usize = 32 << 10;

pub(crate) async fn run(shared: &Shared, client: &Client) {
    match shared.scenario.extra {
        Extra::LowDisk => fill_disks(shared).await,
        Extra::Floods => flood_memory(shared, &client.for_tenant(FLOODING_TENANT)).await,
        Extra::Contract | Extra::Pool | Extra::Moves | Extra::Lifecycle => {}
    }
}

async fn fill_disks(shared: &Shared) {
    let size = shared.scenario.nodes;
    let first = index(size);
    let filled = if chance(30) { size } else { size / 2 };
    sleep(within(0, 2_000)).await;

    // Full disks would refuse every run, and leave the history empty.
    let has_run = || shared.current_run.borrow().is_some();
    wait_for(Millis::MAX, || has_run() || shared.is_over()).await;
    for node in nodes::all().cycle().skip(first).take(filled) {
        nodes::with(node, |node| node.set_low_on_space(true));
    }
    shared.until_over(sleep(within(4_000, 40_000))).await;
    nodes::all().for_each(|node| nodes::with(node, |node| node.set_low_on_space(false)));
}

/// Sends the leader several times its budget at once. The requests go through the log, and are then rejected.
async fn flood_memory(shared: &Shared, client: &Client) {
    let lease = LeaseRef { shard: "absent".into(), worker: "flood".into(), fence: 1 };
    let cursor = Cursor { key: vec![1], token: vec![0; REQUEST_BYTES] };
    while shared.until_over(sleep(within(2_000, 8_000))).await.is_some() {
        // The history does not show this load, so the checker would not allow for its time on narrow links.
        let is_narrow = LINK_FAULTS.with_borrow(|faults| faults.bandwidth.is_some());
        let Some(node) = nodes::leader().filter(|_| !is_narrow) else { continue };

        let from = now();
        let leader = client.pinned(&nodes::address(node));
        let send = |_| leader.checkpoint(leader.op_id(), "absent", &lease, cursor.clone());
        let results = join_all((0..4 * SMALL_BUDGET as usize / REQUEST_BYTES).map(send)).await;

        for error in results.into_iter().filter_map(Result::err).filter(|error| error.kind() == Reason::Overloaded) {
            let retry_after = millis(error.retry_after.unwrap_or_default());
            shared.record.borrow_mut().overloads.push(Overload { node, from, retry_after });
        }
    }
}
