//! Scans a source on several threads. The result does not depend on the number of threads.

mod changes;
mod content;
mod image;

use crate::engine::{Engine, Scratch};
use crate::item::{Found, Item, SecretKey, Version};
use crate::order::in_order;
use crate::rules::{FileContext, Rules};
use crate::source::{Content, Entry, KeyRange, Source, SourceError, listed_key, reason};
use std::collections::HashMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Increase this whenever the same content and rules can produce different findings. Stored results of another
/// version are not reused.
pub const ENGINE_VERSION: u32 = 8;
/// The default maximum depth of nested archives.
pub const DEFAULT_ARCHIVE_DEPTH: u32 = 8;

/// A scan's progress, for display.
#[derive(Debug, Default)]
pub struct Progress {
    pub files: AtomicU64,
    pub bytes: AtomicU64,
    pub findings: AtomicU64,
    /// The number of files, or 0 until they are counted.
    pub total: AtomicU64,
    pub ended: AtomicBool,
}

/// Counts the entries of the sources, for the progress bar. Runs concurrently with the scan.
pub fn count(rules: &Rules, sources: &[Box<dyn Source>], progress: &Progress) {
    let files = sources.iter().flat_map(|source| source.list(rules, KeyRange::ALL));
    let total = files.take_while(|_| !progress.ended.load(Ordering::Relaxed)).filter(Result::is_ok).count();
    progress.total.store(total as u64, Ordering::Relaxed);
}

/// Limits the combined read rate of all threads.
#[derive(Debug)]
pub struct Limit {
    bytes_per_second: f64,
    /// The earliest time at which the bytes read so far are within the rate limit.
    due: Mutex<Instant>,
}

impl Limit {
    /// `bytes_per_second` must be above zero.
    pub fn new(bytes_per_second: f64) -> Self {
        Self { bytes_per_second, due: Mutex::new(Instant::now()) }
    }

    /// Sleeps for the time that `bytes` take at this rate. Idle time does not accumulate into a later burst.
    fn wait(&self, bytes: usize) {
        let now = Instant::now();
        let mut due = self.due.lock().unwrap_or_else(PoisonError::into_inner);
        *due = due.max(now) + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
        let wait = *due - now;
        drop(due);
        std::thread::sleep(wait);
    }
}

/// The keys that no thread of a scan has started yet.
#[derive(Debug)]
pub struct Remaining(Mutex<KeyRange>);

impl Remaining {
    pub fn new(range: KeyRange) -> Self {
        Self(Mutex::new(range))
    }

    /// No entry is started while the lock is held, so the holder can safely split off the end of the range.
    pub fn lock(&self) -> MutexGuard<'_, KeyRange> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The settings of a scan.
#[derive(Clone, Copy, Debug)]
pub struct Scan<'a> {
    pub engine: &'a Engine,
    pub key: &'a SecretKey,
    /// Keep the secrets in memory, for a report that shows them.
    pub keep_text: bool,
    /// Keep the redacted text that precedes each secret.
    pub keep_context: bool,
    pub archive_depth: u32,
    pub threads: usize,
    pub limit: Option<&'a Limit>,
    pub progress: &'a Progress,
}

impl Scan<'_> {
    /// Scans a range of entries, and passes their items to `sink` in key order.
    ///
    /// `earlier` holds the items of an earlier scan with the same rules, in key order. Unchanged entries are not read.
    pub fn run<E: From<SourceError>>(
        &self,
        source: &dyn Source,
        remaining: &Remaining,
        earlier: impl Iterator<Item = Item> + Send,
        mut sink: impl FnMut(Item) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut earlier = earlier.peekable();
        let range = remaining.lock().clone();
        let listing = source.list(self.engine.rules(), range).take_while(|listed| {
            let key = listed_key(listed);
            let mut remaining = remaining.lock();
            let is_ours = !remaining.ends_before(key);
            if is_ours {
                remaining.start = Bound::Excluded(key.clone());
            }
            is_ours
        });
        let jobs = listing.map(|listed| {
            listed.map(|entry| {
                while earlier.next_if(|old| old.key < entry.key).is_some() {}
                let old = earlier.next_if(|old| old.key == entry.key);
                (entry, old)
            })
        });
        let work = |scratch: &mut Scratch, job| match job {
            Ok((entry, old)) => self.entry(scratch, source, &entry, old),
            Err(unscanned) => unscanned,
        };
        in_order(jobs, self.threads, Scratch::default, work, |item| {
            item.skipped.as_ref().and_then(|_| source.failure()).map_or_else(|| sink(item), |error| Err(error.into()))
        })?;
        // A listing that failed may have ended early.
        source.failure().map_or(Ok(()), |error| Err(error.into()))
    }

    /// Reads an entry again to fill in the text and context of its findings, which are never stored.
    pub fn reveal(&self, scratch: &mut Scratch, source: &dyn Source, item: &mut Item) {
        let quiet = Scan { progress: &Progress::default(), ..*self };
        let current = quiet.entry(scratch, source, &item.key.clone().into(), None);
        let position = |found: &Found| (found.rule.clone(), found.start_line, found.start_column, found.secret);
        let current: HashMap<_, _> =
            current.files().flat_map(|file| &file.found).map(|found| (position(found), found)).collect();
        for found in item.files_mut().flat_map(|file| &mut file.found) {
            if let Some(current) = current.get(&position(found)) {
                found.text.clone_from(&current.text);
                found.context.clone_from(&current.context);
            }
        }
    }

    fn entry(&self, scratch: &mut Scratch, source: &dyn Source, entry: &Entry, old: Option<Item>) -> Item {
        let mut old = old.filter(|old| old.version.is_some());
        let mut unchanged = |version: Option<Version>| old.take_if(|old| old.version == version);
        let mut item = Item { version: entry.version, ..Item::new(entry.key.clone()) };
        let mut files = 1;
        match unchanged(entry.version).ok_or_else(|| source.open(entry)) {
            Ok(old) => {
                files = u64::from(old.key.is_file());
                item = old;
            }
            Err(Ok(Content::File(stream, version))) => match unchanged(version) {
                Some(old) => item = old,
                None => {
                    item.version = version;
                    let place = FileContext { prefix: source.rule_prefix(), ..FileContext::default() };
                    self.file(scratch, place, stream, &mut item);
                    image::check(source, &mut item);
                }
            },
            Err(Ok(Content::Changes(changes))) => {
                files = changes.files.len() as u64;
                self.changes(scratch, *changes, &mut item);
            }
            Err(Err(error)) => item.skipped = Some(reason(&error)),
        }
        if !item.is_complete() {
            item.version = None;
        }
        self.progress.files.fetch_add(files, Ordering::Relaxed);
        self.progress.findings.fetch_add(item.count_findings() as u64, Ordering::Relaxed);
        item
    }
}
