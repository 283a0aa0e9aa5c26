//! Snapshot data. It is written to the database in parts, and only takes effect when a later log write refers to it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_core::consensus::{Frozen, SnapshotRecord, Stored};
use gossip_core::mutants::Planted;
use gossip_core::record::read_part;

use crate::database::{Db, Records};
use crate::error::StoreError;
use crate::parts::{PartWriter, WhenFull};

/// Writes and reads snapshot data. Clones share their state.
#[derive(Clone, Debug)]
pub struct Snapshots {
    db: Arc<Db>,
    indexes: Arc<Mutex<Indexes>>,
}

#[derive(Debug)]
struct Indexes {
    /// The index of the snapshot that the log durably refers to. A restart would read this snapshot or a newer one.
    current: u64,
    /// The snapshots from `current` on whose data is in the database but not in memory.
    encoded: BTreeMap<u64, Stored>,
}

impl Snapshots {
    /// Removes snapshot parts newer than `current`, which earlier processes may have left.
    pub(crate) fn new(db: &Db, current: u64) -> Result<Self, StoreError> {
        for key in db.parts_after(current) {
            db.remove(key?)?;
        }
        let indexes = Arc::new(Mutex::new(Indexes { current, encoded: BTreeMap::new() }));
        Ok(Snapshots { db: Arc::new(db.new_handle()?), indexes })
    }

    fn indexes(&self) -> MutexGuard<'_, Indexes> {
        self.indexes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn writer(&self, index: u64, when_full: WhenFull) -> Result<PartWriter, StoreError> {
        let current = self.indexes().current;
        PartWriter::new(&self.db, index, current, when_full)
    }

    /// Encodes a state directly into the database, durably. The returned record holds no data.
    ///
    /// # Errors
    /// The database failed, or the disk is full.
    pub fn encode(&self, state: Frozen) -> Result<SnapshotRecord, StoreError> {
        self.write(state, WhenFull::Fail)
    }

    /// Like [`Snapshots::encode`], but blocks while the disk is full, because a node can serve without a new snapshot.
    ///
    /// # Errors
    /// The database failed.
    pub fn encode_or_wait(&self, state: Frozen) -> Result<SnapshotRecord, StoreError> {
        self.write(state, WhenFull::Wait)
    }

    fn write(&self, state: Frozen, when_full: WhenFull) -> Result<SnapshotRecord, StoreError> {
        let mut writer = self.writer(state.index(), when_full)?;
        let mut written = Ok(());
        let (record, head) = state.stream(&mut |bytes| {
            if written.is_ok() {
                written = writer.write(bytes);
            }
        });
        let stored = written.and_then(|()| writer.finish(&head))?;
        tracing::debug!(index = record.index, bytes = stored.bytes, "wrote a snapshot");
        self.indexes().encoded.insert(record.index, stored);
        Ok(SnapshotRecord { stored: Some(stored), ..record })
    }

    /// Makes a snapshot's data durable, unless it already is.
    pub(crate) fn stage(&self, record: &SnapshotRecord) -> Result<(), StoreError> {
        if record.stored.is_some() {
            return Ok(());
        }
        self.db.dir.check_room(record.data.len() as u64)?;
        let mut writer = self.writer(record.index, WhenFull::Fail)?;
        writer.write(&record.data)?;
        writer.finish(&[]).map(drop)
    }

    /// The size of the pieces in which a snapshot is sent.
    pub fn piece_size(&self) -> usize {
        self.db.dir.sizes.piece
    }

    /// The size and the data of the snapshot that this process encoded at `index`, in pieces of about `piece` bytes. If
    /// a newer snapshot replaces it, the result is `None` or the pieces end early.
    pub fn read(&self, index: u64, piece: usize) -> Option<(u64, impl Iterator<Item = Result<Vec<u8>, StoreError>>)> {
        let Stored { bytes, parts } = *self.indexes().encoded.get(&index)?;
        let step = piece.div_ceil(self.db.dir.sizes.part);
        let pieces = (0..parts).step_by(step).map_while(move |first| {
            let records = Records(&self.db, None);
            let mut data = Vec::with_capacity(piece);
            let read = (first..parts)
                .take(step)
                .try_for_each(|number| read_part(&records, index, number, Planted::NONE, &mut data));
            (read.is_ok() || index >= self.indexes().current).then(|| read.map(|()| data))
        });
        Some((bytes, pieces))
    }

    /// Records that the log durably refers to this snapshot.
    pub(crate) fn set_current(&self, index: u64) {
        let mut indexes = self.indexes();
        indexes.current = index;
        indexes.encoded.retain(|encoded, _| *encoded >= index);
    }
}
