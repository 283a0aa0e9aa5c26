//! The store: snapshots in sled 0.34, and the log in a [`Journal`]. At level 0 sled holds both. sled needs these guards:
//!
//! * sled takes no lock that survives all its versions: we hold a lock file of our own.
//! * A crash while sled opens can leave `snap.*.generating`, which a later open takes for a snapshot: we delete it first
//!   (spacejam/sled issues 1527, 1533).
//! * `flush()` ends in `sync_file_range`, which survives a crash of the process but not of the machine: we call `sync_data` on the
//!   database's file ourselves (issue 1452).
//! * A damaged record at the end of its log is dropped in silence: [`super::witness`] notices.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use gossip_core::consensus::{Persist, Recovered, SnapshotRecord};
use gossip_core::mutants::{Mutant, Planted};
use gossip_core::record::{Book, Change, Changes, KEPT, open, seal};
use sled::{Batch, Db};

use super::Opened;
use super::error::{StoreError, io, one_line};
use super::folder::{check_room, lock, make, sync_folder};
use super::identity::{Card, Identity, look_past_failure};
use super::journal::{self, Journal};
use super::parts::PART;
use super::record::{Database, FORMAT, JOURNALED, OWNER, Records, SEGMENT, VERSION, WRITES, batch};
use super::snapshots::Snapshots;
use super::witness::Witness;

/// Stores that are being opened.
static OPENING: AtomicUsize = AtomicUsize::new(0);

/// Whether a store is being opened in this process. sled panics over some damage that it meets then, also on threads of its own.
pub fn is_opening() -> bool {
    OPENING.load(Ordering::Relaxed) > 0
}

struct Opens;

impl Opens {
    fn begin() -> Self {
        OPENING.fetch_add(1, Ordering::Relaxed);
        Opens
    }
}

impl Drop for Opens {
    fn drop(&mut self) {
        OPENING.fetch_sub(1, Ordering::Relaxed);
    }
}

/// One node's folder, locked.
#[derive(Debug)]
pub struct Disk {
    folder: PathBuf,
    card: Arc<Card>,
    pub(super) database: Database,
    /// `None` at level 0, where the database holds the log too.
    pub(super) journal: Option<Journal>,
    snapshots: Snapshots,
    book: Book,
    /// Writes so far, as journal or database count them.
    writes: u64,
    witness: Witness,
    // Unlocked when it is closed, after everything above.
    _lock: fs::File,
}

impl Disk {
    /// Opens or makes the store of the node `identity` in `folder` and reads all of it. [`super::look`] has found that identity
    /// there, or nothing.
    ///
    /// # Errors
    /// The folder is in use, foreign, unusable or damaged.
    pub fn open(folder: &Path, identity: Identity, planted: Planted) -> Result<Opened, StoreError> {
        let _opens = Opens::begin();
        make(folder).map_err(|e| StoreError::Foreign(format!("cannot make data folder {}: {e}", folder.display())))?;
        let lock = lock(folder)?;
        let card = Arc::new(Card::take(folder, identity)?);
        let db = open_database(&folder.join("db"))?;
        sync_folder(folder).map_err(io(format!("cannot sync {}", folder.display())))?;
        let database = Database::new(db.clone(), folder)?;
        check_owner(&database, &card, folder)?;
        let journal = read_journal(&db, folder, card.identity().life)?;
        let writes = newest_write(&db, journal.as_ref(), planted)?;
        let witness = Witness::open(folder)?;
        if !planted.is(Mutant::ChecksumUnchecked) {
            witness.check(writes)?;
        }
        let (recovered, book) = Book::recover(&Records(&db, journal.as_ref()), planted)?;
        // A process that was killed may have written what it had not synced yet. This one will acknowledge it.
        database.sync()?;
        let journal = journal.map(Journal::resume).transpose()?;
        let disk = Disk {
            folder: folder.into(),
            card: Arc::clone(&card),
            snapshots: Snapshots::new(db, folder, recovered.snapshot.as_ref().map_or(0, |record| record.index))?,
            database,
            journal,
            book: book.without_parts(PART),
            writes,
            witness,
            _lock: lock,
        };
        Ok(Opened { disk, card, recovered })
    }

