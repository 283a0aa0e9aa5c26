//! A backup file, as `restore` reads it. An input is the first two lines, with `@` for the length, and the state.

#![no_main]

use std::fs;

use gossip_common::backup::{FORMAT, MARK};
use gossip_core::consensus::Group;
use gossip_fuzz::{join, parts, samples, scratch};
use gossip_worker::backup::{Backup, summary};
use gossip_worker::founding::Founding;
use sha2::{Digest, Sha256};

gossip_fuzz::target!();

fn run(input: &[u8]) -> bool {
    let mut parts = parts(input);
    let (head, state) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let mut file = head.split(|byte| *byte == b'@').collect::<Vec<_>>().join(state.len().to_string().as_bytes());
    file.extend(state);
    file.extend(Sha256::digest(&file));
    let path = scratch().join("backup");
    fs::write(&path, file).expect("a writable folder");
    let Ok(backup) = Backup::read(&path) else { return false };
    summary(&backup.head);
    let restored = [None, Some(1 << 51)].map(|index| Founding::after(&samples::members(), backup.clone(), index));
    restored.iter().all(Result::is_ok)
}

fn seeds() -> Vec<Vec<u8>> {
    let head = r#"{"cluster":"c","index":9,"term":1,"level":0,"lease_clock_ms":5,"members":[{"node":"n1","address":"n1:7400"}],"runs":1,"shards":3,"bytes":@,"build":"b"}"#;
    let head = format!("{MARK}{FORMAT}\n{head}\n");
    let first = samples::snapshot(9);
    // The snapshot of a restored cluster has the format of the later cluster levels.
    let later = Group::successor_record(&samples::members(), &first, samples::empty_state(), 99).expect("a snapshot");
    [first, later].map(|record| join(&[head.as_bytes(), &record.data[..]])).into()
}
