//! A cheap copy of a group's state, which any thread can encode later.

use super::api::{SnapshotData, SnapshotRecord};
use super::codec::{snapshot_head, snapshot_tail};
use super::machine::{Encoder, Sink};
use crate::level::Level;

/// A group's state at one entry, not encoded yet.
pub struct Frozen {
    /// Without data.
    pub(super) record: Box<SnapshotRecord>,
    pub(super) form: Level,
    pub(super) state: SnapshotData<Encoder>,
    /// A guess of the size. A buffer that has to grow holds its bytes twice.
    pub(super) capacity: usize,
}

impl Frozen {
    /// The last entry that it contains.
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

    /// Hands the data to `sink` in pieces, except for its head, which states the size. Returns the record without data, and that head.
    pub fn stream(self, sink: Sink<'_>) -> (SnapshotRecord, Vec<u8>) {
        let SnapshotData { members, stamp, machine, done } = self.state;
        let mut size = 0;
        machine(&mut |bytes| {
            size += bytes.len();
            sink(bytes);
        });
        sink(&snapshot_tail(self.form, &done));
        (*self.record, snapshot_head(self.form, &members, stamp, size))
    }
}

impl std::fmt::Debug for Frozen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Frozen")
    }
}
