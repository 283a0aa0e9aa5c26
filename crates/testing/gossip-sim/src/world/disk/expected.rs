//! A model of the data that a node must recover from its disk.

use std::collections::BTreeMap;

use gossip_core::consensus::{Persist, Recovered, SnapshotRecord};

/// The effect of all writes so far.
#[derive(Debug, Default)]
pub(super) struct Expected {
    /// The state after the acknowledged writes, without the entries that its snapshot covers.
    pub(super) durable: Recovered,
    /// A batch that was interrupted. The disk has all of it or none of it.
    interrupted: Vec<Persist>,
    /// The data of the snapshots that only the store holds, by index.
    encoded: BTreeMap<u64, Vec<u8>>,
}

impl Expected {
    /// The model of a disk with these contents.
    pub(super) fn new(recovered: &Recovered) -> Self {
        Expected { durable: without_covered_entries(recovered), ..Expected::default() }
    }

    /// Records the data that the store sends to peers for the snapshot at `index`.
    pub(super) fn encoded(&mut self, index: u64, data: Vec<u8>) {
        self.encoded.insert(index, data);
    }

    /// Records an acknowledged batch. Returns whether it removed or replaced any entries.
    pub(super) fn written(&mut self, batch: &[Persist]) -> bool {
        let removed = apply(&mut self.durable, batch, &self.encoded);
        self.encoded.retain(|index, _| *index > snapshot_index(&self.durable));
        removed
    }

    /// Records a batch that was started but not acknowledged.
    pub(super) fn interrupted(&mut self, batch: Vec<Persist>) {
        self.interrupted = batch;
    }

    /// How `found` differs from the acknowledged state, unless the interrupted batch explains that.
    pub(super) fn difference(&self, found: &Recovered) -> Option<String> {
        let found = without_covered_entries(found);
        let difference = difference(&self.durable, &found)?;
        let mut later = self.durable.clone();
        apply(&mut later, &self.interrupted, &self.encoded);
        (later != found).then_some(difference)
    }
}

/// Returns whether the batch removed or replaced any entries.
fn apply(state: &mut Recovered, batch: &[Persist], encoded: &BTreeMap<u64, Vec<u8>>) -> bool {
    let mut removed = false;
    for write in batch {
        let length = state.entries.len();
        if let Some(hard_state) = &write.hard_state {
            state.hard_state = hard_state.clone();
        }
        if let Some(record) = &write.snapshot {
            let data = record.stored.map_or_else(|| record.data.clone(), |_| encoded[&record.index].clone().into());
            state.snapshot = Some(SnapshotRecord { data, stored: None, ..record.clone() });
            state.entries.retain(|entry| write.keeps_log && entry.index > record.index);
        }
        if let Some(first) = write.entries.first() {
            state.entries.truncate(state.entries.partition_point(|entry| entry.index < first.index));
        }
        removed |= state.entries.len() < length;
        state.entries.extend_from_slice(&write.entries);
    }
    removed
}

fn snapshot_index(state: &Recovered) -> u64 {
    state.snapshot.as_ref().map_or(0, |snapshot| snapshot.index)
}

/// A store may keep entries that its snapshot covers.
fn without_covered_entries(state: &Recovered) -> Recovered {
    let entries = state.entries.iter().filter(|entry| entry.index > snapshot_index(state)).cloned().collect();
    Recovered { snapshot: state.snapshot.clone(), hard_state: state.hard_state.clone(), entries }
}

fn difference(written: &Recovered, found: &Recovered) -> Option<String> {
    if written.snapshot != found.snapshot {
        let [written, found] = [written, found].map(snapshot_index);
        return Some(format!("its snapshot (index {found}) differs from the written one (index {written})"));
    }
    if written.hard_state != found.hard_state {
        return Some(format!("it recovered {{{:?}}}, but wrote {{{:?}}}", found.hard_state, written.hard_state));
    }
    let equal = written.entries.iter().zip(&found.entries).take_while(|(written, found)| written == found).count();
    let [written, found] = [written, found].map(|state| state.entries.get(equal));
    match (written, found) {
        (None, None) => None,
        (Some(entry), None) => Some(format!("entry {} is missing", entry.index)),
        (None, Some(entry)) => Some(format!("entry {} was removed or never written", entry.index)),
        (Some(entry), Some(_)) => Some(format!("entry {} differs from the one that it wrote", entry.index)),
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::{Entry, HardState};

    use super::*;

    fn entries(first: u64, terms: &[u64]) -> Vec<Entry> {
        (first..).zip(terms).map(|(index, &term)| Entry { index, term, ..Entry::default() }).collect()
    }

    fn append(first: u64, terms: &[u64]) -> Vec<Persist> {
        vec![Persist { entries: entries(first, terms), ..Persist::default() }]
    }

    fn log(terms: &[u64]) -> Recovered {
        Recovered { entries: entries(1, terms), ..Recovered::default() }
    }

    #[test]
    fn lost_changed_and_extra_data_are_differences() {
        let mut expected = Expected::default();
        assert!(!expected.written(&append(1, &[1, 1, 1])));
        assert!(expected.written(&append(2, &[2])));
        assert_eq!(expected.difference(&log(&[1, 2])), None);
        let voted = Recovered { hard_state: HardState { vote: 1, ..HardState::default() }, ..log(&[1, 2]) };
        let with_snapshot = Recovered { snapshot: Some(SnapshotRecord::default()), ..log(&[1, 2]) };
        for (found, words) in [
            (log(&[1]), "entry 2 is missing"),
            (log(&[1, 1]), "entry 2 differs"),
            (log(&[1, 2, 1]), "entry 3 was removed"),
            (voted, "vote: 1"),
            (with_snapshot, "snapshot"),
        ] {
            assert!(expected.difference(&found).unwrap().contains(words), "{words}");
        }
    }

    #[test]
    fn an_interrupted_batch_is_stored_completely_or_not_at_all() {
        let mut expected = Expected::new(&log(&[1]));
        expected.interrupted(append(2, &[1, 1]));
        let accepted = [&[1][..], &[1, 1], &[1, 1, 1]].map(|terms| expected.difference(&log(terms)).is_none());
        assert_eq!(accepted, [true, false, true]);
    }
}
