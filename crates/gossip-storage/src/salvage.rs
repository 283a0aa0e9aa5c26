//! Reads whatever is still usable in the folder of a stopped node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use gossip_core::consensus::{Recovered, SnapshotRecord};
use gossip_core::mutants::Planted;
use gossip_core::record::{LOG_PREFIXES, Loss, Salvage, is_part, open, part, part_keys};
use serde::de::DeserializeOwned;

use crate::backend::{CorruptFiles, Scan};
use crate::database::{self, Db, FORMAT, JOURNALED, OWNER, VERSION, WRITES};
use crate::dir::DataDir;
use crate::error::{StoreError, cannot};
use crate::identity::{self, Identity};
use crate::os::Opening;
use crate::{frame, journal, witness};

/// The key of the record that identifies the current snapshot. Its value starts with the snapshot's index and term.
const SNAPSHOT_HEADER: &[u8] = b"raft/snapshot";

/// The newest consistent state of a folder.
#[derive(Debug)]
pub struct Salvaged {
    /// `None` if the identity file is unreadable.
    pub identity: Option<Identity>,
    /// A snapshot, and the entries that follow it without a gap.
    pub recovered: Recovered,
    /// One message for each corruption that was found.
    pub damage: Vec<String>,
    /// The entries that could not be recovered.
    pub loss: Loss,
    /// Whether the term of the last entry is known. If not, `recovered` is only a snapshot, and its term is a guess.
    pub is_term_known: bool,
}

/// Salvages a stopped node's folder, even after a failed sync. It changes none of the node's data.
///
/// # Errors
/// A node is running in the folder, it is not a data folder, or none of its snapshots is intact.
pub fn salvage(dir: impl Into<DataDir>) -> Result<Salvaged, StoreError> {
    salvage_with(dir, |_| None)
}

/// Like [`salvage`]. `initial_state` recreates the cluster's first snapshot, in case that is damaged.
///
/// # Errors
/// As for [`salvage`].
pub fn salvage_with(
    dir: impl Into<DataDir>,
    initial_state: impl FnOnce(&Identity) -> Option<SnapshotRecord>,
) -> Result<Salvaged, StoreError> {
    let _opening = Opening::begin();
    let dir = dir.into();
    let mut damage = Vec::new();
    let identity = read_identity(&dir, &mut damage)?;
    let _lock = dir.lock()?;

    let Scan { mut records, damage: in_database } = dir.backend.scan_database(&dir.join(database::FOLDER));
    damage.extend(in_database);
    let database_file = dir.join(database::FOLDER).join("db");
    let format = meta::<u32>(&records, FORMAT);
    match format {
        Some(VERSION..=JOURNALED) => {}
        Some(unknown) => {
            return Err(StoreError::Foreign(format!("data folder {dir} has format {unknown}: use a newer build")));
        }
        None => damage.push(format!("{} has lost its metadata", database_file.display())),
    }

    let folder_id = meta(&records, OWNER).or(identity.as_ref().map(|identity| identity.folder_id));
    let mut reader = Reader {
        dir: &dir,
        salvage: Salvage::default(),
        damage: Vec::new(),
        last_write: None,
        snapshots: BTreeSet::new(),
    };
    // The journal's first write copies the whole log from the database.
    if format == Some(JOURNALED) || has_journal(&dir, folder_id.unwrap_or_default()) {
        reader.read_journal(folder_id.unwrap_or_default());
        reader.check_witness(&dir.join(journal::FOLDER));
    } else {
        reader.read_database()?;
        reader.check_witness(&database_file);
    }

    let Reader { salvage, damage: in_log, snapshots, .. } = reader;
    if let Some(newest) = snapshots.last().filter(|_| in_log.is_empty()) {
        // The node never relied on a snapshot that its intact log does not refer to.
        records.split_off(&part_keys(0..newest.saturating_add(1)).end);
    }
    damage.extend(in_log);

    records.retain(|key, _| is_part(key));
    if let Some(initial) = identity.as_ref().and_then(initial_state) {
        let keys = part_keys(initial.index..initial.index + 1);
        records.retain(|key, _| !keys.contains(key));
        records.extend([part(initial.index, 0, &initial.data)]);
    }

    let (found, problems) = salvage.finish(records.into_iter());
    let in_snapshot = |line: &String| line.starts_with("the snapshot");
    let (of_snapshots, of_records): (Vec<_>, Vec<_>) = problems.into_iter().partition(in_snapshot);
    damage.extend(of_records);
    damage.extend(of_snapshots.iter().map(|line| format!("{}: {line}", database_file.display())));

    let Some((recovered, loss)) = found else {
        return Err(StoreError::Damaged(if damage.is_empty() {
            format!("{dir} contains no state yet")
        } else {
            format!("no snapshot in {} is intact: {}", database_file.display(), damage.join("; "))
        }));
    };
    let is_term_known = !recovered.entries.is_empty() || snapshots.contains(&loss.last_saved);
    Ok(Salvaged { identity, recovered, damage, loss, is_term_known })
}

/// Returns `None` if the identity file is damaged or missing.
fn read_identity(dir: &DataDir, damage: &mut Vec<String>) -> Result<Option<Identity>, StoreError> {
    let has_database = dir.backend.exists(&dir.join(database::FOLDER).join("db"));
    let path = dir.join(identity::FILE);
    match identity::read(dir) {
        Ok(Some(identity)) if identity.stored => return Ok(Some(identity)),
        Err(StoreError::Damaged(what)) => damage.push(what),
        Err(StoreError::Foreign(_)) if has_database && !dir.backend.exists(&path) => {
            damage.push(format!("{} is missing", path.display()));
        }
        Ok(_) => return Err(StoreError::Foreign(format!("{dir} contains no node data"))),
        Err(error) => return Err(error),
    }
    Ok(None)
}

