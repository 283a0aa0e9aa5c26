//! Rebuilds the longest consistent log from the records that are left in a damaged store.

use std::collections::BTreeMap;

use raft::eraftpb::{Entry, HardState};

use super::chunks::{ChunkReader, chunk_position};
use super::forms::{HardStateRecord, SnapshotHeader};
use super::index::{HARD_STATE, SNAPSHOT, part_position};
use super::{Damaged, open, open_bytes};
use crate::consensus::{Recovered, SnapshotRecord};
use crate::mutants::Planted;

/// Replays the history of a store's records. Unlike a normal recovery it keeps compacted entries, which an older
/// snapshot may need.
#[derive(Debug, Default)]
pub struct Salvage {
    /// Each entry, with the number of gaps in the journal before it was written.
    log: BTreeMap<u64, (Entry, usize)>,
    /// The first and last index of each chunk.
    chunks: BTreeMap<u64, u64>,
    reader: ChunkReader,
    hard_state: HardState,
    /// The term of each snapshot that the log has referred to, by index.
    snapshots: BTreeMap<u64, u64>,
    /// The commit index before each gap.
    gaps: Vec<u64>,
    /// Whether the log may have continued in the last gap, because no entries were written after it.
    end_unknown: bool,
    damage: Vec<String>,
}

/// The entries that a salvaged log is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The last entry that was salvaged.
    pub last_saved: u64,
    /// The last entry that is known to have existed.
    pub last_known: u64,
    /// Whether there may have been later entries.
    pub end_unknown: bool,
}

impl Loss {
    /// Whether every entry was salvaged.
    pub fn is_none(&self) -> bool {
        self.last_saved == self.last_known && !self.end_unknown
    }
}

impl Salvage {
    /// Processes the next change to a record other than a snapshot part. `None` is a removal.
    pub fn change(&mut self, key: &[u8], value: Option<&[u8]>) {
        let Some(value) = value else { return self.remove(key) };
        let read = match key {
            HARD_STATE => {
                open::<HardStateRecord>(key, value, Planted::NONE).map(|state| self.hard_state = state.into())
            }
            SNAPSHOT => open::<SnapshotHeader>(key, value, Planted::NONE).map(|head| {
                self.snapshots.insert(head.index, head.term);
            }),
            _ => self.append(key, value).inspect_err(|_| self.gap()),
        };
        self.damage.extend(read.err().map(|Damaged(what)| what));
    }

    /// Records a gap: some changes were lost at this point.
    pub fn gap(&mut self) {
        self.gaps.push(self.hard_state.commit);
        self.reader = ChunkReader::default();
        self.end_unknown = true;
    }

    fn append(&mut self, key: &[u8], value: &[u8]) -> Result<(), Damaged> {
        match chunk_position(key) {
            Some((_, 0)) if self.reader.is_incomplete() => self.gap(),
            // Skip the remaining pieces of a chunk whose first piece is lost.
            Some((_, 1..)) if !self.reader.is_incomplete() && self.end_unknown => return Ok(()),
            _ => {}
        }
        let Some((entries, _)) = self.reader.add_piece(key, value, Planted::NONE)? else { return Ok(()) };
        let first = entries[0].index;
        self.log.split_off(&first);
        self.chunks.split_off(&first);
        self.chunks.insert(first, first + entries.len() as u64 - 1);
        self.log.extend(entries.into_iter().map(|entry| (entry.index, (entry, self.gaps.len()))));
        self.end_unknown = false;
        Ok(())
    }

    /// Compaction only removes chunks that a snapshot covers. Any other removal discards uncommitted entries.
    fn remove(&mut self, key: &[u8]) {
        let Some((first, 0)) = chunk_position(key) else { return };
        if let Some(last) = self.chunks.remove(&first).filter(|last| *last > self.newest_snapshot()) {
            (first..=last).for_each(|index| drop(self.log.remove(&index)));
        }
    }

