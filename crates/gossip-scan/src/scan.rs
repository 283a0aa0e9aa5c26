//! Scans folders and files with all cores. The result does not depend on how many there are.

use crate::archive;
use crate::bucket::BucketError;
use crate::decode;
use crate::engine::{Engine, Hit, Scanner};
use crate::item::{Found, Item, Key, SecretKey, Text, Version};
use crate::order::in_order;
use crate::rules::{Place, Rules};
use crate::source::{Next, Source, bucket, reason};
use crate::text::{self, Parts};
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::ops::Bound;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// A scan's progress, for display.
#[derive(Debug, Default)]
pub struct Progress {
    pub files: AtomicU64,
    pub bytes: AtomicU64,
    pub findings: AtomicU64,
    /// How many files there are, once they are counted.
    pub total: AtomicU64,
    pub ended: AtomicBool,
}

/// Counts the files that a scan will see, beside it, so that a watcher knows how much is left.
pub fn count(rules: &Rules, sources: &[Source], progress: &Progress) {
    let files = sources.iter().flat_map(|source| source.list(rules, Bound::Unbounded));
    let total = files.take_while(|_| !progress.ended.load(Ordering::Relaxed)).filter(Result::is_ok).count();
    progress.total.store(total as u64, Ordering::Relaxed);
}

/// Files that are part of the scan itself: the rules, the baseline, the report that is being written.
#[derive(Debug, Default)]
pub struct Own(Vec<(u64, u64)>);

impl Own {
    pub fn add(&mut self, path: &Path) {
        self.0.extend(std::fs::metadata(path).ok().filter(Metadata::is_file).map(|file| (file.dev(), file.ino())));
    }

    fn has(&self, file: &Metadata) -> bool {
        self.0.contains(&(file.dev(), file.ino()))
    }
}

/// Keeps all threads together below a rate of reading.
#[derive(Debug)]
pub struct Limit {
    bytes_per_second: f64,
    /// When all that was read may have been read at this rate.
    due: Mutex<Instant>,
}

impl Limit {
    /// `bytes_per_second` must be above zero.
    pub fn new(bytes_per_second: f64) -> Self {
        Self { bytes_per_second, due: Mutex::new(Instant::now()) }
    }

    /// Waits as long as it takes to read this much. Time in which nothing was read is not made up for.
    fn pass(&self, bytes: usize) {
        let now = Instant::now();
        let mut due = self.due.lock().unwrap_or_else(PoisonError::into_inner);
        *due = due.max(now) + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
        let wait = *due - now;
        drop(due);
        std::thread::sleep(wait);
    }
}

/// How to scan.
#[derive(Clone, Copy, Debug)]
pub struct Scan<'a> {
    pub engine: &'a Engine,
    pub own: &'a Own,
    pub key: &'a SecretKey,
    /// Keep the secrets themselves in memory, for a report that shows them.
    pub keep_text: bool,
    pub threads: usize,
    pub limit: Option<&'a Limit>,
    pub progress: &'a Progress,
}

