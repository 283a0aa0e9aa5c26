//! A file of `--results`, as `run results` reads it without a cluster. Each part is a record: its header, and then its
//! output.

#![no_main]

use std::fs;

use gossip_fuzz::{join, parts, scratch, xor};
use gossip_jobs::fuzz;

gossip_fuzz::target!();

/// The size of a header's four numbers. The last is the output's length.
const NUMBERS: usize = 32;

fn run(input: &[u8]) -> bool {
    let mut file = b"gossip-results 1".to_vec();
    file.extend(parts(input).flat_map(seal));
    let folder = scratch().join(format!("job-{:024}", 0));
    fs::create_dir_all(&folder).expect("a writable folder");
    fs::write(folder.join("a.results"), file).expect("a writable folder");
    fuzz::results(scratch(), "tenant", "job").is_some_and(|printed| !printed.is_empty())
}

/// Adds the length and the checksums. A part that is too short for a record remains as damage.
fn seal(part: &[u8]) -> Vec<u8> {
    let Some((&(mut numbers), output)) = part.split_first_chunk::<NUMBERS>() else { return part.to_vec() };
    xor(&mut numbers[NUMBERS - 8..], &output.len().to_le_bytes());
    let checksum = |bytes: &[u8]| crc32fast::hash(bytes).to_le_bytes();
    [&numbers[..], &checksum(&numbers), output, &checksum(output)].concat()
}

fn record(start: u64, end: u64, fence: u64, output: &[u8]) -> Vec<u8> {
    [[start, end, fence, 0].map(u64::to_le_bytes).as_flattened(), output].concat()
}

fn seeds() -> Vec<Vec<u8>> {
    let description = br#"{"tenant":"tenant","run":"job","items":5,"skipped":[{"start":3,"end":4}],"written_ms":1}"#;
    let arrays = b"\0gossip-values 1\n[{\"$array\":[\"f\",2,[2,1],0]},{\"$array\":[\"i\",4,[],0]}]\n\0\x01\x7c\xff\xff";
    let records = [
        record(u64::MAX - 1, u64::MAX, 0, description),
        record(0, 2, 5, b"text\n"),
        record(1, 2, 9, b"\xff"),
        record(2, 3, 9, arrays),
    ];
    vec![join(&records), join(&records[1..])]
}
