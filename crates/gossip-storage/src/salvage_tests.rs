//! Salvage on the real file system. The simulator's tests corrupt every byte of a journal.

use std::fs;
use std::path::Path;
use std::time::Duration;

use gossip_core::consensus::{Group, Members, Persist, SnapshotRecord};
use gossip_core::coordination::State;
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_core::record::{Loss, part};
use raft::eraftpb::{Entry, HardState};

use crate::{Disk, Identity, Salvaged, StoreError, salvage};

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
fn store(folder: &Path) -> Disk {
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

/// sled releases its file some time after it is dropped.
fn salvaged(folder: &Path) -> Result<Salvaged, StoreError> {
    let attempt = |_| {
        std::thread::sleep(Duration::from_millis(20));
        Some(salvage(folder)).filter(|result| !matches!(result, Err(StoreError::Foreign(_))))
    };
    (0..1_500).find_map(attempt).unwrap()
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
        assert_eq!(salvaged(folder.path()).unwrap().damage, [""; 0]);
        corrupt(folder.path(), &format!("entry-{index}-"));
        let found = salvaged(folder.path()).unwrap();
        assert_eq!(found.loss, expected, "entry {index}");
        assert_eq!(found.recovered.entries, (7..=expected.last_saved).map(|index| entry(index, 1)).collect::<Vec<_>>());
        assert!(!found.damage.is_empty());
    }
}

#[test]
fn an_older_snapshot_and_the_compacted_entries_replace_a_lost_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    store(folder.path()).db.commit(vec![gossip_core::record::Change { key: part(6, 0, &[]).0, value: None }]).unwrap();
    let found = salvaged(folder.path()).unwrap();
    assert_eq!(found.loss, loss(12, 12, false));
    assert_eq!(found.recovered.snapshot, Some(snapshot(1)));
    assert_eq!(found.damage, ["the snapshot at entry 6 is corrupt or missing"]);
}

#[test]
fn salvage_stops_at_entries_that_a_lost_write_may_have_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = store(folder.path());
    append(&mut disk, vec![entry(12, 2)]);
    append(&mut disk, vec![entry(13, 2)]);
    drop(disk);
    corrupt(folder.path(), "entry-12-of-term-2");
    assert!(salvaged(folder.path()).unwrap().loss.last_saved <= 12);
}

#[test]
fn snapshot_is_salvaged_without_identity_and_journal() {
    let folder = tempfile::tempdir().unwrap();
    drop(store(folder.path()));
    fs::write(folder.path().join("identity"), "0\n{}").unwrap();
    let found = salvaged(folder.path()).unwrap();
    assert_eq!((found.identity, found.loss), (None, loss(12, 12, false)));
    fs::remove_file(folder.path().join("identity")).unwrap();
    fs::remove_dir_all(folder.path().join("journal")).unwrap();
    assert_eq!(salvaged(folder.path()).unwrap().loss, loss(6, 6, true));
    fs::remove_dir_all(folder.path().join("db")).unwrap();
    assert!(salvage(folder.path()).is_err());
}
