//! Translates writes into record changes, and rebuilds the state from the records at startup.

use std::borrow::Cow;
use std::ops::Range;

use raft::eraftpb::Entry;

use super::chunks::{Chunks, ENTRIES, position};
use super::forms::{HardStateRecord, SnapshotHeader};
use super::{Change, Changes, Damaged, Values, open, open_bytes, seal, seal_bytes};
use crate::consensus::{Persist, Recovered, SnapshotRecord};
use crate::mutants::{Mutant, Planted};

pub(super) const HARD_STATE: &[u8] = b"raft/hard";
pub(super) const SNAPSHOT: &[u8] = b"raft/snapshot";
/// The key prefix of snapshot parts.
pub const PARTS: &[u8] = b"p";

fn part_key(snapshot: u64, part: u32) -> Vec<u8> {
    [PARTS, &snapshot.to_be_bytes(), &part.to_be_bytes()].concat()
}

/// Parses the snapshot's index and the part number from a part's key.
pub(super) fn part_position(key: &[u8]) -> Option<(u64, u32)> {
    position(key.strip_prefix(PARTS)?)
}

/// The key prefixes of all records except snapshot parts.
pub const LOG_PREFIXES: [&[u8]; 3] = [ENTRIES, HARD_STATE, SNAPSHOT];

/// Whether this is the key of a part of a snapshot.
pub fn is_part(key: &[u8]) -> bool {
    key.starts_with(PARTS)
}

/// The key range of all parts of the snapshots at these log indexes.
pub fn part_keys(indexes: Range<u64>) -> Range<Vec<u8>> {
    part_key(indexes.start, 0)..part_key(indexes.end, 0)
}

/// The key and value of one part of the snapshot at `index`. Parts may have any size.
pub fn part(index: u64, number: u32, bytes: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let key = part_key(index, number);
    let value = seal_bytes(&key, bytes);
    (key, value)
}

/// Appends one part of the snapshot at `index` to `data`.
///
/// # Errors
/// The part is damaged or missing, or the database failed.
pub fn read_part<V: Values>(
    values: &V,
    index: u64,
    number: u32,
    planted: Planted,
    data: &mut Vec<u8>,
) -> Result<(), V::Error> {
    let key = part_key(index, number);
    let missing = || format!("part {number} of the snapshot at {index} is missing ({})", PARTS.escape_ascii());
    let value = values.get(&key)?.ok_or_else(|| Damaged(missing()))?;
    data.extend_from_slice(open_bytes(&key, value.as_ref(), planted)?);
    Ok(())
}

/// An index of the records on one node's disk. The caller writes each [`part`] of a snapshot itself.
/// The parts must be durable before the snapshot's header is written,
/// and must be kept until the next snapshot's header is written.
#[derive(Debug)]
pub struct RecordIndex {
    chunks: Chunks,
    /// Log entries up to this index may be compacted.
    compact_to: u64,
    /// The part size for a snapshot whose data the store has not written yet.
    part_size: usize,
}

impl RecordIndex {
    /// Reads the state that a node needs at startup.
    ///
    /// # Errors
    /// A record is damaged or missing, or the database failed. The node must not start.
    pub fn recover<V: Values>(
        values: &V,
        part_size: usize,
        planted: Planted,
    ) -> Result<(Recovered, RecordIndex), V::Error> {
        let mut recovered = Recovered::default();
        if let Some(value) = values.get(HARD_STATE)? {
            recovered.hard_state = open::<HardStateRecord>(HARD_STATE, value.as_ref(), planted)?.into();
        }
        if let Some(value) = values.get(SNAPSHOT)? {
            let head: SnapshotHeader = open(SNAPSHOT, value.as_ref(), planted)?;
            recovered.snapshot = Some(read_snapshot(values, &head, planted)?);
        }
        let (chunks, entries) = Chunks::read(values, planted)?;
        let start = recovered.snapshot.as_ref().map_or(1, |s| s.index + 1);
        let latest = if planted.is(Mutant::RecoverySeesAHole) { start - 1 } else { start };
        if entries.first().is_some_and(|first| first.index > latest) {
            return Err(Damaged(format!("entry {start} is missing")).into());
        }
        recovered.entries = entries;
        Ok((recovered, RecordIndex { chunks, compact_to: 0, part_size }))
    }

