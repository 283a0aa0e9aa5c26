use std::fs::{self, File};
use std::path::Path;

use super::*;

const FOLDER_ID: u64 = 7;
const SEGMENT: usize = 4 << 20;

fn put(key: u8, bytes: usize) -> Change {
    Change { key: vec![key], value: Some(vec![key; bytes]) }
}

fn remove(key: u8) -> Change {
    Change { key: vec![key], value: None }
}

/// The keys that recovery finds. Also checks their values.
fn keys(folder: &Path) -> Result<Vec<u8>, StoreError> {
    let journal = Journal::read(&folder.into(), FOLDER_ID)?;
    journal.check_tail()?;
    let items = journal.scan(Vec::new()).map(Result::unwrap);
    Ok(items.inspect(|(key, value)| assert!(value.iter().all(|byte| *byte == key[0]))).map(|(key, _)| key[0]).collect())
}

#[test]
#[ignore = "slow"]
fn torn_write_is_dropped_entirely_and_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    let mut journal = Journal::create(&folder.path().into(), FOLDER_ID).unwrap();
    journal.append(5, &[put(1, 9), put(2, 0)]).unwrap();
    let start = journal.end;
    journal.append(6, &[remove(1), put(3, 20)]).unwrap();
    assert_eq!(keys(folder.path()).unwrap(), [2, 3]);
    let whole = fs::read(journal.path(5)).unwrap()[..journal.end].to_vec();
    for at in start..whole.len() {
        let mut zeroed = whole.clone();
        let mut flipped = whole.clone();
        zeroed[at..].fill(0);
        flipped[at] ^= 0x80;
        for torn in [&whole[..at], &zeroed, &flipped] {
            fs::write(journal.path(5), torn).unwrap();
            let found = Journal::read(&folder.path().into(), FOLDER_ID).unwrap();
            assert_eq!(found.newest(), 5, "torn at {at}");
            found.resume().unwrap().append(6, &[put(4, 1)]).unwrap();
            assert_eq!(keys(folder.path()).unwrap(), [1, 2, 4], "torn at {at}");
        }
    }
}

/// A journal of three full segments, with one key each.
fn three_segments(folder: &Path) -> Journal {
    let mut journal = Journal::create(&folder.into(), FOLDER_ID).unwrap();
    (1..=3).for_each(|key| journal.append(key.into(), &[put(key, SEGMENT)]).unwrap());
    journal
}

#[test]
fn segments_are_removed_oldest_first_once_they_have_no_live_values() {
    let folder = tempfile::tempdir().unwrap();
    let mut journal = three_segments(folder.path());
    for (number, change, segments, live) in [
        (4, remove(2), &[1, 2, 3, 4][..], &[1, 3][..]),
        (5, put(1, 1), &[2, 3, 4], &[1, 3]),
        (6, remove(1), &[3, 4], &[3]),
    ] {
        journal.append(number, &[change]).unwrap();
        assert_eq!((&list_segments(&journal.dir).unwrap()[..], &keys(folder.path()).unwrap()[..]), (segments, live));
        journal = Journal::read(&folder.path().into(), FOLDER_ID).unwrap().resume().unwrap();
    }
}

#[test]
fn crash_after_creating_a_segment_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    File::create(three_segments(folder.path()).path(4)).unwrap();
    Journal::read(&folder.path().into(), FOLDER_ID).unwrap().resume().unwrap().append(4, &[put(4, 1)]).unwrap();
    assert_eq!(keys(folder.path()).unwrap(), [1, 2, 3, 4]);
}

#[test]
fn missing_truncated_or_foreign_segment_is_detected() {
    let folder = tempfile::tempdir().unwrap();
    for segment in [1, 2] {
        let path = three_segments(folder.path()).path(segment);
        assert!(matches!(Journal::read(&folder.path().into(), FOLDER_ID + 1), Err(StoreError::Damaged(_))));
        let is_missed =
            || keys(folder.path()).unwrap_err().to_string().contains(&format!("write {segment} is missing"));
        File::options().write(true).open(&path).unwrap().set_len(100).unwrap();
        assert!(is_missed());
        fs::remove_file(path).unwrap();
        assert!(is_missed());
    }
}

#[test]
fn corruption_before_the_last_write_is_detected_without_a_witness() {
    let folder = tempfile::tempdir().unwrap();
    let dir = DataDir { sizes: crate::Sizes { preallocation: 64, ..Default::default() }, ..folder.path().into() };
    let mut journal = Journal::create(&dir, FOLDER_ID).unwrap();
    (1..=3).for_each(|key| journal.append(key.into(), &[put(key, 20)]).unwrap());
    let last = journal.end;
    journal.append(4, &[put(4, 20)]).unwrap();
    let whole = fs::read(journal.path(1)).unwrap();
    for at in 0..last {
        let mut flipped = whole.clone();
        flipped[at] ^= 1 << (at % 8);
        let mut zeroed = whole.clone();
        zeroed[at..last].fill(0);
        let shortened = [&whole[..at], &whole[last..]].concat();
        for damaged in [flipped, zeroed, shortened] {
            fs::write(journal.path(1), damaged).unwrap();
            let found = keys(folder.path());
            assert!(matches!(found, Err(StoreError::Damaged(_))), "byte {at}: {found:?}");
        }
    }
}
