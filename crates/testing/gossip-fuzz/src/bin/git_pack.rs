//! A git pack and its index, with deltas, and the trees in it.
//!
//! The first two parts damage the index and the pack: each is an offset and a mask.
//! Every other part is an entry: its type, the number of its base, and its content before compression.

#![no_main]

use std::fs;

use gossip_fuzz::{join, parts, scratch, xor, zlib};
use gossip_scan::git::fuzz::read_packed;

gossip_fuzz::target!();

const TREE: u8 = 2;
const BLOB: u8 = 3;
const OFFSET_DELTA: u8 = 6;
const ID_DELTA: u8 = 7;
const MAX_ENTRIES: usize = 16;

fn id(number: u8) -> [u8; 20] {
    [number; 20]
}

fn append_entry(pack: &mut Vec<u8>, offsets: &[usize], kind: u8, base: u8, content: &[u8]) {
    let start = pack.len();
    let (mut byte, mut size) = (kind << 4 | (content.len() & 15) as u8, content.len() >> 4);
    while size > 0 {
        pack.push(byte | 0x80);
        (byte, size) = ((size & 0x7f) as u8, size >> 7);
    }
    pack.push(byte);
    if kind == ID_DELTA {
        pack.extend(id(base));
    } else if kind == OFFSET_DELTA {
        let mut distance = start - offsets.get(usize::from(base)).unwrap_or(&start);
        let mut bytes = vec![(distance & 0x7f) as u8];
        while distance > 0x7f {
            distance = (distance >> 7) - 1;
            bytes.insert(0, distance as u8 | 0x80);
        }
        pack.extend(bytes);
    }
    pack.extend(zlib(content));
}

fn index(offsets: &[usize]) -> Vec<u8> {
    let mut index = b"\xfftOc\0\0\0\x02".to_vec();
    index.extend((1..=256).flat_map(|count| (offsets.len().min(count) as u32).to_be_bytes()));
    index.extend((0..offsets.len() as u8).flat_map(id));
    index.extend(vec![0; 4 * offsets.len()]);
    // The first offset is in the table of 64-bit offsets.
    let small = |(number, offset): (usize, &usize)| if number == 0 { 1 << 31 } else { *offset as u32 };
    index.extend(offsets.iter().enumerate().map(small).flat_map(u32::to_be_bytes));
    index.extend(offsets.first().into_iter().flat_map(|offset| (*offset as u64).to_be_bytes()));
    index
}

fn run(input: &[u8]) -> bool {
    let mut parts = parts(input);
    let damage = [parts.next(), parts.next()];
    let (mut pack, mut offsets) = (b"PACK\0\0\0\x02\0\0\0\0".to_vec(), Vec::new());
    for ([kind, base], content) in parts.filter_map(<[u8]>::split_first_chunk::<2>).take(MAX_ENTRIES) {
        let offset = pack.len();
        append_entry(&mut pack, &offsets, kind & 7, *base, content);
        offsets.push(offset);
    }
    let folder = scratch().join("pack");
    fs::create_dir_all(&folder).expect("a writable folder");
    for ((name, mut file), damage) in [("a.idx", index(&offsets)), ("a.pack", pack)].into_iter().zip(damage) {
        if let Some((offset, mask)) = damage.and_then(<[u8]>::split_first_chunk::<2>) {
            let offset = usize::from(u16::from_le_bytes(*offset)) % file.len();
            xor(&mut file[offset..], mask);
        }
        fs::write(folder.join(name), file).expect("a writable folder");
    }
    // The newest object comes first, so that its whole chain is read.
    let ids: Vec<_> = (0..offsets.len() as u8).rev().map(id).collect();
    read_packed(scratch(), &ids) == ids.len()
}

fn seeds() -> Vec<Vec<u8>> {
    let tree = [&[TREE, 0][..], b"100644 file\0", &id(0), b"40000 folder\0", &id(3)].concat();
    let blob = [&[BLOB, 0][..], b"the base of a chain"].concat();
    // A delta has the sizes of its base and its result, and then copies and insertions.
    let first = [&[OFFSET_DELTA, 0][..], b"\x13\x07\x91\x04\x04\x03new"].concat();
    let second = [&[ID_DELTA, 1][..], b"\x07\x08\x01a\x90\x07"].concat();
    vec![join(&[&b"\x08\x04\0\0\0\0"[..], b"\x0c\0\0\0\0\0", &blob, &first, &second, &tree])]
}
