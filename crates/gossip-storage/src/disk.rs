//! An open data folder: the writes of a start, and durable writes.

use std::sync::Arc;

use gossip_core::consensus::{Persist, Recovered, SnapshotRecord};
use gossip_core::mutants::Planted;
use gossip_core::record::{Change, Changes, LOG_PREFIXES, RecordIndex};

use crate::backend::File;
use crate::checked::{Checked, check_owner};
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
    /// Does both steps of a start: [`Checked::read`] and [`Disk::resume`].
    ///
    /// # Errors
    /// As for those steps.
    pub fn open(dir: impl Into<DataDir>, identity: Identity, planted: Planted) -> Result<Opened, StoreError> {
        Disk::resume(Checked::read(dir, identity, planted)?)
    }

    /// Opens or creates the store for writing. Records this start, drops a torn write, and syncs what was read.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn resume(checked: Checked) -> Result<Opened, StoreError> {
        let _opening = Opening::begin();
        // Bound first, so that after an error it is released last.
        let lock = checked.lock;
        let Checked { dir, identity, journal, records, writes, recovered, .. } = checked;
        let identity = Arc::new(IdentityFile::open(&dir, identity)?);
        let db = Db::open(&dir)?;
        let mut witness = Witness::open(&dir)?;

        dir.sync_dir(&dir.join(database::FOLDER))?;
        dir.sync_dir(&dir.path)?;
        // A killed process may have left unsynced writes in the cache, and this process will rely on them.
        db.sync()?;

        claim(&db, &identity)?;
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

/// Records in a new database that it belongs to this folder, and then in the identity that the database exists.
fn claim(db: &Db, identity_file: &IdentityFile) -> Result<(), StoreError> {
    let identity = identity_file.identity();
    let is_new = check_owner(db, &identity)?;
    if is_new {
        db.commit(vec![set_meta(FORMAT, &VERSION), set_meta(OWNER, &identity.folder_id)])?;
    }
    if identity.stored { Ok(()) } else { identity_file.set_stored() }
}
