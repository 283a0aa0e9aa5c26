//! The store on the real file system. The simulator tests crashes and I/O errors.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use gossip_core::consensus::{Group, Members, Persist, Recovered, SnapshotRecord, StateMachine};
use gossip_core::coordination::{Command, Op, OpId, RunId, Stamp, State, TenantId};
use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use raft::eraftpb::{Entry, HardState};

use super::journal::Journal;
use super::{Disk, Identity, Opened, StoreError, look};

fn new_disk(folder: &Path, level: Level) -> Disk {
    let opened = Disk::open(folder, Identity::new("c".into(), "n1".into(), 1, String::new()), Planted::NONE).unwrap();
    opened.identity_file.set_level(level).unwrap();
    opened.disk
}

/// One cluster level without a journal, and one with a journal.
const LEVELS: [Level; 2] = [Level(0), Level::NEWEST];

/// Reopens the store. sled releases its file some time after it is dropped.
fn reopen(folder: &Path) -> Result<Opened, StoreError> {
    let start = Instant::now();
    loop {
        let found = look(folder).unwrap().unwrap();
        match Disk::open(folder, found, Planted::NONE) {
            Err(StoreError::Foreign(_) | StoreError::InUse(_)) if start.elapsed() < Duration::from_secs(30) => {}
            outcome => return outcome,
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn opened_again(folder: &Path) -> Opened {
    reopen(folder).unwrap()
}

fn size(folder: &Path) -> u64 {
    let sizes = fs::read_dir(folder).unwrap().map(|entry| {
        let entry = entry.unwrap();
        if entry.path().is_dir() { size(&entry.path()) } else { entry.metadata().unwrap().len() }
    });
    sizes.sum()
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let to = to.join(path.file_name().unwrap());
        if path.is_dir() { copy(&path, &to) } else { fs::copy(&path, &to).map(drop).unwrap() }
    }
}

fn entry(index: u64, bytes: usize) -> Entry {
    // Incompressible, and different for each entry.
    let data: Vec<u8> = (0..bytes as u64).map(|n| (n.wrapping_mul(index + 7) >> 3) as u8).collect();
    Entry { index, term: 1, data: data.into(), ..Entry::default() }
}

/// Writes as the core does: entries of various sizes, then a snapshot that replaces them.
fn round(disk: &mut Disk, number: u64) {
    const ENTRIES: u64 = 8;
    let first = number * ENTRIES + 1;
    for index in first..first + ENTRIES {
        let bytes = [100, 20_000, 300_000, 2_000_000][index as usize % 4];
        let write =
            Persist { ticket: index, entries: vec![entry(index, bytes)], must_sync: true, ..Persist::default() };
        disk.write(&[write]).unwrap();
    }
    let index = first + ENTRIES - 1;
    let data = entry(index, 4 << 20).data;
    let snapshot = SnapshotRecord { index, term: 1, data, ..SnapshotRecord::default() };
    let write = Persist {
        ticket: index,
        snapshot: Some(snapshot),
        keeps_log: true,
        compact_to: Some(index),
        ..Persist::default()
    };
    disk.write(&[write]).unwrap();
}

#[test]
#[ignore = "slow"]
fn replaced_large_values_free_their_disk_space() {
    for level in LEVELS {
        let folder = tempfile::tempdir().unwrap();
        let mut disk = new_disk(folder.path(), level);
        let mut sizes = Vec::new();
        for number in 0..40 {
            round(&mut disk, number);
            sizes.push(size(folder.path()) >> 20);
        }
        let blobs = fs::read_dir(folder.path().join("db/blobs")).unwrap().count();
        assert_eq!(blobs, 0, "sled must not store values in blob files");
        // Each round writes and removes 8.6 MiB. sled frees segments in the background, so the size
        // varies by a factor of two between rounds. Compare the sums of ten rounds.
        let [early, late] = [&sizes[5..15], &sizes[30..]].map(|rounds| rounds.iter().sum::<u64>());
        assert!(late <= early * 3 / 2, "MiB on disk after each round: {sizes:?}");
        drop(disk);
        let opened = opened_again(folder.path());
        assert_eq!(opened.recovered.snapshot.unwrap().data, entry(320, 4 << 20).data);
    }
}

#[test]
fn entries_overwritten_in_the_middle_of_a_chunk_are_recovered() {
    for level in LEVELS {
        let folder = tempfile::tempdir().unwrap();
        let mut disk = new_disk(folder.path(), level);
        let write = |ticket, entries: Vec<Entry>| Persist { ticket, entries, must_sync: true, ..Persist::default() };
        disk.write(&[write(1, (1..=9).map(|index| entry(index, 30_000)).collect())]).unwrap();
        disk.write(&[write(2, vec![entry(5, 50), entry(6, 70_000)])]).unwrap();
        drop(disk);
        let opened = opened_again(folder.path());
        let expected: Vec<Entry> =
            (1..=4).map(|index| entry(index, 30_000)).chain([entry(5, 50), entry(6, 70_000)]).collect();
        assert!(opened.recovered.entries == expected);
    }
}

#[test]
fn lost_durable_vote_is_detected() {
    for level in LEVELS {
        let folder = tempfile::tempdir().unwrap();
        let vote = |vote| Persist {
            ticket: 1,
            hard_state: Some(HardState { term: 2, vote, ..HardState::default() }),
            must_sync: true,
            ..Persist::default()
        };
        let mut disk = new_disk(folder.path(), level);
        disk.write(&[vote(0)]).unwrap();
        drop(disk);
        let mut disk = opened_again(folder.path()).disk;
        let database = folder.path().join(if level.has_journal() { "journal" } else { "db" });
        let older = folder.path().join("older");
        copy(&database, &older);
        disk.write(&[vote(3)]).unwrap();
        drop(disk);
        assert_eq!(opened_again(folder.path()).recovered.hard_state.vote, 3);
        fs::remove_dir_all(&database).unwrap();
        fs::rename(&older, &database).unwrap();
        let refused = reopen(folder.path()).unwrap_err().to_string();
        let (kept, lost) = if level.has_journal() { (2, 3) } else { (1, 2) };
        assert_eq!(
            refused,
            format!("the store is damaged: write {lost} was durable, but the store ends at write {kept}")
        );
    }
}

#[test]
fn a_folder_in_which_a_sync_failed_is_refused_until_it_is_emptied() {
    for level in LEVELS {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("new/n1");
        let mut disk = new_disk(&folder, level);
        let write = Persist { ticket: 1, entries: vec![entry(1, 100)], must_sync: true, ..Persist::default() };
        disk.write(std::slice::from_ref(&write)).unwrap();
        // `/dev/null` cannot be synced.
        if let Some(journal) = &mut disk.journal {
            journal.file = Some(Box::new(fs::File::options().write(true).open("/dev/null").unwrap()));
        } else {
            fs::rename(folder.join("db/db"), folder.join("db/moved")).unwrap();
            std::os::unix::fs::symlink("/dev/null", folder.join("db/db")).unwrap();
            disk.db = disk.db.new_handle().unwrap();
        }
        let failed = disk.write(&[write]).unwrap_err().to_string();
        assert!(failed.starts_with("cannot sync "), "{failed}");
        drop(disk);
        for _ in 0..2 {
            let refused = look(&folder).unwrap_err().to_string();
            assert!(refused.contains("a sync has failed") && refused.contains("keep the folder"), "{refused}");
        }
        fs::remove_dir_all(&folder).unwrap();
        assert_eq!(look(&folder).unwrap(), None);
    }
}

fn append(index: u64) -> Persist {
    let hard_state = Some(HardState { term: 1, commit: index, ..HardState::default() });
    Persist { ticket: index, entries: vec![entry(index, 40)], hard_state, must_sync: true, ..Persist::default() }
}

#[test]
fn log_migrates_to_the_journal_even_after_an_interrupted_migration() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = new_disk(folder.path(), Level(0));
    round(&mut disk, 0);
    disk.write(&[append(9)]).unwrap();
    drop(disk);
    assert!(!folder.path().join("journal").exists(), "the previous release must be able to read this folder");
    let folder_id = look(folder.path()).unwrap().unwrap().folder_id;
    Journal::create(&folder.path().into(), folder_id).unwrap().append(99, &[]).unwrap();
    let Opened { mut disk, identity_file, recovered: mut expected } = opened_again(folder.path());
    assert_eq!(expected.entries, [entry(9, 40)]);
    identity_file.set_level(Level::NEWEST).unwrap();
    disk.write(&[Persist { hard_state: None, ..append(10) }]).unwrap();
    drop(disk);
    expected.entries.push(entry(10, 40));
    let moved = opened_again(folder.path());
    assert!(moved.disk.journal.is_some() && moved.recovered == expected);
}

#[test]
#[ignore = "slow"]
fn unreferenced_snapshot_is_ignored_and_removed() {
    for level in LEVELS {
        let folder = tempfile::tempdir().unwrap();
        let mut disk = new_disk(folder.path(), level);
        round(&mut disk, 0);
        for index in [9, 10] {
            let orphan = SnapshotRecord { index, term: 1, data: vec![1].into(), ..SnapshotRecord::default() };
            disk.snapshots().stage(&orphan).unwrap();
        }
        drop(disk);
        let Opened { mut disk, recovered, .. } = opened_again(folder.path());
        assert!(recovered.snapshot.unwrap().data == entry(8, 4 << 20).data);
        assert_eq!(disk.db.keys(gossip_core::record::part_keys(9..11)).count(), 0);
        (1..=2).for_each(|number| round(&mut disk, number));
        assert_eq!(disk.db.keys(gossip_core::record::part_keys(0..16)).count(), 0);
    }
}

/// A group at entry 1 with `runs` runs of 10 KiB each.
fn group(runs: u64) -> Group<State> {
    let empty = State::new(Default::default(), Planted::NONE);
    let mut state = empty.clone();
    for number in 0..runs {
        let tenant = TenantId::parse("", "t").unwrap();
        let run = RunId::parse("", &format!("r{number}")).unwrap();
        let op = Op::CreateRun { metadata: entry(number, 10 << 10).data.to_vec() };
        state.apply(1, Stamp(0), &Command { tenant, run, op_id: OpId(1), op }).unwrap();
    }
    let snapshot = Some(Group::bootstrap_record(&Members::default(), &state));
    Group::read_through(Recovered { snapshot, ..Recovered::default() }, empty).unwrap()
}

fn store_snapshot(disk: &mut Disk, group: &Group<State>) {
    let record = disk.snapshots().encode(group.freeze().unwrap()).unwrap();
    assert!(record.data.is_empty());
    disk.write(&[Persist { snapshot: Some(record), keeps_log: true, ..Persist::default() }]).unwrap();
}

#[test]
fn stored_snapshot_is_readable_for_a_peer_and_after_a_restart() {
    for (level, runs) in LEVELS.into_iter().flat_map(|level| [(level, 0), (level, 100)]) {
        let folder = tempfile::tempdir().unwrap();
        let group = group(runs);
        let mut disk = new_disk(folder.path(), level);
        let whole = group.image().unwrap();
        store_snapshot(&mut disk, &group);
        let snapshots = disk.snapshots();
        let read = snapshots.read(1, 30_000).map(|(size, pieces)| (size, pieces.flat_map(Result::unwrap).collect()));
        assert!(read == Some((whole.data.len() as u64, whole.data.to_vec())));
        drop((disk, snapshots));
        assert!(opened_again(folder.path()).recovered.snapshot == Some(whole));
    }
}

#[test]
fn missing_part_is_an_error_unless_the_snapshot_was_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = new_disk(folder.path(), Level::NEWEST);
    store_snapshot(&mut disk, &group(3));
    let snapshots = disk.snapshots();
    let (_, mut pieces) = snapshots.read(1, 1).unwrap();
    disk.db.remove(gossip_core::record::part(1, 0, &[]).0).unwrap();
    assert!(matches!(pieces.next(), Some(Err(StoreError::Damaged(_)))));
    (0..2).for_each(|number| round(&mut disk, number));
    assert!(pieces.next().is_none() && snapshots.read(1, 1).is_none());
}