    /// Lets another thread write a snapshot's data ahead, so that [`Disk::write`] need not.
    pub fn snapshots(&self) -> Snapshots {
        self.snapshots.clone()
    }

    /// Writes the founding snapshot, durably.
    ///
    /// # Errors
    /// The node must not start.
    pub fn found(&mut self, snapshot: &SnapshotRecord) -> Result<(), StoreError> {
        self.snapshots.stage(snapshot)?;
        let changes = self.book.found(snapshot);
        self.apply(changes)
    }

    /// Applies `writes` in order as one atomic step, and returns when that is durable.
    ///
    /// # Errors
    /// The node must stop: it is unknown what is on disk.
    pub fn write(&mut self, writes: &[Persist]) -> Result<(), StoreError> {
        let entries = writes.iter().flat_map(|write| &write.entries);
        check_room(&self.folder, entries.map(|entry| (entry.data.len() + entry.context.len() + 64) as u64).sum())?;
        if self.journal.is_none() && self.card.level().has_journal() {
            self.move_to_journal()?;
        }
        let snapshot = writes.iter().rev().find_map(|write| write.snapshot.as_ref());
        snapshot.into_iter().try_for_each(|record| self.snapshots.stage(record))?;
        let changes = self.book.put(&Records(&self.database.db, self.journal.as_ref()), writes)?;
        self.apply(changes)?;
        if let Some(record) = snapshot {
            self.snapshots.set_current(record.index);
        }
        Ok(())
    }

    fn apply(&mut self, changes: Changes) -> Result<(), StoreError> {
        self.writes += 1;
        if let Some(journal) = &mut self.journal {
            journal.append(self.writes, &changes)?;
        } else {
            let mut batch = batch(changes);
            batch.insert(WRITES, seal(WRITES, &self.writes));
            self.database.apply(batch)?;
        }
        self.witness.say(self.writes)
    }

    /// Copies the log into a new journal. The journal counts only once the database says so; after a crash before that it is made again.
    fn move_to_journal(&mut self) -> Result<(), StoreError> {
        let (mut copies, mut moved) = (Changes::new(), Batch::default());
        for item in KEPT.iter().flat_map(|prefix| self.database.db.scan_prefix(prefix)) {
            let (key, value) = item?;
            copies.push(Change { key: key.to_vec(), value: Some(value.to_vec()) });
            moved.remove(key);
        }
        check_room(&self.folder, copies.iter().flat_map(|copy| &copy.value).map(|value| value.len() as u64).sum())?;
        let mut journal = Journal::create(&self.folder, self.card.identity().life)?;
        self.writes += 1;
        journal.append(self.writes, &copies)?;
        moved.insert(FORMAT, seal(FORMAT, &JOURNALED));
        self.database.apply(moved)?;
        self.journal = Some(journal);
        tracing::info!("the Raft log is now in the folder `journal`");
        Ok(())
    }
}

fn newest_write(db: &Db, journal: Option<&Journal>, planted: Planted) -> Result<u64, StoreError> {
    match journal {
        Some(journal) => journal.check().map(|()| journal.newest()),
        None => Ok(db.get(WRITES)?.map(|value| open(WRITES, &value, planted)).transpose()?.unwrap_or_default()),
    }
}

fn read_format(db: &Db) -> Result<Option<u32>, StoreError> {
    Ok(db.get(FORMAT)?.map(|value| open(FORMAT, &value, Planted::NONE)).transpose()?)
}

/// The journal, if the database says that there is one.
fn read_journal(db: &Db, folder: &Path, life: u64) -> Result<Option<Journal>, StoreError> {
    (read_format(db)? == Some(JOURNALED)).then(|| Journal::read(folder, life)).transpose()
}

