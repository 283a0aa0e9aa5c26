//! The data of snapshots. It goes into the database part by part, and counts only once a later write of the log names it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_core::consensus::{Frozen, SnapshotRecord};
use gossip_core::record::{part_keys, parts};
use sled::Db;

use super::error::StoreError;
use super::folder::check_room;
use super::record::Database;

/// Bytes of one part. Whatever its capacity, sled's cache holds up to the last 16,384 values that were used.
pub(super) const PART: usize = 4 << 10;

/// Parts between two syncs. A sync of the log may have to wait for all that is unsynced on the same disk.
const UNSYNCED: usize = (512 << 10) / PART;

/// The thread that encodes gives way to those that serve callers.
const NICE: i32 = 10;

/// Writes the data of snapshots. Clones share what is known of them.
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
    /// These are whole and durable.
    staged: BTreeSet<u64>,
}

impl Snapshots {
    /// Removes what earlier processes wrote of snapshots after the `current` one.
    pub(super) fn new(db: Db, folder: &Path, current: u64) -> Result<Self, StoreError> {
        for key in db.range(part_keys(current.saturating_add(1)..u64::MAX)).keys() {
            db.remove(key?)?;
        }
        let indexes = Arc::new(Mutex::new(Indexes { current, staged: BTreeSet::new() }));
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
            for record in states.iter().map(Frozen::encode) {
                done(self.stage(&record).map(|()| record));
            }
        })?;
        Ok(sender)
    }

    /// Makes a snapshot's data durable, unless it is already. The data of snapshots before the current one makes room for it.
    pub(super) fn stage(&self, record: &SnapshotRecord) -> Result<(), StoreError> {
        if self.indexes().staged.contains(&record.index) {
            return Ok(());
        }
        let (database, current) = (Database::new(self.db.clone(), &self.folder)?, self.indexes().current);
        check_room(&self.folder, record.data.len() as u64)?;
        let removals = self.db.range(part_keys(0..current)).keys().map(|key| self.db.remove(key?));
        let insertions = parts(record, PART).map(|(key, value)| self.db.insert(key, value));
        for (count, changed) in (1..).zip(removals.chain(insertions)) {
            changed?;
            if count % UNSYNCED == 0 {
                database.sync()?;
            }
        }
        database.sync()?;
        self.indexes().staged.insert(record.index);
        Ok(())
    }

    /// The log names this snapshot, durably.
    pub(super) fn set_current(&self, index: u64) {
        let mut indexes = self.indexes();
        indexes.current = index;
        indexes.staged.retain(|staged| *staged > index);
    }
}
