//! Finds records in the files of sled 0.34 without opening the database.
//!
//! sled cannot be used on damaged files: it may panic, and it erases everything after the first corrupt message.
//! This reader only reads, and continues after corruption.
//! It ignores removals, so it suits only records that are never modified.
//!
//! ```text
//! segment  u32 CRC, u64 log position, u64 (unused here), messages
//! message  u32 CRC, u8 kind, length, segment number, page id, body
//! ```
//!
//! A body is a whole page, or one change to a page. Its keys lack the prefix that all keys of the page share.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use gossip_core::mutants::Planted;
use gossip_core::record::{is_part, open_bytes};

use crate::backend::Scan;

/// The prefix of the metadata keys.
const META: &[u8] = b"meta/";

const SEGMENT_HEADER_LEN: usize = 20;

// The kinds of messages. The body of a blob message is the name of a file in `blobs/`.
const PAGE: u8 = 8;
const BLOB_PAGE: u8 = 9;
const CHANGE: u8 = 10;
const BLOB_CHANGE: u8 = 11;

/// Reads the snapshot parts and the metadata of the database in `dir`.
pub(crate) fn scan(dir: &Path, segment_size: usize) -> Scan {
    let mut scanner = Scanner { dir: dir.into(), ..Scanner::default() };
    for path in small_files(dir).filter(|path| !is_intact(path)) {
        scanner.damage.push(format!("{} is corrupt", path.display()));
    }
    let path = dir.join("db");
    if let Err(error) = scanner.read_log(&path, segment_size) {
        scanner.damage.push(format!("cannot read {}: {error}", path.display()));
    }
    let Scanner { records, after_damage: mut all, damage, .. } = scanner;
    all.extend(records);
    Scan { records: all, damage }
}

/// sled's configuration and its cached page tables. It can recreate both.
pub(crate) fn small_files(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let is_small = |name: &str| name == "conf" || name.starts_with("snap.") && !name.ends_with(".generating");
    entries.filter(move |entry| entry.file_name().to_str().is_some_and(is_small)).map(|entry| entry.path())
}

/// Verifies the checksum at the end of one of the [`small_files`].
pub(crate) fn is_intact(path: &Path) -> bool {
    let bytes = fs::read(path).unwrap_or_default();
    // A page table ends with a length, which the checksum does not cover.
    let trailer = if path.ends_with("conf") { 4 } else { 12 };
    bytes.len().checked_sub(trailer).is_some_and(|end| bytes.ends_with(&crc32fast::hash(&bytes[..end]).to_le_bytes()))
}

#[derive(Default)]
struct Scanner {
    dir: PathBuf,
    records: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Records that follow invalid bytes in their segment.
    /// They may be left over from its earlier use, so `records` overrides them.
    after_damage: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The key prefix of each page.
    prefixes: BTreeMap<u64, Vec<u8>>,
    last_key: Vec<u8>,
    damage: Vec<String>,
}

impl Scanner {
    fn read_log(&mut self, path: &Path, segment_size: usize) -> io::Result<()> {
        let file = fs::File::open(path)?;
        let length = file.metadata()?.len();
        let read = |offset: u64, limit: usize| {
            let mut bytes = vec![0; (length - offset).min(limit as u64) as usize];
            file.read_exact_at(&mut bytes, offset).map(|()| bytes)
        };

        let mut segments = Vec::new();
        for offset in (0..length).step_by(segment_size) {
            let header = read(offset, SEGMENT_HEADER_LEN).unwrap_or_default();
            if let Some(position) = segment_position(&header) {
                segments.push((position / segment_size as u64, offset));
            } else if let Some((_, first)) = find(&read(offset, segment_size).unwrap_or_default(), 0, None) {
                // sled zeroes the header of a segment that it discards.
                if header.iter().any(|byte| *byte != 0) {
                    self.damage.push(format!("{} is corrupt at byte {offset}", path.display()));
                }
                segments.push((first.segment, offset));
            }
        }

        segments.sort_unstable();
        for (number, offset) in segments {
            match read(offset, segment_size).map(|bytes| self.read_segment(&bytes, number)) {
                Ok(None) => {}
                Ok(Some(at)) => {
                    self.damage.push(format!("{} is corrupt at byte {}", path.display(), offset + at as u64))
                }
                Err(error) => self.damage.push(format!("cannot read {} after byte {offset}: {error}", path.display())),
            }
        }
        Ok(())
    }

    /// Returns the offset of the first corrupt message.
    /// Invalid bytes at the end are normal, because segments are reused.
    fn read_segment(&mut self, bytes: &[u8], number: u64) -> Option<usize> {
        let mut first_damage = None;
        let mut at = SEGMENT_HEADER_LEN;
        loop {
            let next = find(bytes, at, Some(number));
            if next.as_ref().is_none_or(|(offset, _)| *offset > at) {
                // The records in a corrupt message have their own checksums.
                let corrupt = bytes.get(at..).and_then(Message::parse);
                let has_records = corrupt.is_some_and(|message| {
                    let found = [PAGE, CHANGE].map(|kind| self.read_body(kind, message.page, message.rest, true));
                    found.contains(&true) && message.segment == number
                });
                first_damage = first_damage.or((next.is_some() || has_records).then_some(at));
            }
            let Some((offset, message)) = next else { return first_damage };
            self.read_message(&message, first_damage.is_some());
            at = offset + message.header.len() + message.length;
        }
    }

