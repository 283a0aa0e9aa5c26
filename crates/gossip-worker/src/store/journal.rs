//! Keys and values in append-only files, for records that die in about the order of their birth: the Raft log.
//!
//! Each atomic write is one [`frame`] and one `fdatasync`. The frame overwrites zeros that were written ahead, so that the file system
//! has no metadata to sync. A segment is a file, named by the number of its first write. The oldest one goes when it holds no live value.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use gossip_core::record::Change;

use super::error::StoreError;
use super::folder::sync_folder;
use super::{failed, frame};

pub(super) const FOLDER: &str = "journal";

/// A segment of this size takes no more frames.
const SEGMENT: usize = 4 << 20;

/// Zeros that are written ahead at once.
const AHEAD: usize = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct Journal {
    data_folder: PathBuf,
    life: u64,
    /// The number of the last write.
    newest: u64,
    /// The segment and the bytes of each live value.
    places: BTreeMap<Vec<u8>, (u64, Range<usize>)>,
    /// How many live values each segment holds.
    segments: BTreeMap<u64, usize>,
    /// Segments follow the last write that could be read.
    has_hole: bool,
    /// The last segment, once it is open for writing.
    pub(super) file: Option<File>,
    /// Where its frames end, and where its zeros end.
    end: usize,
    zeroed: usize,
}

impl Journal {
    /// An empty journal. It replaces what a crash left of an earlier try.
    pub(super) fn create(data_folder: &Path, life: u64) -> Result<Self, StoreError> {
        let journal = Journal { data_folder: data_folder.into(), life, ..Journal::default() };
        let folder = journal.folder();
        let cleared = if folder.exists() { fs::remove_dir_all(&folder) } else { Ok(()) };
        cleared.and_then(|()| fs::create_dir(&folder)).map_err(journal.cannot("make"))?;
        journal.synced(sync_folder(data_folder))?;
        Ok(journal)
    }

    /// Reads all frames up to the first that is not whole, and changes nothing. The witness tells whether that one was acknowledged.
    pub(super) fn read(data_folder: &Path, life: u64) -> Result<Self, StoreError> {
        let mut journal = Journal { data_folder: data_folder.into(), life, ..Journal::default() };
        let folder = journal.folder();
        let segments = if folder.exists() { journal.list().map_err(journal.cannot("read"))? } else { Vec::new() };
        let first =
            *segments.first().ok_or_else(|| StoreError::Damaged(format!("{} is gone or empty", folder.display())))?;
        let (mut next, mut oldest) = (first, None);
        for segment in segments {
            if segment != next {
                journal.has_hole = true;
                break;
            }
            let bytes = fs::read(journal.path(segment)).map_err(journal.cannot("read"))?;
            journal.begin(segment);
            while let Some(frame) = frame::decode(&bytes[journal.end..], life).filter(|frame| frame.number == next) {
                journal.index(frame.bytes);
                (journal.newest, next, oldest) = (next, next + 1, Some(frame.oldest));
            }
        }
        match oldest {
            Some(oldest) if oldest >= first => Ok(journal),
            _ => Err(journal.lacks(oldest.unwrap_or(first))),
        }
    }

    /// Fails if reading stopped before the last segment.
    pub(super) fn check(&self) -> Result<(), StoreError> {
        if self.has_hole { Err(self.lacks(self.newest + 1)) } else { Ok(()) }
    }

    fn lacks(&self, number: u64) -> StoreError {
        StoreError::Damaged(format!("write {number} is missing in {}", self.folder().display()))
    }

