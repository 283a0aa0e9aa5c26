//! Stores a list in the cluster. Each root shard's metadata is a block:
//! its items, NUL-terminated and compressed with zlib.
//!
//! A block starts with the position of its first item,
//! because a shard that was split off does not store its root's range.
//! If the items have columns, each block has two entries before them: an empty one, which is never an item, and the
//! [`Layout`] as JSON.

use std::io::{Read, Write};
use std::ops::Range;

use flate2::Compression;
use flate2::read::ZlibDecoder;
use flate2::write::ZlibEncoder;

use super::layout::Layout;

/// The service's limits for a shard's metadata and for the roots of a run.
const MAX_BLOCK_BYTES: usize = 16 * 1024;
const MAX_BLOCKS: usize = 10_000;

/// Bounds the memory and time that a worker needs to open a block.
const MAX_UNCOMPRESSED: usize = 256 * 1024;

#[derive(Debug)]
pub(super) struct Packed {
    pub(super) positions: Range<u64>,
    pub(super) bytes: Vec<u8>,
}

/// Cuts NUL-terminated items into blocks.
pub(super) fn pack(mut items: &[u8], layout: Option<&Layout>) -> Result<Vec<Packed>, String> {
    let prefix = layout.map(|layout| [b"\0", &layout.encode()[..], b"\0"].concat()).unwrap_or_default();
    if prefix.len() > MAX_BLOCK_BYTES {
        return Err(format!("the column names exceed the limit of {} KiB; remove columns", MAX_BLOCK_BYTES >> 10));
    }
    let mut blocks: Vec<Packed> = Vec::new();
    let mut target = 4 * MAX_BLOCK_BYTES;
    while !items.is_empty() {
        if blocks.len() == MAX_BLOCKS {
            let limit = (MAX_BLOCKS * MAX_BLOCK_BYTES) >> 20;
            return Err(format!("the compressed list exceeds the limit of {limit} MiB; split it into several jobs"));
        }
        let first = blocks.last().map_or(0, |block| block.positions.end);
        let (chunk, rest) = items.split_at(whole_items(items, target));
        let bytes = compress(first, &[&prefix, chunk].concat());
        // Aim slightly below the limit, so that the next chunk rarely needs a second try.
        target = (chunk.len() * (MAX_BLOCK_BYTES * 15 / 16) / bytes.len()).min(MAX_UNCOMPRESSED - prefix.len());
        let count = chunk.iter().filter(|byte| **byte == 0).count() as u64;
        if bytes.len() <= MAX_BLOCK_BYTES {
            blocks.push(Packed { positions: first..first + count, bytes });
            items = rest;
        } else if count == 1 {
            let limit = MAX_BLOCK_BYTES >> 10;
            return Err(format!("item {} and the column names together exceed the limit of {limit} KiB", first + 1));
        }
    }
    Ok(blocks)
}

/// The byte length of the leading items that fit into `target` bytes. Always includes at least one item.
fn whole_items(items: &[u8], target: usize) -> usize {
    let last = items[..target.min(items.len())].iter().rposition(|byte| *byte == 0);
    last.or_else(|| items.iter().position(|byte| *byte == 0)).map_or(items.len(), |at| at + 1)
}

fn compress(first: u64, chunk: &[u8]) -> Vec<u8> {
    let mut encoder = ZlibEncoder::new(first.to_be_bytes().to_vec(), Compression::new(3));
    encoder.write_all(chunk).and_then(|()| encoder.finish()).expect("writing to a vector cannot fail")
}

/// The items of one block.
#[derive(Debug)]
pub(crate) struct Block {
    first: u64,
    items: Vec<Vec<u8>>,
    layout: Option<Layout>,
}

impl Block {
    /// Returns `None` unless this is a valid block that has all the items at `positions`.
    pub(crate) fn unpack(metadata: &[u8], positions: &Range<u64>) -> Option<Block> {
        let (first, compressed) = metadata.split_first_chunk()?;
        let first = u64::from_be_bytes(*first);
        let mut bytes = Vec::new();
        ZlibDecoder::new(compressed).take(MAX_UNCOMPRESSED as u64 + 1).read_to_end(&mut bytes).ok()?;
        let mut entries = bytes.strip_suffix(b"\0")?.split(|byte| *byte == 0);
        let layout = if bytes.starts_with(b"\0") { Some(Layout::decode(entries.nth(1)?)?) } else { None };
        let items: Vec<_> = entries.map(<[u8]>::to_vec).collect();
        let is_complete = first <= positions.start && positions.end.saturating_sub(first) <= items.len() as u64;
        is_complete.then_some(Block { first, items, layout })
    }

    /// The position after its last item.
    pub(crate) fn end(&self) -> u64 {
        self.first + self.items.len() as u64
    }

    /// `None` for plain lines.
    pub(crate) fn layout(&self) -> Option<&Layout> {
        self.layout.as_ref()
    }

    pub(crate) fn item(&self, position: u64) -> &[u8] {
        &self.items[(position - self.first) as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::list::MAX_ITEM_BYTES;

    #[test]
    fn every_item_is_in_one_block_however_well_it_compresses() {
        let mut random = fastrand::Rng::with_seed(2);
        let mut item = |number: usize| match number % 1_000 {
            0..3 => (0..MAX_ITEM_BYTES).map(|_| random.u8(1..)).collect(),
            3..30 => vec![b'x'; MAX_ITEM_BYTES],
            _ => format!("photos/{number}.jpg").into_bytes(),
        };
        let items: Vec<Vec<u8>> = (0..2_500).map(&mut item).collect();
        let mut next = 0;
        for packed in pack(&[items.join(&0), vec![0]].concat(), None).unwrap() {
            assert!(packed.positions.start == next && packed.bytes.len() <= MAX_BLOCK_BYTES);
            let block = Block::unpack(&packed.bytes, &packed.positions).unwrap();
            next = packed.positions.end;
            assert!(packed.positions.into_iter().all(|at| block.item(at) == items[at as usize]));
        }
        assert_eq!(next, 2_500);
    }

    #[test]
    fn every_block_of_a_table_has_the_layout() {
        let mut random = fastrand::Rng::with_seed(3);
        let name = std::iter::repeat_with(|| random.alphanumeric()).take(4_000).collect();
        let layout = Layout::Csv { columns: vec![name], has_header: true };
        let blocks = pack(&b"row\0".repeat(200_000), Some(&layout)).unwrap();
        assert!(blocks.len() > 1);
        for packed in blocks {
            let block = Block::unpack(&packed.bytes, &packed.positions).unwrap();
            assert_eq!((block.layout(), block.item(packed.positions.start)), (Some(&layout), &b"row"[..]));
        }
        let large: Vec<u8> = (0..MAX_ITEM_BYTES).map(|_| random.u8(1..)).chain([0]).collect();
        assert!(pack(&large, Some(&layout)).unwrap_err().contains("item 1 and the column names"));
    }

    #[test]
    fn a_damaged_or_foreign_block_is_not_used() {
        let bytes = compress(5, b"a\0b\0");
        assert!(Block::unpack(&bytes, &(5..7)).is_some());
        assert!(Block::unpack(&bytes, &(4..7)).is_none() && Block::unpack(&bytes, &(5..8)).is_none());
        assert!(Block::unpack(&bytes[..bytes.len() - 7], &(5..7)).is_none());
        assert!(Block::unpack(b"", &(0..1)).is_none());
    }
}