#[test]
fn a_long_log_is_removed_over_several_writes() {
    let folder = tempfile::tempdir().unwrap();
    let mut disk = new_disk(folder.path(), Level::NEWEST);
    (1..=1_600).for_each(|index| disk.write(&[append(index)]).unwrap());
    round(&mut disk, 200);
    let chunks = |disk: &Disk| disk.journal.as_ref().unwrap().scan(b"e".into()).count();
    assert!(chunks(&disk) > 0);
    disk.write(&[append(1_609)]).unwrap();
    assert_eq!(chunks(&disk), 1);
}

/// The contents of all files in a folder.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| match fs::read(&path) {
        Ok(bytes) => [(path, bytes)].into(),
        Err(_) => contents(&path),
    };
    paths.flat_map(read).collect()
}

#[test]
fn a_refused_folder_is_unchanged() {
    for level in LEVELS {
        let parent = tempfile::tempdir().unwrap();
        let intact = parent.path().join("intact");
        let mut disk = new_disk(&intact, level);
        store_snapshot(&mut disk, &group(3));
        (2..=4).for_each(|index| disk.write(&[append(index)]).unwrap());
        drop(disk);

        let mut files = vec!["starts", "db/db"];
        files.extend(level.has_journal().then_some("journal/00000000000000000001"));
        let cases = files.into_iter().flat_map(|file| [(file, "flip"), (file, "cut")]);
        for (number, (file, how)) in cases.chain([("db/db", "remove"), ("db/conf", "flip")]).enumerate() {
            let folder = parent.path().join(number.to_string());
            copy(&intact, &folder);
            let mut bytes = fs::read(folder.join(file)).unwrap();
            let middle = bytes.iter().rposition(|byte| *byte != 0).unwrap() / 2;
            bytes[middle] ^= 4;
            match how {
                "flip" => fs::write(folder.join(file), bytes).unwrap(),
                "cut" => fs::write(folder.join(file), &bytes[..middle]).unwrap(),
                _ => fs::remove_file(folder.join(file)).unwrap(),
            }

            let before = contents(&folder);
            let outcome = Disk::open(&folder, look(&folder).unwrap().unwrap(), Planted::NONE);
            assert!(outcome.is_err(), "{level:?}: {how} {file} was accepted");
            assert!(contents(&folder) == before, "{level:?}: the start changed the folder after {how} {file}");
        }
    }
}

