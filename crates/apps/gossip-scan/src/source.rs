//! Sources of content to scan: folders, buckets and git repositories.
//!
//! To add one, implement [`Source`] in a new module and register it in [`open`].

pub mod bucket;
mod cache;
pub mod folder;
pub mod history;
mod tree;

pub use cache::BlobCache;

use crate::bucket::{Access, Address};
use crate::engine::Engine;
use crate::git::Remote;
use crate::item::{Item, Key, Revision, Version};
use crate::rules::Rules;
use bytes::Bytes;
use folder::OwnFiles;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use std::any::Any;
use std::fmt::Debug;
use std::io::{self, Read};
use std::num::NonZero;
use std::ops::{Bound, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An ordered set of entries to scan. Resuming, splitting and skipping unchanged entries all work through this
/// interface.
pub trait Source: Debug + Sync {
    /// The canonical name under which results are stored. Only runs with the same name are compared.
    fn name(&self) -> Key;

    /// Lists the entries in a range, in key order.
    fn list<'a>(&'a self, rules: &'a Rules, range: KeyRange) -> Listing<'a>;

    fn open(&self, entry: &Entry) -> io::Result<Content>;

    /// Opens an entry that another entry refers to. Fails if a listing would not reach its content.
    fn open_key(&self, key: &Key) -> io::Result<Content> {
        self.open(&key.clone().into())
    }

    /// Suggests a key near the middle of a range, so that another worker can take the second half.
    fn split_point(&self, _rules: &Rules, _range: &KeyRange) -> Option<Key> {
        None
    }

    /// An entry's name in a report.
    fn display_key(&self, key: &Key) -> Key {
        key.clone()
    }

    /// An entry's name, independent of the path by which it was reached.
    fn canonical_key(&self, key: &Key) -> Key {
        self.display_key(key)
    }

    /// The prefix that paths in rules may include, besides the key.
    fn rule_prefix(&self) -> &str {
        ""
    }

    /// Identifies the state of the source that is listed. An interrupted scan resumes at its cursor only if this value has not
    /// changed.
    fn snapshot(&self) -> String {
        String::new()
    }

    /// The error, if the whole source has failed rather than one entry.
    fn failure(&self) -> Option<SourceError> {
        None
    }

    /// The default number of scanning threads.
    fn threads(&self) -> usize {
        cores()
    }
}

/// The whole source cannot be read any more.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct SourceError(pub String);

/// Settings that all sources share.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Patterns in `.gitignore` syntax.
    pub exclude: Vec<String>,
    /// Exclude untracked files that git ignores.
    pub gitignore: bool,
    /// The results folder, which is never scanned.
    pub results: Option<PathBuf>,
    pub access: Access,
    pub own_files: OwnFiles,
    /// Report paths relative to the source rather than as they were given.
    pub relative_names: bool,
}

/// Opens the folder or bucket at `path`.
pub fn open(path: &Path, options: &Options) -> io::Result<Box<dyn Source>> {
    if let Some(address) = Address::parse(path) {
        return Ok(Box::new(bucket::Objects::open(&address, options)?));
    }
    if let Some(remote) = Remote::parse(path) {
        let hint = "use --history for a git repository, or s3://BUCKET/PATH with --endpoint for a bucket";
        return Err(io::Error::other(format!("{}: {hint}", remote.url())));
    }
    Ok(Box::new(folder::Folder::open(path, options)?))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    pub start: Bound<Key>,
    /// The first key after the range.
    pub end: Option<Key>,
}

impl KeyRange {
    pub const ALL: Self = Self { start: Bound::Unbounded, end: None };

    pub fn start_key(&self) -> Option<&Key> {
        match &self.start {
            Bound::Unbounded => None,
            Bound::Included(key) | Bound::Excluded(key) => Some(key),
        }
    }

    pub fn ends_before(&self, key: &Key) -> bool {
        self.end.as_ref().is_some_and(|end| end <= key)
    }

    pub fn contains(&self, key: &Key) -> bool {
        (self.start.as_ref(), Bound::Unbounded).contains(key) && !self.ends_before(key)
    }
}

