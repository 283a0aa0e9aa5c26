//! The first step of a start, which reads a data folder and finds every reason to refuse it.
//!
//! This step writes nothing, so that `export` can save as much from a refused folder as it could before.

use std::io::ErrorKind;
use std::path::Path;

use gossip_core::consensus::Recovered;
use gossip_core::mutants::{Mutant, Planted};
use gossip_core::record::{RecordIndex, Values};

use crate::backend::{File, OpenMode};
use crate::database::{self, Db, FORMAT, JOURNALED, OWNER, Records, VERSION, WRITES};
use crate::dir::DataDir;
use crate::error::StoreError;
use crate::identity::{Identity, IdentityFile};
use crate::journal::Journal;
use crate::os::Opening;
use crate::witness;

/// A locked data folder that was read and found usable. It stays unchanged until [`crate::Disk::resume`].
#[derive(Debug)]
pub struct Checked {
    pub(crate) dir: DataDir,
    pub(crate) identity: Identity,
    pub(crate) journal: Option<Journal>,
    pub(crate) records: RecordIndex,
    /// The sequence number of the last write.
    pub(crate) writes: u64,
    /// Log and snapshot. They are only known to be durable after [`crate::Disk::resume`].
    pub recovered: Recovered,
    pub(crate) lock: Box<dyn File>,
}

impl Checked {
    /// Reads all of the store of the node `identity`. [`crate::look`] must have returned that identity, or none.
    /// Only a missing folder or lock file is created.
    ///
    /// # Errors
    /// The folder is in use, belongs to another node, is not accessible, or is damaged.
    pub fn read(dir: impl Into<DataDir>, identity: Identity, planted: Planted) -> Result<Self, StoreError> {
        let _opening = Opening::begin();
        let dir = dir.into();
        if !identity.stored {
            dir.create()?;
        }
        let lock = dir.lock()?;
        IdentityFile::check(&dir, &identity)?;
        check_writable(&dir, &dir.join(database::FOLDER).join("db"))?;
        check_writable(&dir, &dir.join(witness::FILE))?;

        let Some(db) = Db::open_copy(&dir)? else {
            check_never_stored(&dir, &identity)?;
            witness::check(&dir, 0)?;
            let (recovered, records) = RecordIndex::recover(&NoRecords, dir.sizes.part, planted)?;
            return Ok(Checked { dir, identity, journal: None, records, writes: 0, recovered, lock });
        };
        check_owner(&db, &identity)?;

        let has_journal = db.meta(FORMAT)? == Some(JOURNALED);
        let journal = has_journal.then(|| Journal::read(&dir, identity.folder_id)).transpose()?;
        let writes = match &journal {
            Some(journal) => journal.newest(),
            None => db.meta(WRITES)?.unwrap_or_default(),
        };
        if !planted.is(Mutant::ChecksumUnchecked) {
            journal.iter().try_for_each(Journal::check_tail)?;
            witness::check(&dir, writes)?;
        }
        journal.iter().try_for_each(|journal| check_writable(&dir, &journal.last_path()))?;

        let (recovered, records) = RecordIndex::recover(&Records(&db, journal.as_ref()), dir.sizes.part, planted)?;
        // The next step removes these parts, so their keys must be readable too.
        let snapshot_index = recovered.snapshot.as_ref().map_or(0, |record| record.index);
        db.parts_after(snapshot_index).try_for_each(|key| key.map(drop))?;
        Ok(Checked { dir, identity, journal, records, writes, recovered, lock })
    }
}

/// Fails if a file exists, but cannot be opened for writing.
fn check_writable(dir: &DataDir, path: &Path) -> Result<(), StoreError> {
    match dir.backend.open(path, OpenMode::Existing) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(StoreError::Foreign(format!("cannot open {}: {error}", path.display())))
        }
        _ => Ok(()),
    }
}

/// The database must be the one that was created for this folder's identity, or else be new.
/// Returns whether it is new.
pub(crate) fn check_owner(db: &Db, identity: &Identity) -> Result<bool, StoreError> {
    let dir = &db.dir;
    let problem = match (db.meta::<u32>(FORMAT)?, db.meta::<u64>(OWNER)?) {
        (Some(VERSION | JOURNALED), Some(folder_id)) if folder_id == identity.folder_id => return Ok(false),
        (Some(VERSION | JOURNALED), _) => format!("the database in {dir} belongs to another node's data folder"),
        (Some(other), _) => format!("data folder {dir} has format {other}, this build reads {VERSION} to {JOURNALED}"),
        (None, _) => {
            check_never_stored(dir, identity)?;
            if db.scan_prefix(&[]).next().is_none() {
                return Ok(true);
            }
            format!("{dir} contains a database that gossip-rs did not create")
        }
    };
    Err(StoreError::Foreign(problem))
}

/// A missing or empty database means data loss if this folder's database was already created.
/// sled treats a file that it cannot read as an empty database.
fn check_never_stored(dir: &DataDir, identity: &Identity) -> Result<(), StoreError> {
    if identity.stored {
        return Err(StoreError::Damaged(format!("the database in {dir} is missing or was replaced")));
    }
    Ok(())
}

/// The records of a folder that has no database yet.
struct NoRecords;

impl Values for NoRecords {
    type Error = StoreError;

    fn get(&self, _: &[u8]) -> Result<Option<impl AsRef<[u8]>>, StoreError> {
        Ok(None::<Vec<u8>>)
    }

    fn scan(&self, _: &[u8]) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, impl AsRef<[u8]>), StoreError>> {
        std::iter::empty::<Result<(Vec<u8>, Vec<u8>), _>>()
    }
}