    /// Cuts a torn end off, and makes durable what was read.
    pub(super) fn resume(mut self) -> Result<Self, StoreError> {
        self.check()?;
        let file = File::options().write(true).open(self.path(self.last())).map_err(self.cannot("open"))?;
        file.set_len(self.end as u64).map_err(self.cannot("write"))?;
        self.synced(file.sync_all().and_then(|()| sync_folder(&self.folder())))?;
        (self.file, self.zeroed) = (Some(file), self.end);
        Ok(self)
    }

    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    /// Makes `changes` durable as write `number`. After an error the journal must not be used.
    pub(super) fn append(&mut self, number: u64, changes: &[Change]) -> Result<(), StoreError> {
        let file = match self.file.take().filter(|_| self.end < SEGMENT) {
            Some(file) => file,
            None => {
                let file = File::create_new(self.path(number)).map_err(self.cannot("extend"))?;
                self.synced(sync_folder(&self.folder()))?;
                self.begin(number);
                file
            }
        };
        let (at, mut bytes) = (self.end, frame::encode(changes));
        self.index(&bytes);
        let oldest = self.segments.iter().find(|(_, live)| **live > 0).map_or(self.last(), |(segment, _)| *segment);
        frame::seal(&mut bytes, self.life, number, oldest);
        if self.end > self.zeroed && self.end < SEGMENT {
            self.zeroed = self.end.next_multiple_of(AHEAD);
            bytes.resize(self.zeroed - at, 0);
        }
        file.write_all_at(&bytes, at as u64).map_err(self.cannot("write"))?;
        self.synced(file.sync_data())?;
        (self.file, self.newest) = (Some(file), number);
        // One segment at a time, and durably: a crash must leave no hole.
        if let Some(dead) = self.segments.first_entry().filter(|first| *first.key() < oldest) {
            let (segment, _) = dead.remove_entry();
            fs::remove_file(self.path(segment)).map_err(self.cannot("shorten"))?;
            self.synced(sync_folder(&self.folder()))?;
        }
        Ok(())
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.places.get(key).map(|place| self.value(place)).transpose()
    }

    /// All keys that begin with `prefix`, in order, with their values.
    pub(super) fn scan(&self, prefix: Vec<u8>) -> impl Iterator<Item = Result<(&[u8], Vec<u8>), StoreError>> {
        let places = self.places.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(&prefix));
        places.map(|(key, place)| Ok((&key[..], self.value(place)?)))
    }

    fn value(&self, (segment, bytes): &(u64, Range<usize>)) -> Result<Vec<u8>, StoreError> {
        let mut value = vec![0; bytes.len()];
        let read = File::open(self.path(*segment)).and_then(|file| file.read_exact_at(&mut value, bytes.start as u64));
        read.map(|()| value).map_err(self.cannot("read"))
    }

    fn begin(&mut self, segment: u64) {
        self.segments.insert(segment, 0);
        (self.end, self.zeroed) = (0, 0);
    }

    /// Notes the changes of the frame that comes next in the last segment.
    fn index(&mut self, frame: &[u8]) {
        let last = self.last();
        for (key, value) in frame::changes(frame) {
            let replaced = match value {
                Some(value) => {
                    self.segments.entry(last).and_modify(|live| *live += 1);
                    self.places.insert(key.to_vec(), (last, self.end + value.start..self.end + value.end))
                }
                None => self.places.remove(key),
            };
            if let Some((segment, _)) = replaced {
                self.segments.entry(segment).and_modify(|live| *live -= 1);
            }
        }
        self.end += frame.len();
    }

    fn last(&self) -> u64 {
        *self.segments.last_key_value().expect("a segment is begun before it is used").0
    }

    fn list(&self) -> io::Result<Vec<u64>> {
        let mut segments = Vec::new();
        for entry in fs::read_dir(self.folder())? {
            segments.extend(entry?.file_name().to_str().and_then(|name| name.parse::<u64>().ok()));
        }
        segments.sort_unstable();
        Ok(segments)
    }

    fn folder(&self) -> PathBuf {
        self.data_folder.join(FOLDER)
    }

    fn path(&self, segment: u64) -> PathBuf {
        self.folder().join(format!("{segment:020}"))
    }

    fn cannot(&self, verb: &'static str) -> impl FnOnce(io::Error) -> StoreError {
        move |source| StoreError::Io { what: format!("cannot {verb} {}", self.folder().display()), source }
    }

    fn synced(&self, outcome: io::Result<()>) -> Result<(), StoreError> {
        outcome.map_err(self.cannot("sync")).inspect_err(|error| failed::note(&self.data_folder, error))
    }
}

#[cfg(test)]
#[path = "journal_tests.rs"]
mod tests;
