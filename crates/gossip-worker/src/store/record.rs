//! What the database holds beside the node's own records, which are [`gossip_core::record`]'s.

use std::fs::File;
use std::path::{Path, PathBuf};

use gossip_core::record::{Change, Changes, Damaged, PIECE, Values, is_part};
use sled::{Batch, Db, IVec};

use super::error::{StoreError, io};
use super::failed;
use super::journal::Journal;

pub(super) const FORMAT: &[u8] = b"meta/format";
/// Whose database it is: the life of the node's identity, which stands in a file of its own.
pub(super) const OWNER: &[u8] = b"meta/owner";

/// How many writes there have been, the one counted that says so.
pub(super) const WRITES: &[u8] = b"meta/writes";

/// The layout at level 0: the database holds everything.
pub(super) const VERSION: u32 = 2;
/// The layout from level 1 on: the database holds the parts of snapshots, and the journal holds the other records.
pub(super) const JOURNALED: u32 = 3;

/// Bytes of one segment of sled's log: more than four times what [`PIECE`] lets a page grow to.
pub(super) const SEGMENT: usize = 2 << 20;
const _: () = assert!(SEGMENT > 4 * 20 * PIECE);

impl From<Damaged> for StoreError {
    fn from(damaged: Damaged) -> Self {
        StoreError::Damaged(damaged.0)
    }
}

/// sled, with durable writes. Linux reports a failed sync once for each open file, so each thread that writes has one of these.
#[derive(Debug)]
pub(super) struct Database {
    pub(super) db: Db,
    /// sled's own file, opened once more to sync it.
    pub(super) file: File,
    folder: PathBuf,
}

impl Database {
    pub(super) fn new(db: Db, folder: &Path) -> Result<Self, StoreError> {
        let path = folder.join("db/db");
        let file = File::options().write(true).open(&path).map_err(io(format!("cannot open {}", path.display())))?;
        Ok(Database { db, file, folder: folder.into() })
    }

    pub(super) fn apply(&self, batch: Batch) -> Result<(), StoreError> {
        self.db.apply_batch(batch)?;
        self.sync()
    }

    pub(super) fn sync(&self) -> Result<(), StoreError> {
        let synced = self.db.flush().map_err(StoreError::from);
        let synced = synced.and_then(|_| self.file.sync_data().map_err(io("cannot sync the database")));
        synced.inspect_err(|error| failed::note(&self.folder, error))
    }
}

/// Database and journal, as [`gossip_core::record`] reads them.
pub(super) struct Records<'a>(pub(super) &'a Db, pub(super) Option<&'a Journal>);

impl Records<'_> {
    fn journal(&self, key: &[u8]) -> Option<&Journal> {
        self.1.filter(|_| !is_part(key))
    }
}

impl Values for Records<'_> {
    type Error = StoreError;

    fn get(&self, key: &[u8]) -> Result<Option<impl AsRef<[u8]>>, StoreError> {
        match self.journal(key) {
            Some(journal) => Ok(journal.get(key)?.map(IVec::from)),
            None => Ok(self.0.get(key)?),
        }
    }

    fn scan(&self, prefix: &[u8]) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, impl AsRef<[u8]>), StoreError>> {
        let journal = self.journal(prefix).map(|journal| journal.scan(prefix.to_vec()));
        let database = journal.is_none().then(|| self.0.scan_prefix(prefix));
        let journal =
            journal.into_iter().flatten().map(|item| item.map(|(key, value)| (IVec::from(key), IVec::from(value))));
        journal.chain(database.into_iter().flatten().map(|item| Ok(item?)))
    }
}

/// Changes, as sled takes them.
pub(super) fn batch(changes: Changes) -> Batch {
    let mut batch = Batch::default();
    for Change { key, value } in changes {
        match value {
            Some(value) => batch.insert(key, value),
            None => batch.remove(key),
        }
    }
    batch
}
