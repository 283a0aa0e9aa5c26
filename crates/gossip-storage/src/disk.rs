//! An open data folder: recovery at startup, and durable writes.

use std::sync::Arc;

use gossip_core::consensus::{Persist, Recovered, SnapshotRecord};
use gossip_core::mutants::{Mutant, Planted};
use gossip_core::record::{Change, Changes, LOG_PREFIXES, RecordIndex};

use crate::backend::File;
use crate::database::{self, Db, FORMAT, JOURNALED, OWNER, Records, VERSION, WRITES, set_meta};
use crate::dir::{DATABASE_RESERVE, DataDir, JOURNAL_RESERVE};
use crate::error::StoreError;
use crate::identity::{Identity, IdentityFile};
use crate::journal::{self, Journal};
use crate::os::Opening;
use crate::snapshots::Snapshots;
use crate::witness::Witness;

/// A store that was just opened, with its contents.
#[derive(Debug)]
pub struct Opened {
    /// Writes the log.
    pub disk: Disk,
    /// The node's identity.
    pub identity_file: Arc<IdentityFile>,
    /// Log and snapshot.
    pub recovered: Recovered,
}

/// A locked data folder.
#[derive(Debug)]
pub struct Disk {
    dir: DataDir,
    identity: Arc<IdentityFile>,
    pub(crate) db: Db,
    /// The Raft log's files. `None` at cluster level 0, where the database also holds the log.
    pub(crate) journal: Option<Journal>,
    snapshots: Snapshots,
    records: RecordIndex,
    /// The sequence number of the last write.
    writes: u64,
    witness: Witness,
    // Declared last, so that it is released after everything else is closed.
    _lock: Box<dyn File>,
}

impl Disk {
    /// Opens or creates the store of the node `identity`, and reads all of it. [`crate::look`] must have returned that
    /// identity, or none.
    ///
    /// # Errors
    /// The folder is in use, belongs to another node, is not accessible, or is damaged.
    pub fn open(dir: impl Into<DataDir>, identity: Identity, planted: Planted) -> Result<Opened, StoreError> {
        let _opening = Opening::begin();
        let dir = dir.into();
        if !identity.stored {
            dir.create()?;
        }
        let lock = dir.lock()?;
        let identity = Arc::new(IdentityFile::open(&dir, identity)?);
        let db = Db::open(&dir)?;
        let mut witness = Witness::open(&dir)?;

        dir.sync_dir(&dir.join(database::FOLDER))?;
        dir.sync_dir(&dir.path)?;
        // A killed process may have left unsynced writes in the cache, and this process will rely on them.
        db.sync()?;

        check_owner(&db, &identity)?;
        let journal = read_journal(&db, identity.identity().folder_id)?;
        let writes = last_write(&db, journal.as_ref())?;
        if !planted.is(Mutant::ChecksumUnchecked) {
            journal.iter().try_for_each(Journal::check_tail)?;
            witness.check(writes)?;
        }

        let (recovered, records) = RecordIndex::recover(&Records(&db, journal.as_ref()), dir.sizes.part, planted)?;
        let journal = journal.map(Journal::resume).transpose()?;
        witness.record(writes)?;

        let disk = Disk {
            identity: Arc::clone(&identity),
            snapshots: Snapshots::new(&db, recovered.snapshot.as_ref().map_or(0, |record| record.index))?,
            db,
            journal,
            records,
            dir,
            writes,
            witness,
            _lock: lock,
        };
        Ok(Opened { disk, identity_file: identity, recovered })
    }

    /// Lets another thread write a snapshot's data in advance, so that [`Disk::write`] does not have to.
    pub fn snapshots(&self) -> Snapshots {
        self.snapshots.clone()
    }

    /// Durably writes the first snapshot of a new cluster.
    ///
    /// # Errors
    /// After any error, the node must not start.
    pub fn found(&mut self, snapshot: &SnapshotRecord) -> Result<(), StoreError> {
        self.snapshots.stage(snapshot)?;
        let changes = self.records.found(snapshot);
        self.apply(changes)
    }

