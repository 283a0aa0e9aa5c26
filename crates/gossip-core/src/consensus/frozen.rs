//! A cheap copy of a group's state, which any thread can encode later.

use super::api::{SnapshotData, SnapshotRecord};
use super::codec::{snapshot_head, snapshot_tail};
use super::machine::{Encoder, Sink};
use crate::level::Level;

/// A group's state at one entry, not encoded yet.
pub struct Frozen {
    /// The snapshot's header fields, with empty data.
    pub(super) record: Box<SnapshotRecord>,
    pub(super) form: Level,
    pub(super) state: SnapshotData<Encoder>,
    /// The estimated size, for preallocation: a buffer briefly needs twice the memory while it grows.
    pub(super) capacity: usize,
}

impl Frozen {
    /// The index of the last entry that the snapshot contains.
    pub fn index(&self) -> u64 {
        self.record.index
    }

    /// Encodes into memory. Takes time in proportion to the state.
    pub fn encode(self) -> SnapshotRecord {
        let mut data = Vec::with_capacity(self.capacity);
        let (record, head) = self.stream(&mut |bytes| data.extend_from_slice(bytes));
        data.splice(..0, head);
        SnapshotRecord { data: data.into(), ..record }
    }

    /// Passes the data to `sink` in chunks, except for the header, which contains the total size. Returns the record
    /// without data, and that header.
    pub fn stream(self, sink: Sink<'_>) -> (SnapshotRecord, Vec<u8>) {
        let SnapshotData { members, stamp, machine, history } = self.state;
        let mut size = 0;
        machine(&mut |bytes| {
            size += bytes.len();
            sink(bytes);
        });
        sink(&snapshot_tail(self.form, &history));
        (*self.record, snapshot_head(self.form, &members, stamp, size))
    }
}

impl std::fmt::Debug for Frozen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Frozen")
    }
}
