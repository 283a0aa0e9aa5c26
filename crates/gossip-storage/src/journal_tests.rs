use std::fs::{self, File};
use std::path::Path;

use super::*;

const LIFE: u64 = 7;
const SEGMENT: usize = 4 << 20;

fn put(key: u8, bytes: usize) -> Change {
    Change { key: vec![key], value: Some(vec![key; bytes]) }
}

fn remove(key: u8) -> Change {
    Change { key: vec![key], value: None }
}

/// The keys that a start finds. Checks their values.
fn keys(folder: &Path) -> Result<Vec<u8>, StoreError> {
    let journal = Journal::read(&folder.into(), LIFE)?;
    journal.check_tail()?;
    let items = journal.scan(Vec::new()).map(Result::unwrap);
    Ok(items.inspect(|(key, value)| assert!(value.iter().all(|byte| *byte == key[0]))).map(|(key, _)| key[0]).collect())
}

#[test]
fn a_write_that_is_torn_anywhere_is_dropped_whole_and_the_next_one_takes_its_place() {
    let folder = tempfile::tempdir().unwrap();
    let mut journal = Journal::create(&folder.path().into(), LIFE).unwrap();
    journal.append(5, &[put(1, 9), put(2, 0)]).unwrap();
    let start = journal.end;
    journal.append(6, &[remove(1), put(3, 20)]).unwrap();
    assert_eq!(keys(folder.path()).unwrap(), [2, 3]);
    let whole = fs::read(journal.path(5)).unwrap()[..journal.end].to_vec();
    for at in start..whole.len() {
        let (mut zeroed, mut flipped) = (whole.clone(), whole.clone());
        zeroed[at..].fill(0);
        flipped[at] ^= 0x80;
        for torn in [&whole[..at], &zeroed, &flipped] {
            fs::write(journal.path(5), torn).unwrap();
            let found = Journal::read(&folder.path().into(), LIFE).unwrap();
            assert_eq!(found.newest(), 5, "torn at {at}");
            found.resume().unwrap().append(6, &[put(4, 1)]).unwrap();
            assert_eq!(keys(folder.path()).unwrap(), [1, 2, 4], "torn at {at}");
        }
    }
}

/// A journal of three full segments, with one key each.
fn three_segments(folder: &Path) -> Journal {
    let mut journal = Journal::create(&folder.into(), LIFE).unwrap();
    (1..=3).for_each(|key| journal.append(key.into(), &[put(key, SEGMENT)]).unwrap());
    journal
}

#[test]
fn segments_go_oldest_first_and_only_without_live_values() {
    let folder = tempfile::tempdir().unwrap();
    let mut journal = three_segments(folder.path());
    for (number, change, segments, live) in [
        (4, remove(2), &[1, 2, 3, 4][..], &[1, 3][..]),
        (5, put(1, 1), &[2, 3, 4], &[1, 3]),
        (6, remove(1), &[3, 4], &[3]),
    ] {
        journal.append(number, &[change]).unwrap();
        assert_eq!((&list_segments(&journal.dir).unwrap()[..], &keys(folder.path()).unwrap()[..]), (segments, live));
        journal = Journal::read(&folder.path().into(), LIFE).unwrap().resume().unwrap();
    }
}

#[test]
fn a_crash_right_after_a_segment_was_made_loses_nothing() {
    let folder = tempfile::tempdir().unwrap();
    File::create(three_segments(folder.path()).path(4)).unwrap();
    Journal::read(&folder.path().into(), LIFE).unwrap().resume().unwrap().append(4, &[put(4, 1)]).unwrap();
    assert_eq!(keys(folder.path()).unwrap(), [1, 2, 3, 4]);
}

#[test]
fn a_segment_that_is_missing_cut_or_of_another_folder_is_damage() {
    let folder = tempfile::tempdir().unwrap();
    for segment in [1, 2] {
        let path = three_segments(folder.path()).path(segment);
        assert!(matches!(Journal::read(&folder.path().into(), LIFE + 1), Err(StoreError::Damaged(_))));
        let is_missed =
            || keys(folder.path()).unwrap_err().to_string().contains(&format!("write {segment} is missing"));
        File::options().write(true).open(&path).unwrap().set_len(100).unwrap();
        assert!(is_missed());
        fs::remove_file(path).unwrap();
        assert!(is_missed());
    }
}

#[test]
fn any_damage_before_the_last_write_is_refused_without_a_witness() {
    let folder = tempfile::tempdir().unwrap();
    let dir = DataDir { sizes: crate::Sizes { preallocation: 64, ..Default::default() }, ..folder.path().into() };
    let mut journal = Journal::create(&dir, LIFE).unwrap();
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
