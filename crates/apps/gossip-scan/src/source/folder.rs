//! Local folders and files.

use super::tree::{Filter, Walk};
use super::{Content, Entry, KeyRange, Listing, Options, Source, Stream, display_prefix, listed_key, without_dot};
use crate::item::{Key, Version};
use crate::rules::{FileContext, Rules};
use crate::text;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Files that belong to the scan and are not scanned: the rules, the baseline and the report.
#[derive(Clone, Debug, Default)]
pub struct OwnFiles(Vec<(u64, u64)>);

impl OwnFiles {
    pub fn add(&mut self, path: &Path) {
        self.0.extend(fs::metadata(path).ok().filter(Metadata::is_file).map(|file| (file.dev(), file.ino())));
    }

    pub fn contains(&self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|file| self.0.contains(&(file.dev(), file.ino())))
    }

    /// Rejects anything but a regular file, because opening a named pipe could block.
    fn open_regular(&self, path: &Path) -> io::Result<Content> {
        if path.metadata()?.is_file() { self.open(path) } else { Err(io::Error::other("it is not a regular file")) }
    }

    fn open(&self, path: &Path) -> io::Result<Content> {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        if self.0.contains(&(metadata.dev(), metadata.ino())) {
            return Ok(Content::File(Stream::empty(), None));
        }
        Ok(Content::File(Stream { reader: Box::new(file), size: metadata.len() }, Version::of_file(&metadata)))
    }
}

/// All files below a folder. Keys are relative paths.
#[derive(Debug)]
pub struct Folder {
    root: PathBuf,
    display_prefix: Vec<u8>,
    filter: Filter,
    own_files: OwnFiles,
}

impl Folder {
    pub fn open(root: &Path, options: &Options) -> io::Result<Self> {
        let display_prefix = if options.relative_names { Vec::new() } else { display_prefix(root) };
        let filter = Filter::new(root, text::readable(&display_prefix).into_owned(), options)?;
        Ok(Self { root: root.to_owned(), display_prefix, filter, own_files: options.own_files.clone() })
    }
}

impl Source for Folder {
    fn name(&self) -> Key {
        canonical(self.root.clone())
    }

    fn list<'a>(&'a self, rules: &'a Rules, range: KeyRange) -> Listing<'a> {
        let walk = Walk::new(&self.root, &self.filter, rules, range.start.clone());
        Box::new(walk.map(|key| key.map(Entry::from)).take_while(move |listed| !range.ends_before(listed_key(listed))))
    }

    fn open(&self, entry: &Entry) -> io::Result<Content> {
        self.own_files.open(&self.root.join(path(&entry.key)))
    }

    fn open_key(&self, key: &Key) -> io::Result<Content> {
        let file = self.root.join(path(key)).canonicalize()?;
        if !file.starts_with(self.root.canonicalize()?) {
            return Err(io::Error::other("it is a link to a file outside the folder"));
        }
        self.own_files.open_regular(&file)
    }

    fn split_point(&self, rules: &Rules, range: &KeyRange) -> Option<Key> {
        let mut walk = Walk::new(&self.root, &self.filter, rules, range.start.clone());
        walk.next()?.ok()?;
        walk.middle(range.end.as_ref())
    }

    fn display_key(&self, key: &Key) -> Key {
        Key([&self.display_prefix[..], &key.0].concat())
    }

    fn canonical_key(&self, key: &Key) -> Key {
        canonical(self.root.join(path(key)))
    }

    fn rule_prefix(&self) -> &str {
        &self.filter.rule_prefix
    }
}

/// Individual files. Keys are their paths as given.
#[derive(Debug)]
pub struct Files {
    keys: Vec<Key>,
    own_files: OwnFiles,
}

impl Files {
    pub fn new(paths: &[PathBuf], options: &Options) -> Self {
        let mut keys: Vec<Key> =
            paths.iter().map(|path| Key(without_dot(path.as_os_str().as_bytes()).into())).collect();
        keys.sort();
        keys.dedup();
        Self { keys, own_files: options.own_files.clone() }
    }
}

impl Source for Files {
    fn name(&self) -> Key {
        Key(b"files".to_vec())
    }

    fn list<'a>(&'a self, rules: &'a Rules, range: KeyRange) -> Listing<'a> {
        let wanted = move |key: &&Key| range.contains(key) && !rules.allow(FileContext::file(&text::readable(&key.0)));
        Box::new(self.keys.iter().filter(wanted).map(|key| Ok(key.clone().into())))
    }

    fn open(&self, entry: &Entry) -> io::Result<Content> {
        self.own_files.open(path(&entry.key))
    }

    fn open_key(&self, key: &Key) -> io::Result<Content> {
        self.own_files.open_regular(path(key))
    }

    fn canonical_key(&self, key: &Key) -> Key {
        canonical(path(key).to_owned())
    }
}

fn path(key: &Key) -> &Path {
    Path::new(OsStr::from_bytes(&key.0))
}

fn canonical(path: PathBuf) -> Key {
    Key(path.canonicalize().unwrap_or(path).into_os_string().into_vec())
}