    /// Returns the changes that store a new cluster's initial snapshot in an empty database.
    pub fn found(&mut self, record: &SnapshotRecord) -> Changes {
        let mut changes = Changes::new();
        self.put_snapshot(&mut changes, record);
        changes
    }

    /// Converts `writes`, in order, into one atomic batch. `values` is the database before that batch.
    ///
    /// # Errors
    /// The database failed or returned a corrupt record. The node must stop.
    pub fn put<V: Values>(&mut self, values: &V, writes: &[Persist]) -> Result<Changes, V::Error> {
        let mut changes = Changes::new();
        // The entries of one batch become one chunk. Most batches have a single write, whose entries need no copy.
        let mut appended: Cow<'_, [Entry]> = Cow::Borrowed(&[]);
        for write in writes {
            if let Some(state) = &write.hard_state {
                let value = Some(seal(HARD_STATE, &HardStateRecord::from(state)));
                changes.push(Change { key: HARD_STATE.to_vec(), value });
            }

            if let Some(record) = &write.snapshot {
                self.put_snapshot(&mut changes, record);
                if !write.keeps_log {
                    self.chunks.clear(&mut changes);
                    appended = Cow::Borrowed(&[]);
                }
            }

            if let Some(first) = write.entries.first() {
                if appended.is_empty() {
                    appended = Cow::Borrowed(&write.entries);
                } else {
                    let appended = appended.to_mut();
                    appended.retain(|entry| entry.index < first.index);
                    appended.extend_from_slice(&write.entries);
                }
            }
        }

        self.chunks.append(&mut changes, values, &appended)?;
        self.compact_to = writes.iter().filter_map(|write| write.compact_to).fold(self.compact_to, u64::max);
        self.chunks.compact(&mut changes, self.compact_to);
        Ok(changes)
    }

    fn put_snapshot(&self, changes: &mut Changes, record: &SnapshotRecord) {
        let parts = record.data.len().div_ceil(self.part_size);
        let parts = u32::try_from(parts).expect("a snapshot is smaller than 16 TiB");
        let parts = record.stored.map_or(parts, |stored| stored.parts);
        let head = SnapshotHeader::new(record.index, record.term, parts, &record.conf_state);
        changes.push(Change { key: SNAPSHOT.to_vec(), value: Some(seal(SNAPSHOT, &head)) });
    }
}

