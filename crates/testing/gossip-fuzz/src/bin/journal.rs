//! A journal segment, as a starting node and as `export` read it.

#![no_main]

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use gossip_core::level::Level;
use gossip_core::mutants::Planted;
use gossip_core::record::seal_bytes;
use gossip_fuzz::memory_database::{MemoryDatabase, Records};
use gossip_fuzz::{samples, scratch, xor};
use gossip_storage::{Disk, Identity, look, salvage};

gossip_fuzz::target!();

const HEADER: usize = 28;

/// A valid data folder. Each input replaces its only segment.
struct Folder {
    identity: Identity,
    records: Records,
    witness: Vec<u8>,
    segment: PathBuf,
    frames: Vec<u8>,
}

static FOLDER: LazyLock<Folder> = LazyLock::new(|| {
    let database = MemoryDatabase::new(Records::new());
    samples::write_data_folder(database.dir(scratch()), Level::NEWEST);
    let segment = fs::read_dir(scratch().join("journal")).expect("a journal").flatten().next().expect("a segment");
    Folder {
        identity: look(database.dir(scratch())).ok().flatten().expect("an identity"),
        records: database.records().clone(),
        witness: fs::read(scratch().join("witness")).expect("a witness"),
        frames: fs::read(segment.path()).expect("a segment"),
        segment: segment.path(),
    }
});

/// Calls `update` with each checksum field and its correct value: first a frame's records, then the frame. Returns the
/// length of the frames.
fn for_each_checksum(mut bytes: &mut [u8], update: fn(&mut [u8], &[u8])) -> usize {
    let frame_length = |bytes: &[u8]| usize::from_le_bytes(*bytes.get(20..)?.first_chunk()?).checked_add(HEADER);
    let mut total = 0;
    while let Some(frame) = frame_length(bytes).and_then(|length| bytes.split_off_mut(..length)) {
        if frame.iter().all(|byte| *byte == 0) {
            break;
        }
        let mut changes = &mut frame[HEADER..];
        while let Some((key, value)) = next_change(&mut changes) {
            if let Some((field, payload)) = value.split_at_mut_checked(4) {
                update(field, &seal_bytes(key, payload)[..4]);
            }
        }
        let (field, rest) = frame.split_at_mut(4);
        update(field, &crc32fast::hash(&[&FOLDER.identity.folder_id.to_le_bytes()[..], rest].concat()).to_le_bytes());
        total += frame.len();
    }
    total
}

/// A key and its value, which is empty for a removal.
fn next_change<'a>(changes: &mut &'a mut [u8]) -> Option<(&'a [u8], &'a mut [u8])> {
    let mut length = || Some(u32::from_le_bytes(*changes.split_off_mut(..4)?.first_chunk()?));
    let (key, value) = (length()?, length()?);
    let value = if value == u32::MAX { 0 } else { value };
    Some((&*changes.split_off_mut(..key as usize)?, changes.split_off_mut(..value as usize)?))
}

fn run(input: &[u8]) -> bool {
    let mut segment = input.to_vec();
    for_each_checksum(&mut segment, xor);
    fs::write(&FOLDER.segment, segment).expect("a writable folder");
    fs::write(scratch().join("witness"), &FOLDER.witness).expect("a writable folder");
    let dir = MemoryDatabase::new(FOLDER.records.clone()).dir(scratch());
    let is_intact = salvage(dir.clone()).is_ok_and(|found| found.damage.is_empty());
    Disk::open(dir, FOLDER.identity.clone(), Planted::NONE).is_ok() && is_intact
}

fn seeds() -> Vec<Vec<u8>> {
    let mut frames = FOLDER.frames.clone();
    let length = for_each_checksum(&mut frames, |field, _| field.fill(0));
    frames.truncate(length + HEADER);
    vec![frames]
}