    /// Applies `writes` in order as one atomic step, and returns when that is durable.
    ///
    /// # Errors
    /// After any error, the node must stop, because it is unknown what is on disk.
    pub fn write(&mut self, writes: &[Persist]) -> Result<(), StoreError> {
        let entries = writes.iter().flat_map(|write| &write.entries);
        let bytes = entries.map(|entry| (entry.data.len() + entry.context.len() + 64) as u64).sum();
        let reserve = if self.journal.is_some() { JOURNAL_RESERVE } else { DATABASE_RESERVE };
        self.dir.check_room_above(reserve, bytes)?;

        if self.journal.is_none() && self.identity.level().has_journal() {
            self.move_to_journal()?;
        }

        // A snapshot's parts must be durable before the record that refers to them.
        let snapshot = writes.iter().rev().find_map(|write| write.snapshot.as_ref());
        snapshot.into_iter().try_for_each(|record| self.snapshots.stage(record))?;

        let changes = self.records.put(&Records(&self.db, self.journal.as_ref()), writes)?;
        self.apply(changes)?;
        if let Some(record) = snapshot {
            self.snapshots.set_current(record.index);
        }
        Ok(())
    }

    fn apply(&mut self, mut changes: Changes) -> Result<(), StoreError> {
        self.writes += 1;
        if let Some(journal) = &mut self.journal {
            journal.append(self.writes, &changes)?;
        } else {
            changes.push(set_meta(WRITES, &self.writes));
            self.db.commit(changes)?;
        }
        self.witness.record(self.writes)
    }

    /// Copies the log into a new journal. The journal is only used once the database records the switch;
    /// after a crash before that, it is recreated.
    fn move_to_journal(&mut self) -> Result<(), StoreError> {
        let mut copies = Changes::new();
        let mut removals = Changes::new();
        for item in LOG_PREFIXES.iter().flat_map(|prefix| self.db.scan_prefix(prefix)) {
            let (key, value) = item?;
            copies.push(Change { key: key.clone(), value: Some(value) });
            removals.push(Change { key, value: None });
        }
        self.dir.check_room(copies.iter().flat_map(|copy| &copy.value).map(|value| value.len() as u64).sum())?;
        let mut journal = Journal::create(&self.dir, self.identity.identity().folder_id)?;
        self.writes += 1;
        journal.append(self.writes, &copies)?;
        removals.push(set_meta(FORMAT, &JOURNALED));
        self.db.commit(removals)?;
        self.journal = Some(journal);
        tracing::info!("the Raft log is now in the folder `journal`");
        Ok(())
    }
}

fn last_write(db: &Db, journal: Option<&Journal>) -> Result<u64, StoreError> {
    match journal {
        Some(journal) => Ok(journal.newest()),
        None => Ok(db.meta(WRITES)?.unwrap_or_default()),
    }
}

/// Reads the journal, if the database records that one exists.
fn read_journal(db: &Db, folder_id: u64) -> Result<Option<Journal>, StoreError> {
    (db.meta(FORMAT)? == Some(JOURNALED)).then(|| Journal::read(&db.dir, folder_id)).transpose()
}

/// Empties the data folder of a founding member that never participated in a cluster.
///
/// # Errors
/// The folder is in use, or a file cannot be removed.
pub fn clear(dir: impl Into<DataDir>) -> Result<(), StoreError> {
    let dir = dir.into();
    let _lock = dir.lock()?;
    // If this is interrupted, the next start must neither report a lost database nor find files without an identity.
    IdentityFile::forget_database(&dir)?;
    for name in ["witness", database::FOLDER, journal::FOLDER, "starts", "starts.new", "token-keys", "token-keys.new"] {
        dir.remove(name)?;
        dir.sync_dir(&dir.path)?;
    }
    dir.remove("identity")
}

/// The database must be the one that was created for this folder's identity. sled treats a file that it cannot read as
/// an empty database, so an empty database means data loss if this folder's database was already created.
fn check_owner(db: &Db, identity_file: &IdentityFile) -> Result<(), StoreError> {
    let identity = identity_file.identity();
    let dir = &db.dir;
    match (db.meta::<u32>(FORMAT)?, db.meta::<u64>(OWNER)?) {
        (Some(VERSION | JOURNALED), Some(folder_id)) if folder_id == identity.folder_id => {}
        (Some(VERSION | JOURNALED), _) => {
            return Err(StoreError::Foreign(format!("the database in {dir} belongs to another node's data folder")));
        }
        (Some(other), _) => {
            return Err(StoreError::Foreign(format!(
                "data folder {dir} has format {other}, this build reads {VERSION} to {JOURNALED}"
            )));
        }
        (None, _) if identity.stored => {
            return Err(StoreError::Damaged(format!("the database in {dir} is missing or was replaced")));
        }
        (None, _) if db.scan_prefix(&[]).next().is_some() => {
            return Err(StoreError::Foreign(format!("{dir} contains a database that gossip-rs did not create")));
        }
        (None, _) => db.commit(vec![set_meta(FORMAT, &VERSION), set_meta(OWNER, &identity.folder_id)])?,
    }
    if identity.stored { Ok(()) } else { identity_file.set_stored() }
}