fn read_snapshot<V: Values>(values: &V, head: &SnapshotHeader, planted: Planted) -> Result<SnapshotRecord, V::Error> {
    let mut data = Vec::new();
    for part in 0..head.parts {
        read_part(values, head.index, part, planted, &mut data)?;
        if part == 0 {
            // If this allocation fails, the buffer grows as needed.
            let _ = data.try_reserve_exact(data.len().saturating_mul(head.parts as usize));
        }
    }
    Ok(SnapshotRecord {
        index: head.index,
        term: head.term,
        conf_state: head.conf_state(),
        data: data.into(),
        stored: None,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use raft::eraftpb::HardState;

    use super::*;
    use crate::record::PIECE;

    /// A database in memory.
    #[derive(Default)]
    struct Memory(BTreeMap<Vec<u8>, Vec<u8>>);

    impl Memory {
        fn apply(&mut self, changes: Changes) {
            for Change { key, value } in changes {
                match value {
                    Some(value) => drop(self.0.insert(key, value)),
                    None => drop(self.0.remove(&key)),
                }
            }
        }
    }

    impl Values for Memory {
        type Error = Damaged;

        fn get(&self, key: &[u8]) -> Result<Option<impl AsRef<[u8]>>, Damaged> {
            Ok(self.0.get(key))
        }

        fn scan(&self, prefix: &[u8]) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, impl AsRef<[u8]>), Damaged>> {
            self.0.range(prefix.to_vec()..).take_while(move |(key, _)| key.starts_with(prefix)).map(Ok)
        }
    }

    fn entries(indexes: std::ops::RangeInclusive<u64>, term: u64) -> Vec<Entry> {
        indexes.map(|index| Entry { index, term, data: vec![term as u8; 9].into(), ..Entry::default() }).collect()
    }

    fn snapshot(index: u64) -> SnapshotRecord {
        SnapshotRecord { index, term: 1, conf_state: Default::default(), data: vec![7; PIECE + 3].into(), stored: None }
    }

    fn founded() -> (Memory, RecordIndex) {
        let mut memory = Memory::default();
        let (_, mut records) = RecordIndex::recover(&memory, PIECE, Planted::NONE).unwrap();
        write_parts(&mut memory, &snapshot(1));
        memory.apply(records.found(&snapshot(1)));
        (memory, records)
    }

    fn write_parts(memory: &mut Memory, record: &SnapshotRecord) {
        memory.0.retain(|key, _| !is_part(key));
        memory.0.extend((0..).zip(record.data.chunks(PIECE)).map(|(number, bytes)| part(record.index, number, bytes)));
    }

    fn write(memory: &mut Memory, records: &mut RecordIndex, writes: &[Persist]) {
        writes.iter().flat_map(|write| &write.snapshot).for_each(|record| write_parts(memory, record));
        let changes = records.put(memory, writes).unwrap();
        memory.apply(changes);
    }

    fn read(memory: &Memory) -> Recovered {
        RecordIndex::recover(memory, PIECE, Planted::NONE).unwrap().0
    }

    #[test]
    fn overwritten_truncated_and_compacted_entries_are_recovered_correctly() {
        let (mut memory, mut records) = founded();
        write(&mut memory, &mut records, &[Persist { entries: entries(2..=5, 1), ..Persist::default() }]);
        let state = HardState { term: 3, vote: 2, commit: 4, ..HardState::default() };
        let replaced = Persist { entries: entries(4..=8, 3), hard_state: Some(state.clone()), ..Persist::default() };
        write(&mut memory, &mut records, &[replaced]);
        let recovered = read(&memory);
        assert_eq!(recovered.entries, [entries(2..=3, 1), entries(4..=8, 3)].concat());
        assert_eq!((recovered.hard_state, recovered.snapshot), (state, Some(snapshot(1))));

        let own = Persist { snapshot: Some(snapshot(6)), keeps_log: true, compact_to: Some(3), ..Persist::default() };
        write(&mut memory, &mut records, &[own]);
        let recovered = read(&memory);
        assert_eq!((recovered.entries, recovered.snapshot), (entries(4..=8, 3), Some(snapshot(6))));

        let leaders = Persist { snapshot: Some(snapshot(20)), entries: entries(21..=21, 4), ..Persist::default() };
        write(&mut memory, &mut records, &[Persist { entries: entries(9..=9, 3), ..Persist::default() }, leaders]);
        let recovered = read(&memory);
        assert_eq!((recovered.entries, recovered.snapshot), (entries(21..=21, 4), Some(snapshot(20))));
        assert_eq!(memory.0.len(), 5, "only the hard state, the header, two parts and one chunk remain");
    }

    #[test]
    fn missing_record_is_detected() {
        let (mut memory, mut records) = founded();
        for index in 2..=4 {
            write(&mut memory, &mut records, &[Persist { entries: entries(index..=index, 1), ..Persist::default() }]);
        }
        let keys: Vec<Vec<u8>> = memory.0.keys().cloned().collect();
        let gone = |key: &Vec<u8>| {
            let mut memory = Memory(memory.0.clone());
            memory.0.remove(key);
            RecordIndex::recover(&memory, PIECE, Planted::NONE).is_err()
        };
        let noticed: Vec<bool> = keys.iter().map(gone).collect();
        // The records are three entries, two snapshot parts and the header. Only the loss of the newest entry goes
        // unnoticed here; the store's witness file detects that.
        assert_eq!(noticed, [true, true, false, true, true, true]);
    }
}
