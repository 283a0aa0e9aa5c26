//! Reads whatever is still usable in the folder of a stopped node.

use gossip_core::consensus::Recovered;
use gossip_core::record::{LOG_PREFIXES, Loss, PARTS, Salvage};

use crate::database::{self, Db, FORMAT, JOURNALED, OWNER, VERSION, WRITES};
use crate::dir::DataDir;
use crate::error::{StoreError, cannot};
use crate::identity::{self, Identity};
use crate::os::Opening;
use crate::{frame, journal, witness};

/// The newest consistent state of a folder.
#[derive(Debug)]
pub struct Salvaged {
    /// `None` if the identity file is unreadable.
    pub identity: Option<Identity>,
    /// A snapshot, and the entries that follow it without a gap.
    pub recovered: Recovered,
    /// One line for each corruption that was found.
    pub damage: Vec<String>,
    /// The entries that could not be recovered.
    pub loss: Loss,
}

/// Salvages a stopped node's folder, even after a failed sync. It changes neither the journal nor the identity file.
///
/// # Errors
/// A node is running in the folder, it is not a data folder, or none of its snapshots is intact.
pub fn salvage(dir: impl Into<DataDir>) -> Result<Salvaged, StoreError> {
    let _opening = Opening::begin();
    let dir = dir.into();
    let mut damage = Vec::new();
    let has_database = dir.backend.exists(&dir.join(database::FOLDER).join("db"));
    let identity = match identity::read(&dir) {
        Ok(Some(identity)) if identity.stored => Some(identity),
        Err(StoreError::Damaged(what)) => {
            damage.push(what);
            None
        }
        Err(StoreError::Foreign(_)) if has_database && !dir.backend.exists(&dir.join(identity::FILE)) => {
            damage.push(format!("{} is missing", dir.join(identity::FILE).display()));
            None
        }
        Ok(_) => return Err(StoreError::Foreign(format!("{dir} contains no node data"))),
        Err(error) => return Err(error),
    };
    let _lock = dir.lock()?;
    if !has_database {
        return Err(StoreError::Damaged(format!("the database in {dir} is missing")));
    }
    let db = Db::open(&dir)?;
    let mut reader = Reader { dir: &dir, salvage: Salvage::default(), damage, last_write: None };
    let folder_id = reader.ok(db.meta(OWNER)).flatten().or(identity.as_ref().map(|identity| identity.folder_id));
    let format = reader.ok(db.meta::<u32>(FORMAT)).flatten();
    if let Some(unknown) = format.filter(|format| !(VERSION..=JOURNALED).contains(format)) {
        return Err(StoreError::Foreign(format!("data folder {dir} has format {unknown}: use a newer build")));
    }
    if format != Some(JOURNALED) {
        reader.read_database(&db);
    }
    // A damaged database may have reverted to its state before the journal was created.
    if format == Some(JOURNALED) || journal::list_segments(&dir).is_ok_and(|segments| !segments.is_empty()) {
        reader.read_journal(folder_id.unwrap_or_default());
    }
    reader.check_witness();
    let Reader { salvage, mut damage, .. } = reader;
    let parts = db.scan_prefix(PARTS).map_while(|item| item.map_err(|e| damage.push(e.to_string())).ok());
    let (found, problems) = salvage.finish(parts);
    damage.extend(problems);
    match found {
        Some((recovered, loss)) => Ok(Salvaged { identity, recovered, damage, loss }),
        None if damage.is_empty() => Err(StoreError::Damaged(format!("{dir} holds no state yet"))),
        None => Err(StoreError::Damaged(format!("no snapshot in {dir} is intact: {}", damage.join("; ")))),
    }
}

struct Reader<'a> {
    dir: &'a DataDir,
    salvage: Salvage,
    damage: Vec<String>,
    last_write: Option<u64>,
}

impl Reader<'_> {
    fn ok<T>(&mut self, result: Result<T, StoreError>) -> Option<T> {
        result.map_err(|error| self.damage.push(error.to_string())).ok()
    }

    fn gap(&mut self, what: String) {
        self.damage.push(what);
        self.salvage.gap();
    }

    /// Reads the log from the database, where it is stored at cluster level 0.
    fn read_database(&mut self, db: &Db) {
        for prefix in LOG_PREFIXES {
            for item in db.scan_prefix(prefix) {
                match item {
                    Ok((key, value)) => self.salvage.change(&key, Some(&value)),
                    Err(error) => {
                        self.gap(error.to_string());
                        break;
                    }
                }
            }
        }
        self.last_write = self.ok(db.meta(WRITES)).flatten();
    }

    fn read_journal(&mut self, folder_id: u64) {
        let folder = self.dir.join(journal::FOLDER);
        let segments = self.ok(journal::list_segments(self.dir)).unwrap_or_default();
        let Some(&first) = segments.first() else {
            return self.gap(format!("{} is missing or empty", folder.display()));
        };
        let mut next = first;
        let mut oldest = first;
        if self.last_write.is_some_and(|last| last + 1 < first) {
            // The database has an older log, and the writes since then are gone.
            self.salvage.gap();
        }
        for segment in segments {
            let path = journal::segment_path(self.dir, segment);
            let read = self.dir.backend.read(&path).map_err(cannot("read", &path));
            let bytes = self.ok(read).unwrap_or_default();
            self.missing(next, segment);
            next = next.max(segment);
            let mut rest = &bytes[..];
            while let Some((offset, frame)) = frame::find(rest, folder_id, next) {
                if offset > 0 && self.read_corrupt_frame(&rest[..offset]) && frame.number == next + 1 {
                    self.damage.push(format!("write {next} is corrupt"));
                } else {
                    self.missing(next, frame.number);
                }
                for (key, value) in frame::changes(frame.bytes) {
                    self.salvage.change(key, value.and_then(|range| frame.bytes.get(range)));
                }
                self.last_write = Some(frame.number);
                next = frame.number + 1;
                oldest = frame.oldest;
                rest = &rest[offset + frame.bytes.len()..];
            }
            if rest.iter().any(|byte| *byte != 0) {
                self.read_corrupt_frame(rest);
                self.gap(format!("{} ends with a torn or corrupt write", path.display()));
            }
        }
        if oldest < first {
            self.damage.push(format!("the segments of {} before write {first} are missing", folder.display()));
        }
    }

    /// The records in a corrupt frame have their own checksums, but the frame's removals do not. Returns whether all its records
    /// were found.
    fn read_corrupt_frame(&mut self, bytes: &[u8]) -> bool {
        let mut end = 0;
        for (key, value) in frame::changes(bytes).take_while(|(key, _)| !key.is_empty()) {
            if let Some(range) = value {
                let Some(value) = bytes.get(range.clone()) else { return false };
                self.salvage.change(key, Some(value));
                end = range.end;
            } else {
                end = end.max(frame::HEADER_LEN) + frame::LENGTHS + key.len();
            }
        }
        end == bytes.len()
    }

    /// Reports the writes from `expected` up to `found`, if there are any.
    fn missing(&mut self, expected: u64, found: u64) {
        match found.saturating_sub(expected) {
            0 => {}
            1 => self.gap(format!("write {expected} is corrupt or missing")),
            _ => self.gap(format!("writes {expected} to {} are corrupt or missing", found - 1)),
        }
    }

    fn check_witness(&mut self) {
        if let Some((durable, _)) = self.ok(witness::read(self.dir)).flatten() {
            self.missing(self.last_write.map_or(1, |last| last + 1), durable + 1);
        }
    }
}
