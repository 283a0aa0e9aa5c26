//! A job's input and stored records. The first byte selects the parser.

#![no_main]

use std::fs;

use gossip_common::job::{Job, ShardState};
use gossip_fuzz::{scratch, zlib};
use gossip_jobs::fuzz;

gossip_fuzz::target!();

fn run(input: &[u8]) -> bool {
    match input {
        [b'L', list @ ..] => {
            let path = scratch().join("list");
            fs::write(&path, list).expect("a writable folder");
            let Some(items) = fuzz::list(&path) else { return false };
            let items = items.strip_suffix(b"\0").expect("each item ends with a NUL");
            assert!(items.split(|byte| *byte == 0).all(|item| !item.is_empty()), "an item is empty");
            true
        }
        [b'B', first, start, end, items @ ..] => {
            let block = [u64::from(*first).to_be_bytes().to_vec(), zlib(items)].concat();
            fuzz::block(&block, u64::from(*start)..u64::from(*end))
        }
        [b'J', job @ ..] => Job::decode(job).ok().flatten().is_some_and(|job| fuzz::sequence(&job)),
        [b'S', state @ ..] => !ShardState::decode(state).encode().is_empty(),
        _ => false,
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 9] = [
        b"L\xef\xbb\xbfone two\r\n\r\nthree\n",
        b"Lone\ntwo\0three\0",
        b"L\xff\xfea\0\r\0\n\0b\0",
        b"L\xfe\xff\0a\0\n\0b",
        b"B\x05\x05\x07one\0two\0",
        br#"J{"gossip_job":1,"kind":"ids","items":92,"input":"008..100"}"#,
        br#"J{"gossip_job":1,"kind":"dates","items":29,"input":"2024-02-01..2024-03-01"}"#,
        br#"J{"gossip_job":1,"kind":"uuids","items":16,"input":""}"#,
        br#"S{"running":{"worker":"w","process":7,"items":2},"crashes":1}"#,
    ];
    seeds.map(Vec::from).into()
}