    fn read_message(&mut self, message: &Message<'_>, is_after_damage: bool) {
        let body = &message.rest[..message.length];
        if let (BLOB_PAGE | BLOB_CHANGE, Some(name)) = (message.kind, body.first_chunk()) {
            // The file starts with a checksum and the kind. sled deletes it when the page is replaced.
            let blob = fs::read(self.dir.join(format!("blobs/{}", i64::from_le_bytes(*name)))).unwrap_or_default();
            self.read_body(message.kind - 1, message.page, blob.get(5..).unwrap_or_default(), is_after_damage);
        } else {
            self.read_body(message.kind, message.page, body, is_after_damage);
        }
    }

    /// Returns whether the body has a valid record.
    fn read_body(&mut self, kind: u8, page: u64, body: &[u8], is_after_damage: bool) -> bool {
        let items = match kind {
            PAGE => Input(body).leaf().map(|(prefix, items)| {
                self.prefixes.insert(page, prefix.to_vec());
                items
            }),
            CHANGE => Input(body).insertion().map(|item| vec![item]),
            _ => None,
        };
        let mut has_records = false;
        for (suffix, value) in items.unwrap_or_default() {
            // If the page is lost, the previous key usually has the same prefix.
            let guess = &self.last_key[..self.last_key.len().saturating_sub(suffix.len())];
            let known = self.prefixes.get(&page).map_or(&[][..], Vec::as_slice);
            let keys = [known, guess, &[]].map(|prefix| [prefix, suffix].concat());
            let Some(key) = keys.into_iter().find(|key| open_bytes(key, value, Planted::NONE).is_ok()) else {
                continue;
            };
            has_records = true;
            if is_part(&key) || key.starts_with(META) {
                self.last_key.clone_from(&key);
                let records = if is_after_damage { &mut self.after_damage } else { &mut self.records };
                records.insert(key, value.to_vec());
            }
        }
        has_records
    }
}

/// The log position in a segment's header, if its checksum matches.
fn segment_position(header: &[u8]) -> Option<u64> {
    let (sum, rest) = header.split_first_chunk()?;
    let position = u64::from_le_bytes(*rest.first_chunk()?) ^ (u64::MAX >> 1);
    (!u32::from_le_bytes(*sum) == crc32fast::hash(rest)).then_some(position)
}

/// The first valid message at or after `from`, and its offset. `segment` is the number that it must have.
fn find(bytes: &[u8], from: usize, segment: Option<u64>) -> Option<(usize, Message<'_>)> {
    let has_kind = |at: &usize| matches!(bytes[at + 4], 1..=BLOB_CHANGE);
    (from..bytes.len().saturating_sub(4)).filter(has_kind).find_map(|at| {
        let message = Message::parse(&bytes[at..])?;
        (segment.is_none_or(|number| number == message.segment) && message.is_valid()).then_some((at, message))
    })
}

struct Message<'a> {
    header: &'a [u8],
    kind: u8,
    length: usize,
    segment: u64,
    page: u64,
    /// Everything after the header. The body is its first `length` bytes.
    rest: &'a [u8],
}

impl<'a> Message<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut input = Input(bytes.get(4..)?);
        let kind = input.byte()?;
        let length = usize::try_from(input.number()?).ok()?;
        let segment = input.number()?;
        let page = input.number()?;
        let (header, rest) = bytes.split_at(bytes.len() - input.0.len());
        Some(Message { header, kind, length, segment, page, rest })
    }

    fn is_valid(&self) -> bool {
        self.rest.get(..self.length).is_some_and(|body| {
            let mut hasher = crc32fast::Hasher::new();
            hasher.update(body);
            hasher.update(&self.header[4..]);
            self.header.starts_with(&(!hasher.finalize()).to_le_bytes())
        })
    }
}

/// A key without its page's prefix, and its value.
type Item<'a> = (&'a [u8], &'a [u8]);

/// Decodes sled's serialization. Each method returns `None` if the input is invalid.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|bytes| bytes[0])
    }

    fn number(&mut self) -> Option<u64> {
        let first = u64::from(self.byte()?);
        Some(match first {
            0..=240 => first,
            241..=248 => 240 + 256 * (first - 241) + u64::from(self.byte()?),
            249 => 2288 + 256 * u64::from(self.byte()?) + u64::from(self.byte()?),
            _ => self.take(first as usize - 247)?.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte)),
        })
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        self.take(length)
    }

    /// A change that sets a key.
    fn insertion(&mut self) -> Option<Item<'a>> {
        self.byte().filter(|tag| *tag == 0)?;
        Some((self.bytes()?, self.bytes()?))
    }

    /// The key prefix and the items of a leaf page.
    fn leaf(&mut self) -> Option<(&'a [u8], Vec<Item<'a>>)> {
        let _next_page = self.number()?;
        let _merging_child = self.number()?;
        let _is_merging = self.byte()?;
        let prefix_length = usize::from(self.byte()?);
        let prefix = self.bytes()?.get(..prefix_length)?;
        let _upper_bound = self.bytes()?;
        self.byte().filter(|tag| *tag == 0)?;
        let keys: Vec<_> = (0..self.number()?).map(|_| self.bytes()).collect::<Option<_>>()?;
        Some((prefix, keys.into_iter().map_while(|key| Some((key, self.bytes()?))).collect()))
    }
}
