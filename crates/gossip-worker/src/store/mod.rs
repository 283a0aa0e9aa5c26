//! What a node keeps on disk: who it is, its log, its newest snapshot.
//!
//! One [`thread`] writes the log, and another one writes [`Snapshots`]. Every value carries a checksum over its key and itself; what does not match ends the
//! process, it is never served.

mod disk;
mod error;
mod failed;
mod folder;
mod frame;
mod identity;
mod journal;
mod parts;
mod plain;
mod record;
mod size;
mod snapshots;
mod starts;
pub mod thread;
mod witness;

#[cfg(test)]
mod tests;

pub use disk::{Disk, clear, is_opening, read};
pub use error::StoreError;
pub use folder::check_room;
pub use identity::{Card, Identity, Stranger, look};
pub use size::watch_size;
pub use snapshots::Snapshots;

use std::sync::Arc;

use gossip_core::consensus::Recovered;

/// A store that was just opened, with what it holds.
#[derive(Debug)]
pub struct Opened {
    /// To write to.
    pub disk: Disk,
    /// Who the node is.
    pub card: Arc<Card>,
    /// Log and snapshot.
    pub recovered: Recovered,
}