/// A unit of work: a file, an object or a commit.
#[derive(Clone, Debug)]
pub struct Entry {
    pub key: Key,
    /// `None` if the version is only known after opening the entry.
    pub version: Option<Version>,
    /// Keeps a resource that the entry needs, such as a temporary clone, alive until the entry has been scanned.
    pub guard: Option<Arc<dyn Any + Send + Sync>>,
}

impl From<Key> for Entry {
    fn from(key: Key) -> Self {
        Self { key, version: None, guard: None }
    }
}

/// An entry, or an unscanned item for something that could not be listed.
pub type Listed = Result<Entry, Item>;
pub type Listing<'a> = Box<dyn Iterator<Item = Listed> + Send + 'a>;

pub(crate) fn listed_key(listed: &Listed) -> &Key {
    listed.as_ref().map_or_else(|item| &item.key, |entry| &entry.key)
}

/// An opened entry.
#[allow(missing_debug_implementations)]
pub enum Content {
    /// One file. A missing version means that the next scan must read it again.
    File(Stream, Option<Version>),
    /// Changes to several files. Only the secrets that they add are reported.
    Changes(Box<ChangeSet>),
}

#[allow(missing_debug_implementations)]
pub struct Stream {
    pub reader: Box<dyn Read>,
    pub size: u64,
}

impl Stream {
    fn empty() -> Self {
        Self { reader: Box::new(io::empty()), size: 0 }
    }
}

/// The changes of one commit.
#[derive(Debug)]
pub struct ChangeSet {
    /// The metadata, and the files that are already known to be unreadable.
    pub revision: Revision,
    /// The name under which to report the commit or tag message, and its text.
    pub message: Option<(Key, Vec<u8>)>,
    pub files: Vec<Blob>,
    pub blobs: Box<dyn Blobs>,
    /// Rules that override the scan's rules.
    pub engine: Option<Arc<Engine>>,
    /// See [`Source::rule_prefix`].
    pub rule_prefix: String,
}

/// One version of a file.
#[derive(Clone, Debug)]
pub struct Blob {
    pub path: Key,
    pub id: String,
}

/// The content of a modified file before and after a change.
#[derive(Debug)]
pub struct Versions {
    pub old_id: String,
    pub old: Bytes,
    pub new: Bytes,
}

/// Reads the files of a [`ChangeSet`].
pub trait Blobs: Debug {
    fn open(&self, blob: &Blob) -> io::Result<Stream>;

    /// The versions that a changed file had before, following renames.
    fn previous(&self, blob: &Blob) -> Vec<Blob>;

    /// Returns `None` for a new file, and if a version is too large to be held in memory.
    fn both_versions(&self, blob: &Blob) -> Option<Versions>;

    /// The cache of findings, shared by all change sets that have the same rules.
    fn cache(&self) -> &BlobCache;
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// Compiles `--exclude` patterns. They match paths relative to the source.
pub(crate) fn exclusions(patterns: &[String]) -> io::Result<Gitignore> {
    let invalid = |error| io::Error::other(format!("--exclude: {error}"));
    let mut builder = GitignoreBuilder::new(".");
    for pattern in patterns {
        builder.add_line(None, pattern).map_err(invalid)?;
    }
    builder.build().map_err(invalid)
}

/// The prefix of the names below a folder in a report: empty, or the folder as it was given with a trailing slash.
fn display_prefix(folder: &Path) -> Vec<u8> {
    match without_dot(folder.as_os_str().as_encoded_bytes()) {
        b"" | b"." => Vec::new(),
        folder if folder.ends_with(b"/") => folder.to_vec(),
        folder => [folder, b"/"].concat(),
    }
}

fn without_dot(path: &[u8]) -> &[u8] {
    path.strip_prefix(b"./").unwrap_or(path)
}

/// Describes an error for a report.
pub(crate) fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "no permission".into(),
        io::ErrorKind::NotFound => "vanished before it was read".into(),
        _ => error.to_string(),
    }
}
