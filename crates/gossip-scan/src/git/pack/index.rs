//! Version 2 of the pack index: sorted object ids, their checksums, and their offsets. It is searched on disk.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

const SIGNATURE: &[u8] = b"\xfftOc\0\0\0\x02";
/// The offset of the first id.
const IDS: usize = SIGNATURE.len() + 256 * 4;
/// Once the remaining ids fit into this many bytes, they are read at once.
const WINDOW: usize = 4 << 10;
/// Marks an offset that is an index into the table of 64-bit offsets.
const IS_LARGE: u32 = 1 << 31;

#[derive(Debug)]
pub(super) struct Index {
    file: File,
    /// For each first byte, the number of ids that start with at most that byte.
    counts: Vec<u64>,
}

impl Index {
    pub(super) fn open(path: &Path) -> Option<Self> {
        let file = File::open(path).ok()?;
        let header: [u8; IDS] = read(&file, 0)?;
        let (counts, _) = header.strip_prefix(SIGNATURE)?.as_chunks();
        Some(Self { counts: counts.iter().map(|count| u32::from_be_bytes(*count).into()).collect(), file })
    }

    /// The offset of an object in the pack.
    pub(super) fn offset(&self, id: &[u8]) -> Option<u64> {
        let total = self.counts[255];
        let offsets = IDS as u64 + total * (id.len() as u64 + 4);
        let offset = u32::from_be_bytes(read(&self.file, offsets + self.position(id)? * 4)?);
        if offset & IS_LARGE == 0 {
            return Some(offset.into());
        }
        read(&self.file, offsets + total * 4 + u64::from(offset & !IS_LARGE) * 8).map(u64::from_be_bytes)
    }

    fn position(&self, id: &[u8]) -> Option<u64> {
        let first = usize::from(*id.first()?);
        let length = id.len() as u64;
        let mut start = first.checked_sub(1).map_or(0, |before| self.counts[before]);
        let mut end = self.counts[first];
        let mut buffer = [0; WINDOW];
        while end.checked_sub(start)? * length > WINDOW as u64 {
            let middle = start.midpoint(end);
            let other = buffer.get_mut(..id.len())?;
            self.file.read_exact_at(other, IDS as u64 + middle * length).ok()?;
            if *other <= *id { start = middle } else { end = middle }
        }
        let ids = &mut buffer[..((end - start) * length) as usize];
        self.file.read_exact_at(ids, IDS as u64 + start * length).ok()?;
        // Comparing one byte first avoids most calls of `memcmp`.
        let found = ids.chunks_exact(id.len()).position(|other| other.last() == id.last() && other == id)?;
        Some(start + found as u64)
    }
}

fn read<const LENGTH: usize>(file: &File, offset: u64) -> Option<[u8; LENGTH]> {
    let mut bytes = [0; LENGTH];
    file.read_exact_at(&mut bytes, offset).ok().map(|()| bytes)
}
