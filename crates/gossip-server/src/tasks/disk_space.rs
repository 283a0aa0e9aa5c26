//! Tells the other nodes how much disk space this node has, so that the leader can limit new data.

use gossip_common::condition::{DISK_FREE, DISK_LOW};
use gossip_core::consensus::Config;
use tokio::sync::watch;

use crate::driver::Handle;
use crate::gossip::GossipView;
use crate::store::Space;

/// The gossip entry with the size that a node's data folder could reach, in bytes.
pub(crate) const CAPACITY: &str = "disk";

/// The free space that a node needs even with an empty state.
const LEAST_FREE: u64 = 64 << 20;
/// One segment of the journal.
const SMALLEST_LOG: u64 = 4 << 20;

/// Makes snapshots frequent enough that the log takes only a small part of the disk.
pub(crate) fn fit_log(config: &mut Config, space: Space) {
    let largest = (space.capacity() / 32).max(SMALLEST_LOG);
    config.snapshot_bytes = config.snapshot_bytes.min(largest);
    config.keep_bytes = config.keep_bytes.min(largest / 4);
    config.catch_up_bytes = config.catch_up_bytes.min(largest * 4);
}

/// Publishes the capacity at once. The returned task keeps all entries current until the node stops.
pub(crate) fn report(core: Handle, gossip: GossipView, mut spaces: watch::Receiver<Space>) -> impl Future<Output = ()> {
    let mut capacity = steady_size(0, spaces.borrow().capacity());
    gossip.announce(CAPACITY, capacity.to_string());
    async move {
        let mut was_low = false;
        let mut free = 0;
        while let Some(page) = core.status().await {
            let space = *spaces.borrow_and_update();
            let needed = needed_free(space, page.totals.bytes);
            let is_low = space.free < needed;
            match (std::mem::replace(&mut was_low, is_low), is_low) {
                (false, true) => tracing::warn!(free = space.free, needed, "disk space is too low for new data"),
                (true, false) => tracing::info!(free = space.free, "disk space suffices again"),
                _ => {}
            }
            capacity = steady_size(capacity, space.capacity());
            gossip.announce(CAPACITY, capacity.to_string());
            free = steady_size(free, space.free);
            gossip.announce(DISK_FREE, free.to_string());
            gossip.announce(DISK_LOW, is_low.to_string());
            metrics::gauge!("gossip_disk_free_bytes").set(space.free as f64);
            metrics::gauge!("gossip_disk_needed_bytes").set(needed as f64);
            if spaces.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Leaves room for the next snapshot and the log before it. The folder and the state both overestimate a snapshot: the
/// folder hardly shrinks after a deletion, and the state counts memory.
fn needed_free(space: Space, state_bytes: u64) -> u64 {
    LEAST_FREE + space.used.min(2 * state_bytes)
}

/// Ignores small changes, because the free space of a shared disk changes all the time.
fn steady_size(published: u64, measured: u64) -> u64 {
    if published.abs_diff(measured) <= published / 8 {
        return published;
    }
    let step = 1 << measured.max(1).ilog2().saturating_sub(3);
    measured / step * step
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_capacity_follows_only_large_changes() {
        assert_eq!(steady_size(0, 300), 288);
        assert_eq!([260, 320, 200, 600, 0].map(|measured| steady_size(288, measured)), [288, 288, 192, 576, 0]);
    }

    #[test]
    fn a_deletion_lowers_the_need_although_the_folder_keeps_its_size() {
        let space = Space { used: 200 << 20, free: 0 };
        assert_eq!([1_000, 10].map(|mib| needed_free(space, mib << 20) >> 20), [264, 84]);
    }
}