    fn newest_snapshot(&self) -> u64 {
        self.snapshots.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Chooses the intact snapshot from which the most recent log entry can be recovered. `parts` are the parts of all
    /// snapshots, in key order. Also returns a description of each corruption found.
    pub fn finish(
        mut self,
        parts: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
    ) -> (Option<(Recovered, Loss)>, Vec<String>) {
        if self.reader.is_incomplete() {
            self.gap();
        }

        let newest = self.newest_snapshot();
        let mut intact = Vec::new();
        for (index, data) in join_parts(parts) {
            // A snapshot that the log does not refer to may be unfinished, or partly removed.
            intact.extend(SnapshotRecord::from_data(index, self.term_of_snapshot(index), data.into()).ok());
        }
        if newest > 0 && !intact.iter().any(|snapshot| snapshot.index == newest) {
            self.damage.push(format!("the snapshot at entry {newest} is corrupt or missing"));
        }

        let best =
            intact.into_iter().max_by_key(|snapshot| (self.reach(snapshot), snapshot.index == newest, snapshot.index));
        let Some(snapshot) = best else { return (None, self.damage) };

        let last_saved = self.reach(&snapshot);
        let last_entry = self.log.last_key_value().map_or(0, |(index, _)| *index);
        let last_known = last_saved.max(last_entry).max(newest).max(self.hard_state.commit);
        let loss = Loss { last_saved, last_known, end_unknown: self.end_unknown };

        let saved = self.log.into_values().map(|(entry, _)| entry);
        let entries: Vec<Entry> =
            saved.filter(|entry| entry.index > snapshot.index && entry.index <= last_saved).collect();
        let term = self.hard_state.term.max(entries.last().map_or(snapshot.term, |entry| entry.term));
        let hard_state = HardState { term, commit: self.hard_state.commit.min(last_saved), ..self.hard_state };
        (Some((Recovered { snapshot: Some(snapshot), hard_state, entries }, loss)), self.damage)
    }

    /// If the snapshot's header is lost, its term is inferred from the neighboring entries.
    fn term_of_snapshot(&self, index: u64) -> u64 {
        let neighbor = || self.log.range(index..).next().map(|(_, (entry, _))| entry.term);
        self.snapshots.get(&index).copied().or_else(neighbor).unwrap_or(self.hard_state.term.max(1))
    }

    /// The last index up to which the entries after `snapshot` certainly belong to one log.
    fn reach(&self, snapshot: &SnapshotRecord) -> u64 {
        let mut last = snapshot.index;
        let mut term = snapshot.term;
        let mut previous_gaps = None;
        while let Some((entry, gaps)) = self.log.get(&(last + 1)) {
            // A lost write may have replaced the previous entry,
            // unless that entry was committed or came from the same leader.
            let maybe_replaced = previous_gaps.is_some_and(|previous| previous != *gaps && last > self.gaps[previous]);
            if entry.term < term || (entry.term != term && maybe_replaced) {
                break;
            }
            last = entry.index;
            term = entry.term;
            previous_gaps = Some(*gaps);
        }
        last
    }
}

/// The data of each snapshot, up to its first missing or corrupt part.
fn join_parts(parts: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> impl Iterator<Item = (u64, Vec<u8>)> {
    let mut snapshots: BTreeMap<u64, (u32, Vec<u8>)> = BTreeMap::new();
    for (key, value) in parts {
        let Some((index, number)) = part_position(&key) else { continue };
        let (next, data) = snapshots.entry(index).or_default();
        if let Some(bytes) = open_bytes(&key, &value, Planted::NONE).ok().filter(|_| number == *next) {
            data.extend_from_slice(bytes);
            *next += 1;
        }
    }
    snapshots.into_iter().map(|(index, (_, data))| (index, data))
}

#[cfg(test)]
mod tests {
    use super::super::chunks::seal_chunk;
    use super::*;

    #[test]
    fn a_removed_chunk_is_kept_only_if_a_snapshot_covers_it() {
        let mut salvage = Salvage { snapshots: BTreeMap::from([(5, 1)]), ..Salvage::default() };
        let chunks = [3..=5, 6..=7, 8..=9].map(|indexes| {
            let entries: Vec<Entry> = indexes.map(|index| Entry { index, term: 1, ..Entry::default() }).collect();
            seal_chunk(entries[0].index, &entries).remove(0)
        });
        chunks.iter().for_each(|chunk| salvage.change(&chunk.key, chunk.value.as_deref()));
        salvage.change(&chunks[0].key, None);
        salvage.change(&chunks[2].key, None);
        assert_eq!(salvage.log.keys().copied().collect::<Vec<_>>(), [3, 4, 5, 6, 7]);
        assert_eq!(salvage.reach(&SnapshotRecord { index: 5, term: 1, ..SnapshotRecord::default() }), 7);
    }
}
