//! The folder's database: its own metadata, and access to the records of [`gossip_core::record`].

use std::ops::Range;

use gossip_core::mutants::Planted;
use gossip_core::record::{Change, Changes, Values, is_part, open, part_keys, seal};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::backend::{CorruptFiles, Database, Items};
use crate::dir::DataDir;
use crate::error::{StoreError, cannot};
use crate::journal::Journal;

pub(crate) const FOLDER: &str = "db";

/// The key of the layout version: [`VERSION`] or [`JOURNALED`].
pub(crate) const FORMAT: &[u8] = b"meta/format";
/// The [`crate::Identity::folder_id`] that this database belongs to.
pub(crate) const OWNER: &[u8] = b"meta/owner";
/// The sequence number of the last write, at cluster level 0.
pub(crate) const WRITES: &[u8] = b"meta/writes";

/// The layout at cluster level 0: the database holds everything.
pub(crate) const VERSION: u32 = 2;
/// The layout from cluster level 1 on: the database holds the parts of snapshots,
/// and the journal holds the other records.
pub(crate) const JOURNALED: u32 = 3;

/// Sets one of the metadata keys.
pub(crate) fn set_meta(key: &[u8], value: &impl Serialize) -> Change {
    Change { key: key.to_vec(), value: Some(seal(key, value)) }
}

/// One thread's handle to the database.
#[derive(Debug)]
pub(crate) struct Db {
    pub(crate) engine: Box<dyn Database>,
    pub(crate) dir: DataDir,
}

impl Db {
    /// Opens or creates the database.
    pub(crate) fn open(dir: &DataDir) -> Result<Self, StoreError> {
        let path = dir.join(FOLDER);
        dir.backend.create_dir(&path).map_err(cannot("create", &path))?;
        Ok(Db { engine: dir.backend.open_database(&path)?, dir: dir.clone() })
    }

    /// Opens a copy of the database, if that exists.
    pub(crate) fn open_copy(dir: &DataDir) -> Result<Option<Self>, StoreError> {
        let path = dir.join(FOLDER);
        if !dir.backend.exists(&path.join("db")) {
            return Ok(None);
        }
        Ok(Some(Db { engine: dir.backend.open_database_copy(&path, CorruptFiles::Keep)?, dir: dir.clone() }))
    }

    pub(crate) fn new_handle(&self) -> Result<Self, StoreError> {
        Ok(Db { engine: self.engine.new_handle()?, dir: self.dir.clone() })
    }

    pub(crate) fn meta<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, StoreError> {
        Ok(self.engine.get(key)?.map(|value| open(key, &value, Planted::NONE)).transpose()?)
    }

    pub(crate) fn scan_prefix(&self, prefix: &[u8]) -> Items<'_> {
        let items = self.engine.scan_from(prefix);
        let prefix = prefix.to_vec();
        Box::new(items.take_while(move |item| !matches!(item, Ok((key, _)) if !key.starts_with(&prefix))))
    }

    pub(crate) fn keys(&self, range: Range<Vec<u8>>) -> impl Iterator<Item = Result<Vec<u8>, StoreError>> {
        let keys = self.engine.scan_from(&range.start).map(|item| item.map(|(key, _)| key));
        keys.take_while(move |key| !matches!(key, Ok(key) if *key >= range.end))
    }

    /// The keys of the parts of all snapshots that are newer than the one at `index`.
    pub(crate) fn parts_after(&self, index: u64) -> impl Iterator<Item = Result<Vec<u8>, StoreError>> {
        self.keys(part_keys(index.saturating_add(1)..u64::MAX))
    }

    /// Removes a key, without a sync.
    pub(crate) fn remove(&self, key: Vec<u8>) -> Result<(), StoreError> {
        self.engine.apply(vec![Change { key, value: None }])
    }

    /// Applies a batch atomically and durably.
    pub(crate) fn commit(&self, changes: Changes) -> Result<(), StoreError> {
        self.engine.apply(changes)?;
        self.sync()
    }

    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        self.dir.synced(self.engine.sync())
    }
}

/// Database and journal together, as [`gossip_core::record`] reads them.
pub(crate) struct Records<'a>(pub(crate) &'a Db, pub(crate) Option<&'a Journal>);

impl Records<'_> {
    fn journal(&self, key: &[u8]) -> Option<&Journal> {
        self.1.filter(|_| !is_part(key))
    }
}

impl Values for Records<'_> {
    type Error = StoreError;

    fn get(&self, key: &[u8]) -> Result<Option<impl AsRef<[u8]>>, StoreError> {
        match self.journal(key) {
            Some(journal) => journal.get(key),
            None => self.0.engine.get(key),
        }
    }

    fn scan(&self, prefix: &[u8]) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, impl AsRef<[u8]>), StoreError>> {
        match self.journal(prefix) {
            Some(journal) => journal.scan(prefix.to_vec()),
            None => self.0.scan_prefix(prefix),
        }
    }
}