fn meta<T: DeserializeOwned>(records: &BTreeMap<Vec<u8>, Vec<u8>>, key: &[u8]) -> Option<T> {
    open(key, records.get(key)?, Planted::NONE).ok()
}

/// Whether the journal has a valid write. A crash during its creation may leave it without one.
fn has_journal(dir: &DataDir, folder_id: u64) -> bool {
    journal::list_segments(dir).unwrap_or_default().into_iter().any(|segment| {
        let bytes = dir.backend.read(&journal::segment_path(dir, segment)).unwrap_or_default();
        frame::find(&bytes, folder_id, segment).is_some()
    })
}

/// Reads the log.
struct Reader<'a> {
    dir: &'a DataDir,
    salvage: Salvage,
    damage: Vec<String>,
    last_write: Option<u64>,
    /// The indexes of the snapshots that the log has referred to.
    snapshots: BTreeSet<u64>,
}

impl Reader<'_> {
    fn ok<T>(&mut self, result: Result<T, StoreError>) -> Option<T> {
        result.map_err(|error| self.damage.push(error.to_string())).ok()
    }

    fn gap(&mut self, what: String) {
        self.damage.push(what);
        self.salvage.gap();
    }

    fn change(&mut self, key: &[u8], value: Option<&[u8]>) {
        if let Some(header) = value.filter(|_| key == SNAPSHOT_HEADER) {
            self.snapshots.extend(open::<u64>(key, header, Planted::NONE));
        }
        self.salvage.change(key, value);
    }

    /// Reads the log from the database, where it is stored at cluster level 0.
    fn read_database(&mut self) -> Result<(), StoreError> {
        let folder = self.dir.join(database::FOLDER);
        let path = folder.join("db");
        let db = match self.dir.backend.open_database_copy(&folder, CorruptFiles::Omit) {
            Ok(engine) => Db { engine, dir: self.dir.clone() },
            // A copy that cannot be made is an I/O error, not corruption.
            Err(error @ StoreError::Io { .. }) if self.dir.backend.exists(&path) => return Err(error),
            Err(error) => {
                self.gap(format!("{}: {error}", path.display()));
                return Ok(());
            }
        };
        for prefix in LOG_PREFIXES {
            for item in db.scan_prefix(prefix) {
                match item {
                    Ok((key, value)) => self.change(&key, Some(&value)),
                    Err(error) => {
                        self.gap(format!("{}: {error}", path.display()));
                        break;
                    }
                }
            }
        }
        self.last_write = self.ok(db.meta(WRITES)).flatten();
        Ok(())
    }

    fn read_journal(&mut self, folder_id: u64) {
        let folder = self.dir.join(journal::FOLDER);
        let segments = self.ok(journal::list_segments(self.dir)).unwrap_or_default();
        let Some(&first) = segments.first() else {
            return self.gap(format!("{} is missing or empty", folder.display()));
        };

        let mut next = first;
        let mut oldest = first;
        for segment in segments {
            let path = journal::segment_path(self.dir, segment);
            let read = self.dir.backend.read(&path).map_err(cannot("read", &path));
            let bytes = self.ok(read).unwrap_or_default();
            self.missing(next, segment, &folder);
            next = next.max(segment);

            let mut rest = &bytes[..];
            while let Some((offset, frame)) = frame::find(rest, folder_id, next) {
                if offset > 0 && self.read_corrupt_frame(&rest[..offset]) && frame.number == next + 1 {
                    self.damage.push(format!("write {next} in {} is corrupt", path.display()));
                } else {
                    self.missing(next, frame.number, &path);
                }
                for (key, value) in frame::changes(frame.bytes) {
                    self.change(key, value.and_then(|range| frame.bytes.get(range)));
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

    /// The records in a corrupt frame have their own checksums, but the frame's removals do not.
    /// Returns whether all its records were found.
    fn read_corrupt_frame(&mut self, bytes: &[u8]) -> bool {
        let mut end = 0;
        for (key, value) in frame::changes(bytes).take_while(|(key, _)| !key.is_empty()) {
            if let Some(range) = value {
                let Some(value) = bytes.get(range.clone()) else { return false };
                self.change(key, Some(value));
                end = range.end;
            } else {
                end = end.max(frame::HEADER_LEN) + frame::LENGTHS + key.len();
            }
        }
        end == bytes.len()
    }

    /// Reports the writes from `expected` up to `found`, if there are any.
    fn missing(&mut self, expected: u64, found: u64, path: &Path) {
        let path = path.display();
        match found.saturating_sub(expected) {
            0 => {}
            1 => self.gap(format!("write {expected} in {path} is corrupt or missing")),
            _ => self.gap(format!("writes {expected} to {} in {path} are corrupt or missing", found - 1)),
        }
    }

    /// Only the witness shows whether writes are missing at the end of the log.
    fn check_witness(&mut self, log: &Path) {
        match self.ok(witness::read(self.dir)).flatten() {
            Some((durable, _)) => self.missing(self.last_write.map_or(1, |last| last + 1), durable + 1, log),
            None => {
                let witness = self.dir.join(witness::FILE);
                self.gap(format!("{} is missing or corrupt, so the log may be truncated", witness.display()));
            }
        }
    }
}
