//! Writes the data of one snapshot into the database while it is encoded.

use std::path::Path;

use gossip_core::consensus::Stored;
use gossip_core::record::{part, part_keys};
use sled::Db;

use super::error::StoreError;
use super::folder::check_room;
use super::record::Database;

/// Bytes of one part. Whatever its capacity, sled's cache holds up to the last 16,384 values that were used.
pub(super) const PART: usize = 4 << 10;

/// Bytes between two syncs. A sync of the log may have to wait for all that is unsynced on the same disk.
const UNSYNCED: usize = 512 << 10;

pub(super) struct PartWriter<'a> {
    database: Database,
    folder: &'a Path,
    index: u64,
    /// Part 0 is written last, with the head in front of it.
    first: Vec<u8>,
    next: Vec<u8>,
    stored: Stored,
    unsynced: usize,
}

impl<'a> PartWriter<'a> {
    /// Begins the snapshot at `index`. The snapshots before the `current` one make room for it.
    pub(super) fn new(db: &Db, folder: &'a Path, index: u64, current: u64) -> Result<Self, StoreError> {
        check_room(folder, UNSYNCED as u64)?;
        let (database, stored) = (Database::new(db.clone(), folder)?, Stored::default());
        let mut writer =
            PartWriter { database, folder, index, first: Vec::new(), next: Vec::new(), stored, unsynced: 0 };
        for key in db.range(part_keys(0..current)).keys() {
            db.remove(key?)?;
            writer.count_change()?;
        }
        Ok(writer)
    }

    pub(super) fn write(&mut self, mut bytes: &[u8]) -> Result<(), StoreError> {
        while !bytes.is_empty() {
            if self.next.len() == PART {
                self.end_part()?;
            }
            let (fits, rest) = bytes.split_at(bytes.len().min(PART - self.next.len()));
            self.next.extend_from_slice(fits);
            bytes = rest;
        }
        Ok(())
    }

    /// Puts `head` before all that was written, and makes the data durable.
    pub(super) fn finish(mut self, head: &[u8]) -> Result<Stored, StoreError> {
        self.end_part()?;
        self.insert(0, &[head, &self.first].concat())?;
        self.database.sync()?;
        Ok(self.stored)
    }

    fn end_part(&mut self) -> Result<(), StoreError> {
        let bytes = std::mem::take(&mut self.next);
        match self.stored.parts {
            0 => self.first = bytes,
            number => self.insert(number, &bytes)?,
        }
        self.stored.parts += 1;
        Ok(())
    }

    fn insert(&mut self, number: u32, bytes: &[u8]) -> Result<(), StoreError> {
        let (key, value) = part(self.index, number, bytes);
        self.database.db.insert(key, value)?;
        self.stored.bytes += bytes.len() as u64;
        self.count_change()
    }

    fn count_change(&mut self) -> Result<(), StoreError> {
        self.unsynced += PART;
        if self.unsynced < UNSYNCED {
            return Ok(());
        }
        self.unsynced = 0;
        self.database.sync()?;
        check_room(self.folder, UNSYNCED as u64)
    }
}
