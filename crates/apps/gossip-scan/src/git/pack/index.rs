//! Version 2 of the pack index: sorted object ids, their checksums, and their offsets.

use std::cmp::Ordering;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const SIGNATURE: &[u8] = b"\xfftOc\0\0\0\x02";
/// The offset of the first id.
const IDS: usize = SIGNATURE.len() + 256 * 4;
/// A larger index is always searched on disk.
const MAX_LOADED: u64 = 32 << 20;
/// One read from disk takes about as long as loading this many bytes.
const BYTES_PER_READ: u64 = 2 << 10;
/// Marks an offset that is an index into the table of 64-bit offsets.
const IS_LARGE: u32 = 1 << 31;

#[derive(Debug)]
pub(super) struct Index {
    file: File,
    size: u64,
    /// The fan-out table: for each byte value, the number of ids whose first byte is at most that value.
    counts: Vec<u64>,
    reads: AtomicU64,
    /// The whole index, loaded once individual disk reads have cost as much as loading it. Empty if loading failed.
    content: OnceLock<Vec<u8>>,
}

impl Index {
    pub(super) fn open(path: &Path) -> Option<Self> {
        let file = File::open(path).ok()?;
        let mut header = [0; IDS];
        file.read_exact_at(&mut header, 0).ok()?;
        let (counts, _) = header.strip_prefix(SIGNATURE)?.as_chunks();
        let counts = counts.iter().map(|count| u32::from_be_bytes(*count).into()).collect();
        Some(Self {
            size: file.metadata().ok()?.len(),
            file,
            counts,
            reads: AtomicU64::new(0),
            content: OnceLock::new(),
        })
    }

    /// The offset of an object in the pack.
    pub(super) fn offset(&self, id: &[u8]) -> Option<u64> {
        let total = self.counts[255];
        let offsets = IDS as u64 + total * (id.len() as u64 + 4);
        let mut offset = [0; 4];
        self.read(&mut offset, offsets + self.position(id)? * 4)?;
        let offset = u32::from_be_bytes(offset);
        if offset & IS_LARGE == 0 {
            return Some(offset.into());
        }
        let mut large = [0; 8];
        self.read(&mut large, offsets + total * 4 + u64::from(offset & !IS_LARGE) * 8)?;
        Some(u64::from_be_bytes(large))
    }

    fn position(&self, id: &[u8]) -> Option<u64> {
        let first = usize::from(*id.first()?);
        let mut start = first.checked_sub(1).map_or(0, |before| self.counts[before]);
        let mut end = self.counts[first];
        let mut buffer = [0; 32];
        let other = buffer.get_mut(..id.len())?;
        while start < end {
            let middle = start.midpoint(end);
            self.read(other, IDS as u64 + middle * id.len() as u64)?;
            match id.cmp(other) {
                Ordering::Less => end = middle,
                Ordering::Equal => return Some(middle),
                Ordering::Greater => start = middle + 1,
            }
        }
        None
    }

    fn read(&self, buffer: &mut [u8], offset: u64) -> Option<()> {
        let is_worth_loading = || self.size <= MAX_LOADED.min(self.reads.fetch_add(1, Relaxed) * BYTES_PER_READ);
        if self.content.get().is_none() && !is_worth_loading() {
            return self.file.read_exact_at(buffer, offset).ok();
        }
        let content = self.content.get_or_init(|| {
            let mut content = vec![0; self.size as usize];
            self.file.read_exact_at(&mut content, 0).map(|()| content).unwrap_or_default()
        });
        buffer.copy_from_slice(content.get(usize::try_from(offset).ok()?..)?.get(..buffer.len())?);
        Some(())
    }
}
