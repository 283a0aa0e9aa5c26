//! Reads objects directly from pack files, which takes less than half the CPU time of `git cat-file`.
//!
//! This is only a fast path. An object that is absent, large, damaged or in another format yields `None`, and is then
//! requested from git.
//! The `gix-pack` crate does not cache the bases of a delta chain, which a scan from the oldest commit needs.

mod delta;
mod index;

use super::cache::ObjectCache;
use super::objects::{Kind, MAX_IN_MEMORY};
use bytes::Bytes;
use flate2::{Decompress, FlushDecompress, Status};
use index::Index;
use std::cell::RefCell;
use std::cmp::Reverse;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Only the largest packs are opened, because each needs two file descriptors.
const MAX_PACKS: usize = 8;
/// git's own limit on the length of a delta chain. It also breaks a cycle in a damaged pack.
const MAX_CHAIN: usize = 4_095;
/// The first read of an entry has this size, which covers most commits and deltas.
const FIRST_READ: usize = 768;
const CACHE_SIZE: usize = 24 << 20;

thread_local! {
    static INFLATER: RefCell<Decompress> = RefCell::new(Decompress::new(true));
}

#[derive(Debug)]
pub(super) struct Packs {
    packs: Vec<Pack>,
    /// Keyed by the pack's number and the offset in it.
    cache: ObjectCache<(usize, u64)>,
}

#[derive(Debug)]
struct Pack {
    index: Index,
    data: File,
}

enum Content {
    Whole(Kind),
    Delta { base: u64 },
}

/// An entry whose header has been parsed.
struct Entry {
    offset: u64,
    content: Content,
    /// The size after decompression.
    size: usize,
    /// The start of the compressed data, and the offset at which it continues.
    data: Vec<u8>,
    next: u64,
}

impl Packs {
    pub(super) fn open(objects: &Path) -> Self {
        let files = fs::read_dir(objects.join("pack")).into_iter().flatten().flatten();
        let files = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "idx"));
        let mut files: Vec<_> = files.filter_map(|file| Some((file.metadata().ok()?.len(), file.path()))).collect();
        files.sort_by_key(|(size, _)| Reverse(*size));
        let packs = files.iter().filter_map(|(_, path)| {
            Some(Pack { index: Index::open(path)?, data: File::open(path.with_extension("pack")).ok()? })
        });
        Self { packs: packs.take(MAX_PACKS).collect(), cache: ObjectCache::new(CACHE_SIZE) }
    }

    pub(super) fn read(&self, id: &[u8]) -> Option<(Kind, Bytes)> {
        let located = |(number, pack): (usize, &Pack)| Some((number, pack.index.offset(id)?));
        let (number, mut offset) = self.packs.iter().enumerate().find_map(located)?;
        let pack = &self.packs[number];
        let mut deltas = Vec::new();
        let (kind, mut content) = loop {
            if let Some(cached) = self.cache.get(&(number, offset)) {
                break cached;
            }
            let entry = pack.entry(offset, id.len()).filter(|_| deltas.len() <= MAX_CHAIN)?;
            match entry.content {
                Content::Delta { base } => offset = base,
                Content::Whole(kind) => {
                    let content = Bytes::from(pack.inflate(entry)?);
                    self.cache.insert((number, offset), kind, content.clone());
                    break (kind, content);
                }
            }
            deltas.push(entry);
        };
        while let Some(entry) = deltas.pop() {
            let offset = entry.offset;
            content = delta::apply(&content, &pack.inflate(entry)?)?.into();
            // Newer versions are usually the bases of older ones, so a scan needs the chain in reverse. Keeping the versions
            // at distances 1, 2, 4 and so on makes that take O(n log n) steps, with little memory.
            if deltas.is_empty() || deltas.len().is_power_of_two() {
                self.cache.insert((number, offset), kind, content.clone());
            }
        }
        Some((kind, content))
    }
}

impl Pack {
    fn entry(&self, offset: u64, id_length: usize) -> Option<Entry> {
        let mut buffer = [0; FIRST_READ];
        let length = self.data.read_at(&mut buffer, offset).ok()?;
        let (first, mut rest) = buffer[..length].split_first()?;
        let high_bits = if first & 0x80 == 0 { 0 } else { delta::size(&mut rest)? };
        let size = high_bits.checked_mul(16)? | usize::from(first & 0x0f);
        let content = match first >> 4 & 7 {
            1 => Content::Whole(Kind::Commit),
            2 => Content::Whole(Kind::Tree),
            3 => Content::Whole(Kind::Blob),
            4 => Content::Whole(Kind::Tag),
            6 => Content::Delta { base: offset.checked_sub(distance(&mut rest)?)? },
            7 => Content::Delta { base: self.index.offset(rest.split_off(..id_length)?)? },
            _ => return None,
        };
        let next = offset + length as u64;
        (size as u64 <= MAX_IN_MEMORY).then(|| Entry { offset, content, size, data: rest.to_vec(), next })
    }

    /// Decompresses an entry, and verifies its size and checksum.
    fn inflate(&self, Entry { size, mut data, mut next, .. }: Entry) -> Option<Vec<u8>> {
        INFLATER.with_borrow_mut(|inflater| {
            inflater.reset(true);
            // The extra byte detects an entry that is longer than the size in its header.
            let mut output = vec![0; size + 1];
            loop {
                let written = inflater.total_out() as usize;
                let status = inflater.decompress(&data, &mut output[written..], FlushDecompress::None).ok()?;
                let missing = size.checked_sub(inflater.total_out() as usize)?;
                if status == Status::StreamEnd {
                    output.pop();
                    return (missing == 0).then_some(output);
                }
                data.resize(FIRST_READ + missing / 2, 0);
                let length = self.data.read_at(&mut data, next).ok().filter(|length| *length > 0)?;
                data.truncate(length);
                next += length as u64;
            }
        })
    }
}

/// Parses the distance from a delta to its base.
fn distance(bytes: &mut &[u8]) -> Option<u64> {
    let mut distance = 0u64;
    loop {
        let byte = bytes.split_off_first()?;
        distance |= u64::from(byte & 0x7f);
        if byte & 0x80 == 0 {
            return Some(distance);
        }
        distance = distance.checked_add(1)?.checked_mul(128)?;
    }
}

#[cfg(test)]
mod tests;
