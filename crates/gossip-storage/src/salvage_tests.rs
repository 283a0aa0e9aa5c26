//! Salvage on the real file system. The simulator's tests corrupt every byte of a journal.

use std::fs;
use std::path::Path;

use gossip_core::consensus::{Group, Members, Persist, SnapshotRecord};
use gossip_core::coordination::State;
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_core::record::{Loss, part};
use raft::eraftpb::{Entry, HardState};

use crate::{DataDir, Disk, Identity, Sizes, salvage};

fn snapshot(index: u64) -> SnapshotRecord {
    let empty = State::new(Default::default(), Planted::NONE);
    SnapshotRecord { index, ..Group::bootstrap_record(&Members::default(), &empty) }
}

fn entry(index: u64, term: u64) -> Entry {
    Entry { index, term, data: format!("entry-{index}-of-term-{term}.").into_bytes().into(), ..Entry::default() }
}

fn append(disk: &mut Disk, entries: Vec<Entry>) {
    let hard_state = Some(HardState { term: entries[0].term, commit: entries[0].index - 1, ..HardState::default() });
    disk.write(&[Persist { entries, hard_state, ..Persist::default() }]).unwrap();
}

/// A store with entries 2 to 12, and snapshots at 1 and 6.
fn store(folder: impl Into<DataDir>) -> Disk {
    let opened = Disk::open(folder, Identity::new("c".into(), "n1".into(), 1, String::new()), Planted::NONE).unwrap();
    opened.identity_file.set_level(Level::NEWEST).unwrap();
    let mut disk = opened.disk;
    disk.found(&snapshot(1)).unwrap();
    (2..=8).for_each(|index| append(&mut disk, vec![entry(index, 1)]));
    let compaction =
        Persist { snapshot: Some(snapshot(6)), keeps_log: true, compact_to: Some(5), ..Persist::default() };
    disk.write(&[compaction]).unwrap();
    (9..=12).for_each(|index| append(&mut disk, vec![entry(index, 1)]));
    disk
}

fn corrupt(folder: &Path, text: &str) {
    let path = fs::read_dir(folder.join("journal")).unwrap().next().unwrap().unwrap().path();
    let mut bytes = fs::read(&path).unwrap();
    let at = bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap();
    bytes[at] ^= 2;
    fs::write(path, bytes).unwrap();
}

fn loss(last_saved: u64, last_known: u64, end_unknown: bool) -> Loss {
    Loss { last_saved, last_known, end_unknown }
}

#[test]
fn a_corrupt_entry_only_matters_after_the_snapshot() {
    for (index, expected) in
        [(3, loss(12, 12, false)), (6, loss(12, 12, false)), (10, loss(9, 12, false)), (12, loss(11, 11, true))]
    {
        let folder = tempfile::tempdir().unwrap();
        drop(store(folder.path()));
        assert_eq!(salvage(folder.path()).unwrap().damage, [""; 0]);
        corrupt(folder.path(), &format!("entry-{index}-"));
        let found = salvage(folder.path()).unwrap();
        assert_eq!(found.loss, expected, "entry {index}");
        assert_eq!(found.recovered.entries, (7..=expected.last_saved).map(|index| entry(index, 1)).collect::<Vec<_>>());
        assert!(!found.damage.is_empty());
    }
}

#[test]
fn an_older_snapshot_and_the_compacted_entries_replace_a_lost_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    drop(store(folder.path()));
    let path = folder.path().join("db/db");
    let mut bytes = fs::read(&path).unwrap();
    let (_, value) = part(6, 0, &snapshot(6).data);
    while let Some(at) = bytes.windows(value.len()).position(|window| window == value) {
        bytes[at + 5] ^= 1;
    }
    fs::write(&path, bytes).unwrap();
    let found = salvage(folder.path()).unwrap();
    assert_eq!(found.loss, loss(12, 12, false));
    assert_eq!(found.recovered.snapshot, Some(snapshot(1)));
    assert_eq!(
        found.damage.last(),
        Some(&format!("{}: the snapshot at entry 6 is corrupt or missing", path.display()))
    );
}

/// The snapshots have enough parts for sled to split and rewrite pages.
#[test]
fn a_corrupt_byte_in_the_database_is_reported_and_costs_at_most_one_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    let dir = DataDir { sizes: Sizes { part: 1, ..Sizes::default() }, ..folder.path().into() };
    drop(store(dir));
    let whole = salvage(folder.path()).unwrap();
    assert_eq!((whole.loss, &whole.damage[..], whole.is_term_known), (loss(12, 12, false), &[][..], true));
    assert_eq!(whole.recovered.snapshot, Some(snapshot(6)));
    let path = folder.path().join("db/db");
    let mut bytes = fs::read(&path).unwrap();
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).unwrap() + 9);
    let mut reported = 0;
    let offsets = (0..bytes.len()).step_by(23);
    for at in offsets.clone() {
        bytes[at] ^= 1 << (at % 8);
        fs::write(&path, &bytes).unwrap();
        // One of the two snapshots is intact, and the journal has all entries since the first.
        let found = salvage(folder.path()).unwrap_or_else(|error| panic!("byte {at}: {error}"));
        assert_eq!(found.loss, whole.loss, "byte {at}");
        let found_snapshot = found.recovered.snapshot.unwrap();
        assert_eq!(found_snapshot, snapshot(found_snapshot.index), "byte {at}");
        assert!(found.damage.iter().all(|line| line.contains("db/db")), "byte {at}: {:?}", found.damage);
        reported += usize::from(!found.damage.is_empty());
        bytes[at] ^= 1 << (at % 8);
    }
    assert!(reported > offsets.len() * 9 / 10, "{reported} of {} corruptions were reported", offsets.len());
}

#[test]
fn salvage_stops_at_entries_that_a_lost_write_may_have_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = store(folder.path());
    append(&mut disk, vec![entry(12, 2)]);
    append(&mut disk, vec![entry(13, 2)]);
    drop(disk);
    corrupt(folder.path(), "entry-12-of-term-2");
    assert!(salvage(folder.path()).unwrap().loss.last_saved <= 12);
}

#[test]
fn snapshot_is_salvaged_without_identity_and_journal() {
    let folder = tempfile::tempdir().unwrap();
    drop(store(folder.path()));
    fs::write(folder.path().join("identity"), "0\n{}").unwrap();
    let found = salvage(folder.path()).unwrap();
    assert_eq!((found.identity, found.loss), (None, loss(12, 12, false)));
    fs::remove_file(folder.path().join("identity")).unwrap();
    fs::remove_dir_all(folder.path().join("journal")).unwrap();
    let found = salvage(folder.path()).unwrap();
    assert_eq!((found.loss, found.is_term_known), (loss(6, 6, true), false));
    fs::remove_dir_all(folder.path().join("db")).unwrap();
    assert!(salvage(folder.path()).is_err());
}

#[test]
fn without_a_valid_witness_the_end_of_the_log_is_unknown() {
    for (empties_journal, expected) in [(false, loss(12, 12, true)), (true, loss(6, 6, true))] {
        let folder = tempfile::tempdir().unwrap();
        drop(store(folder.path()));
        fs::write(folder.path().join("witness"), "junk").unwrap();
        for segment in fs::read_dir(folder.path().join("journal")).unwrap().filter(|_| empties_journal) {
            fs::write(segment.unwrap().path(), "").unwrap();
        }
        let found = salvage(folder.path()).unwrap();
        assert_eq!(found.loss, expected);
        assert!(found.damage.iter().any(|line| line.contains("witness is missing or corrupt")), "{:?}", found.damage);
    }
}