#[test]
fn a_torn_snapshot_in_the_database_does_not_prevent_a_start() {
    let parent = tempfile::tempdir().unwrap();
    let running = parent.path().join("running");
    let mut disk = new_disk(&running, Level::NEWEST);
    store_snapshot(&mut disk, &group(3));
    let used = |bytes: &[u8]| bytes.iter().rposition(|byte| *byte != 0).unwrap();
    let durable = used(&fs::read(running.join("db/db")).unwrap());
    let unfinished = SnapshotRecord { index: 9, term: 1, data: entry(9, 100_000).data, ..SnapshotRecord::default() };
    disk.snapshots().stage(&unfinished).unwrap();

    // The power failed before the sync: one block was lost, but later ones were written.
    let folder = parent.path().join("torn");
    copy(&running, &folder);
    let mut bytes = fs::read(folder.join("db/db")).unwrap();
    let middle = durable.midpoint(used(&bytes));
    bytes[middle..middle + 4096].fill(0);
    fs::write(folder.join("db/db"), bytes).unwrap();
    assert!(opened_again(&folder).recovered.snapshot == Some(group(3).image().unwrap()));
}

#[test]
fn a_new_folder_is_private_to_its_owner() {
    use std::os::unix::fs::PermissionsExt;
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("new/n1");
    new_disk(&folder, Level::NEWEST).write(&[append(1)]).unwrap();
    let inside = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path());
    let paths: Vec<_> = inside.chain([folder.clone()]).collect();
    assert!(paths.len() >= 7, "{paths:?}");
    for path in paths {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{path:?}");
    }
}
