//! The main file of a sled database, as `export` reads it without sled.

#![no_main]

use std::fs;

use gossip_core::level::Level;
use gossip_fuzz::{samples, scratch, xor};
use gossip_storage::DataDir;

gossip_fuzz::target!();

const SEGMENT_HEADER: usize = 20;

/// Applies each checksum to its field, up to the first message that is incomplete. Returns the offset of that message.
fn toggle_checksums(bytes: &mut [u8]) -> usize {
    let Some(header) = bytes.get_mut(..SEGMENT_HEADER) else { return 0 };
    let sum = !crc32fast::hash(&header[4..]);
    xor(header, &sum.to_le_bytes());
    let mut at = SEGMENT_HEADER;
    while let Some((header, body)) = split_message(&bytes[at..]) {
        let (sum, length) = (!crc32fast::hash(&[body, &header[4..]].concat()), header.len() + body.len());
        xor(&mut bytes[at..], &sum.to_le_bytes());
        at += length;
    }
    at
}

fn split_message(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    bytes.get(4).filter(|kind| **kind != 0)?;
    let mut rest = &bytes[5..];
    let (length, _segment, _page) = (number(&mut rest)?, number(&mut rest)?, number(&mut rest)?);
    Some((&bytes[..bytes.len() - rest.len()], rest.get(..length)?))
}

fn number(bytes: &mut &[u8]) -> Option<usize> {
    let mut byte = || bytes.split_off_first().map(|byte| usize::from(*byte));
    match byte()? {
        first @ 0..=240 => Some(first),
        first @ 241..=248 => Some(240 + 256 * (first - 241) + byte()?),
        249 => Some(2288 + 256 * byte()? + byte()?),
        first => (0..first - 247).try_fold(0, |number, place| Some(number | byte()? << (8 * place))),
    }
}

fn run(input: &[u8]) -> bool {
    let mut file = input.to_vec();
    toggle_checksums(&mut file);
    fs::write(scratch().join("db"), file).expect("a writable folder");
    let found = DataDir::from(scratch()).backend.scan_database(scratch());
    found.damage.is_empty() && !found.records.is_empty()
}

fn seeds() -> Vec<Vec<u8>> {
    let seed = |level: Level| {
        let folder = scratch().join(format!("level-{level}"));
        samples::write_data_folder((&folder).into(), level);
        let mut file = fs::read(folder.join("db/db")).expect("a database");
        let length = toggle_checksums(&mut file);
        file.truncate(length);
        file
    };
    [Level(0), Level::NEWEST].map(seed).into()
}
