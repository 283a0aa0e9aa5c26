//! The thread that encodes snapshots and writes their data.

use gossip_core::consensus::{Frozen, SnapshotRecord};
use gossip_storage::{Snapshots, StoreError};

use crate::system::os::thread::{self, Sender};

/// Starts the thread. It calls `done` for each state that it receives, and ends when the sender is dropped.
pub(crate) fn start(
    snapshots: Snapshots,
    done: impl Fn(Result<SnapshotRecord, StoreError>) + Send + 'static,
) -> std::io::Result<Sender<Frozen>> {
    let (sender, mut states) = thread::channel();
    thread::spawn("snapshot", async move {
        thread::lower_priority();
        while let Some(state) = thread::receive(&mut states).await {
            let record = thread::write_to_disk(|| snapshots.encode_or_wait(state)).await;
            done(record);
        }
    })?;
    Ok(sender)
}
