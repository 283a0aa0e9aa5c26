//! The data of snapshots. It goes into the database part by part, and counts only once a later write of the log names it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_core::consensus::{Frozen, SnapshotRecord, Stored};
use gossip_core::mutants::Planted;
use gossip_core::record::{part_keys, read_part};
use sled::Db;

use super::error::StoreError;
use super::folder::check_room;
use super::parts::{PART, PartWriter};
use super::record::Records;

/// The thread that encodes gives way to those that serve callers.
const NICE: i32 = 10;

/// Writes and reads the data of snapshots. Clones share what is known of them.
#[derive(Clone, Debug)]
pub struct Snapshots {
    db: Db,
    folder: PathBuf,
    indexes: Arc<Mutex<Indexes>>,
}

#[derive(Debug)]
struct Indexes {
    /// A start would read this snapshot or a newer one.
    current: u64,
    /// The snapshots from that one on whose data is only in the database.
    encoded: BTreeMap<u64, Stored>,
}

impl Snapshots {
    /// Removes what earlier processes wrote of snapshots after the `current` one.
    pub(super) fn new(db: Db, folder: &Path, current: u64) -> Result<Self, StoreError> {
        for key in db.range(part_keys(current.saturating_add(1)..u64::MAX)).keys() {
            db.remove(key?)?;
        }
        let indexes = Arc::new(Mutex::new(Indexes { current, encoded: BTreeMap::new() }));
        Ok(Snapshots { db, folder: folder.into(), indexes })
    }

    fn indexes(&self) -> MutexGuard<'_, Indexes> {
        self.indexes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a thread that encodes each state that it is sent, writes its data, and calls `done`. It ends with the sender.
    ///
    /// # Errors
    /// The system gives no thread.
    pub fn start(
        self,
        done: impl Fn(Result<SnapshotRecord, StoreError>) + Send + 'static,
    ) -> std::io::Result<Sender<Frozen>> {
        let (sender, states) = channel::<Frozen>();
        std::thread::Builder::new().name("snapshot".into()).spawn(move || {
            // On Linux this concerns the calling thread alone. The work is the same at any priority.
            let _ = rustix::process::nice(NICE);
            states.iter().for_each(|state| done(self.encode(state)));
        })?;
        Ok(sender)
    }

    fn writer(&self, index: u64) -> Result<PartWriter<'_>, StoreError> {
        let current = self.indexes().current;
        PartWriter::new(&self.db, &self.folder, index, current)
    }

    /// Encodes a state straight into the database, durably. The record holds no data.
    pub(super) fn encode(&self, state: Frozen) -> Result<SnapshotRecord, StoreError> {
        let (mut writer, mut written) = (self.writer(state.index())?, Ok(()));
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

    /// Makes a snapshot's data durable, unless it is already.
    pub(super) fn stage(&self, record: &SnapshotRecord) -> Result<(), StoreError> {
        if record.stored.is_some() {
            return Ok(());
        }
        check_room(&self.folder, record.data.len() as u64)?;
        let mut writer = self.writer(record.index)?;
        writer.write(&record.data)?;
        writer.finish(&[]).map(drop)
    }

    /// The size and the data of the snapshot that this process encoded at `index`, in pieces of about `piece` bytes. If a newer snapshot
    /// replaces it, the answer is `None` or the pieces end early.
    pub fn read(&self, index: u64, piece: usize) -> Option<(u64, impl Iterator<Item = Result<Vec<u8>, StoreError>>)> {
        let (Stored { bytes, parts }, step) = (*self.indexes().encoded.get(&index)?, piece.div_ceil(PART));
        let pieces = (0..parts).step_by(step).map_while(move |first| {
            let (records, mut data) = (Records(&self.db, None), Vec::with_capacity(piece));
            let read = (first..parts)
                .take(step)
                .try_for_each(|number| read_part(&records, index, number, Planted::NONE, &mut data));
            (read.is_ok() || index >= self.indexes().current).then(|| read.map(|()| data))
        });
        Some((bytes, pieces))
    }

    /// The log names this snapshot, durably.
    pub(super) fn set_current(&self, index: u64) {
        let mut indexes = self.indexes();
        indexes.current = index;
        indexes.encoded.retain(|encoded, _| *encoded >= index);
    }
}
