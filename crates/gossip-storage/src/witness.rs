//! A small file with the sequence number of the last durable write.
//!
//! sled and the journal cannot tell a corrupt last record from a torn one, and drop it.
//! A flipped bit could thus silently remove an acknowledged entry or vote.
//! Therefore every write has a sequence number, which is copied into this file once the write is durable.
//! The file is not synced: after a power loss it may hold an older number, but never a newer one.

use std::io::ErrorKind;
use std::path::PathBuf;

use crate::backend::{File, OpenMode};
use crate::dir::DataDir;
use crate::error::{StoreError, cannot};

pub(crate) const FILE: &str = "witness";

/// The size of a slot: a write number and its checksum.
/// Two slots are written alternately, so that a torn write leaves one valid.
const SLOT: usize = 12;

#[derive(Debug)]
pub(crate) struct Witness {
    file: Box<dyn File>,
    path: PathBuf,
    next_slot: u64,
}

fn encode(writes: u64) -> [u8; SLOT] {
    let mut slot = [0; SLOT];
    slot[..8].copy_from_slice(&writes.to_le_bytes());
    let sum = crc32fast::hash(&slot[..8]);
    slot[8..].copy_from_slice(&sum.to_le_bytes());
    slot
}

fn decode(slot: &[u8]) -> Option<u64> {
    let (body, sum) = slot.split_first_chunk::<8>()?;
    (crc32fast::hash(body).to_le_bytes() == sum).then(|| u64::from_le_bytes(*body))
}

/// The highest valid number in the file, and its slot.
pub(crate) fn read(dir: &DataDir) -> Result<Option<(u64, u64)>, StoreError> {
    let path = dir.join(FILE);
    let bytes = match dir.backend.read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        bytes => bytes.map_err(cannot("read", &path))?,
    };
    Ok(bytes.chunks(SLOT).zip(0..).filter_map(|(slot, at)| Some((decode(slot)?, at))).max())
}

/// Fails if a write after `found`, the last one in the store, was durable.
pub(crate) fn check(dir: &DataDir, found: u64) -> Result<(), StoreError> {
    match read(dir)? {
        Some((recorded, _)) if recorded > found => {
            Err(StoreError::Damaged(format!("write {recorded} was durable, but the store ends at write {found}")))
        }
        _ => Ok(()),
    }
}

impl Witness {
    /// Opens or creates the file.
    pub(crate) fn open(dir: &DataDir) -> Result<Self, StoreError> {
        let path = dir.join(FILE);
        let file = dir.backend.open(&path, OpenMode::Create).map_err(cannot("open", &path))?;
        let next_slot = read(dir)?.map_or(0, |(_, slot)| (slot + 1) % 2);
        Ok(Witness { file, path, next_slot })
    }

    /// Records that this write is durable.
    pub(crate) fn record(&mut self, write: u64) -> Result<(), StoreError> {
        self.file.write_at(&encode(write), self.next_slot * SLOT as u64).map_err(cannot("write", &self.path))?;
        self.next_slot = 1 - self.next_slot;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recorded(folder: &std::path::Path) -> u64 {
        read(&folder.into()).unwrap().map_or(0, |(recorded, _)| recorded)
    }

    #[test]
    fn the_newest_valid_slot_counts() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(recorded(folder.path()), 0);
        for number in 1..=4 {
            let mut witness = Witness::open(&folder.path().into()).unwrap();
            witness.record(2 * number - 1).unwrap();
            witness.record(2 * number).unwrap();
            let whole = std::fs::read(&witness.path).unwrap();
            assert_eq!((whole.len(), recorded(folder.path())), (2 * SLOT, 2 * number));
            // If the newest slot is torn, the previous one is used.
            let mut torn = whole.clone();
            torn[SLOT + 3] ^= 1;
            std::fs::write(&witness.path, torn).unwrap();
            assert_eq!(recorded(folder.path()), 2 * number - 1);
            std::fs::write(&witness.path, whole).unwrap();
        }
    }

    #[test]
    fn lost_durable_write_is_detected() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().into();
        Witness::open(&dir).unwrap().record(9).unwrap();
        assert!(check(&dir, 9).is_ok());
        assert!(check(&dir, 10).is_ok(), "the store may be ahead of the witness");
        assert!(check(&dir, 8).is_err());
    }
}