/// What a stopped node has left: who it is, and its snapshot and log. Also from a folder in which a sync has failed: what can be read of it may
/// be all that is left. If the log ends early, the third value says why.
///
/// # Errors
/// A node runs there, or the folder holds none's data, or damaged data.
pub fn read(folder: &Path) -> Result<(Identity, Recovered, Option<StoreError>), StoreError> {
    let _opens = Opens::begin();
    let Some(identity) = look_past_failure(folder)?.filter(|identity| identity.stored) else {
        return Err(StoreError::Foreign(format!("{} holds no node's data", folder.display())));
    };
    let _lock = lock(folder)?;
    let database = folder.join("db");
    if !database.join("db").exists() {
        return Err(StoreError::Damaged(format!("the database in {} is gone", folder.display())));
    }
    let db = open_database(&database)?;
    let journal = read_journal(&db, folder, identity.life)?;
    let (recovered, _) = Book::recover(&Records(&db, journal.as_ref()), Planted::NONE)?;
    let whole =
        newest_write(&db, journal.as_ref(), Planted::NONE).and_then(|found| Witness::open(folder)?.check(found));
    Ok((identity, recovered, whole.err()))
}

/// Forgets what a founder wrote that never took part.
///
/// # Errors
/// A process has the folder, or it refuses.
pub fn clear(folder: &Path) -> Result<(), StoreError> {
    let _lock = lock(folder)?;
    let fail = |path: &Path| io(format!("cannot remove {}", path.display()));
    for inner in ["db", journal::FOLDER].map(|name| folder.join(name)).iter().filter(|inner| inner.exists()) {
        fs::remove_dir_all(inner).map_err(fail(inner))?;
    }
    // The identity last: without it the rest would be somebody else's.
    for file in ["witness", "starts", "identity"].map(|name| folder.join(name)) {
        match fs::remove_file(&file) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(fail(&file)(error)),
            _ => {}
        }
    }
    Ok(())
}

fn open_database(database: &Path) -> Result<Db, StoreError> {
    remove_leftovers(database)?;
    let config = sled::Config::default().path(database).flush_every_ms(None).cache_capacity(8 << 20);
    let config = config.segment_size(SEGMENT).mode(sled::Mode::HighThroughput);
    config.open().map_err(|e| unusable(database, e))
}

fn remove_leftovers(database: &Path) -> Result<(), StoreError> {
    let Ok(entries) = fs::read_dir(database) else { return Ok(()) };
    for entry in entries {
        let path = entry.map_err(io(format!("cannot read {}", database.display())))?.path();
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        if name.starts_with("snap.") && name.ends_with(".generating") {
            fs::remove_file(&path).map_err(io(format!("cannot remove {}", path.display())))?;
        }
    }
    Ok(())
}

/// Errors while opening: the system's are the folder's fault, the rest is damage.
fn unusable(database: &Path, error: sled::Error) -> StoreError {
    match error {
        sled::Error::Io(source) => {
            StoreError::Foreign(format!("cannot open the database {}: {source}", database.display()))
        }
        other => StoreError::Damaged(one_line(&other)),
    }
}

/// The database must be the one that was made for this folder's identity. sled takes whatever it cannot read for an empty database,
/// so once ours was made an empty one is a loss.
fn check_owner(database: &Database, card: &Card, folder: &Path) -> Result<(), StoreError> {
    let identity = card.identity();
    let db = &database.db;
    let (format, owner) = (read_format(db)?, db.get(OWNER)?);
    let owner = owner.map(|value| open::<u64>(OWNER, &value, Planted::NONE)).transpose()?;
    let shown = folder.display();
    match (format, owner) {
        (Some(VERSION | JOURNALED), Some(life)) if life == identity.life => {}
        (Some(VERSION | JOURNALED), _) => {
            return Err(StoreError::Foreign(format!("the database in {shown} is that of another node's folder")));
        }
        (Some(other), _) => {
            return Err(StoreError::Foreign(format!(
                "data folder {shown} has format {other}, this build reads {VERSION} to {JOURNALED}"
            )));
        }
        (None, _) if identity.stored => {
            return Err(StoreError::Damaged(format!("the database in {shown} is gone, or was replaced")));
        }
        (None, _) if !db.is_empty() => {
            return Err(StoreError::Foreign(format!("{shown} holds a database that is not ours")));
        }
        (None, _) => {
            let mut batch = Batch::default();
            batch.insert(FORMAT, seal(FORMAT, &VERSION));
            batch.insert(OWNER, seal(OWNER, &identity.life));
            database.apply(batch)?;
        }
    }
    if identity.stored { Ok(()) } else { card.set_stored() }
}