impl Scan<'_> {
    /// Scans the files from a key on, and hands each file's item to `sink` in the order of keys.
    ///
    /// `earlier`: items of an earlier scan with the same rules, in order. Files that did not change since are not read again.
    /// An error other than the sink's own means that the source as a whole cannot be read any more.
    pub fn run<E: From<BucketError>>(
        &self,
        source: &Source,
        from: Bound<Key>,
        earlier: impl Iterator<Item = Item> + Send,
        mut sink: impl FnMut(Item) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut earlier = earlier.peekable();
        let jobs = source.list(self.engine.rules(), from).map(|next| {
            next.map(|next| {
                while earlier.next_if(|old| old.key < next.key).is_some() {}
                let old = earlier.next_if(|old| old.key == next.key);
                (next, old)
            })
        });
        let work = |scanner: &mut Scanner<'_>, job| match job {
            Ok((next, old)) => self.file(scanner, source, next, old),
            Err(skipped) => skipped,
        };
        in_order(
            jobs,
            self.threads,
            || self.engine.scanner(),
            work,
            |item| match source.failure().filter(|_| item.skipped.is_some()) {
                Some(failure) => Err(failure.clone().into()),
                None => sink(item),
            },
        )
    }

    /// Finds the secrets of an item again that was stored without them.
    pub fn reveal(&self, scanner: &mut Scanner<'_>, source: &Source, item: &mut Item) {
        let now = Scan { keep_text: true, ..*self }.file(scanner, source, item.key.clone().into(), None);
        for found in &mut item.found {
            let same =
                |new: &&Found| (&new.rule, new.start_line, new.secret) == (&found.rule, found.start_line, found.secret);
            found.text = now.found.iter().find(same).and_then(|new| new.text.clone());
        }
    }

    fn file(&self, scanner: &mut Scanner<'_>, source: &Source, next: Next, old: Option<Item>) -> Item {
        let mut item = Item { version: next.version, ..Item::new(next.key) };
        match self.read(scanner, source, &mut item, old) {
            Ok(Some(unchanged)) => item = unchanged,
            Ok(None) => {}
            Err(error) => {
                item.version = None;
                item.skipped = Some(reason(&error));
            }
        }
        self.progress.files.fetch_add(1, Ordering::Relaxed);
        self.progress.findings.fetch_add(item.found.len() as u64, Ordering::Relaxed);
        item
    }

    /// Reads a file into its item, or returns the old item if the file is what it was.
    fn read(
        &self,
        scanner: &mut Scanner<'_>,
        source: &Source,
        item: &mut Item,
        old: Option<Item>,
    ) -> io::Result<Option<Item>> {
        if let Source::Bucket(objects) = source {
            if let Some(old) = old.filter(|old| old.version.is_some() && old.version == item.version) {
                return Ok(Some(old));
            }
            if item.version.is_none_or(|version| version.size > 0) {
                let mut object = objects.read(&item.key)?;
                item.version = bucket::version(object.tag(), object.size());
                let size = object.size();
                self.content(scanner, None, &mut object, size, item)?;
            }
            return Ok(None);
        }
        let file = File::open(source.path(&item.key))?;
        let metadata = file.metadata()?;
        if self.own.has(&metadata) {
            return Ok(None);
        }
        item.version = version(&metadata);
        if let Some(old) = old.filter(|old| old.version.is_some() && old.version == item.version) {
            return Ok(Some(old));
        }
        self.content(scanner, None, &mut &file, metadata.len(), item)?;
        if version(&file.metadata()?) != item.version {
            item.version = None;
        }
        Ok(None)
    }

    /// Scans a file's content into its item, and that of the files within it.
    pub(crate) fn content(
        &self,
        scanner: &mut Scanner<'_>,
        commit: Option<&str>,
        content: &mut dyn Read,
        size: u64,
        item: &mut Item,
    ) -> io::Result<()> {
        let outer = text::readable(&item.key.0).into_owned();
        archive::open(content, size, &mut |name, content| {
            let path = if name.is_empty() { outer.clone() } else { format!("{outer}!{name}") };
            let place = Place { path: &path, commit };
            // The path of a file that lies in a folder was looked at when it was listed.
            if (commit.is_some() || !name.is_empty()) && self.engine.rules().allow(place) {
                return Ok(());
            }
            let before = item.found.len();
            let mut parts = Parts::new(content, size)?;
            let mut first = true;
            while let Some(part) = parts.next_part()?.filter(|part| !part.text.is_empty()) {
                let mut hits = if std::mem::take(&mut first) { scanner.scan_path(place) } else { Vec::new() };
                // The holes of sparse files are larger than all else in them.
                if part.raw.iter().any(|byte| *byte != 0) {
                    hits.append(&mut scanner.scan(place, &part));
                    hits.append(&mut decode::scan(scanner, place, &part));
                }
                hits.sort_by_key(|hit| hit.start);
                item.found.extend(hits.into_iter().map(|hit| self.found(hit)));
                item.bytes += part.own.len() as u64;
                self.progress.bytes.fetch_add(part.own.len() as u64, Ordering::Relaxed);
                if let Some(limit) = self.limit {
                    limit.pass(part.own.len());
                }
            }
            if !name.is_empty() {
                item.found[before..].iter_mut().for_each(|found| found.member = Some(name.to_owned()));
            }
            Ok(())
        })
    }

    fn found(&self, hit: Hit) -> Found {
        Found {
            rule: self.engine.rules().as_slice()[hit.rule].id.clone(),
            start_line: hit.start_line,
            end_line: hit.end_line,
            start_column: hit.start_column,
            end_column: hit.end_column,
            entropy: hit.entropy,
            secret: self.key.id(&hit.secret),
            member: None,
            commit: None,
            text: self.keep_text.then_some(Text { secret: hit.secret, matched: hit.matched }),
        }
    }
}

/// A file that changed a moment ago may change again without a sign: clocks of file systems are coarse.
const SETTLED: i128 = 2_000_000_000;

fn version(file: &Metadata) -> Option<Version> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).ok()?.as_nanos();
    let changed = file.ctime().checked_mul(1_000_000_000)?.checked_add(file.ctime_nsec())?;
    let settled = i128::try_from(now).ok()? - i128::from(changed) >= SETTLED;
    settled.then_some(Version { inode: file.ino(), size: file.len(), changed })
}
