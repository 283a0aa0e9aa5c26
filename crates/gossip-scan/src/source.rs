//! Where text comes from.

pub mod bucket;
pub mod tree;

use crate::bucket::BucketError;
use crate::item::{Item, Key, Version};
use crate::rules::Rules;
use crate::text;
use bucket::Objects;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use std::ffi::OsStr;
use std::io;
use std::num::NonZero;
use std::ops::{Bound, RangeBounds};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use tree::{Filter, Walk};

/// Files to scan.
#[derive(Debug)]
pub enum Source {
    /// All below a folder.
    Folder(PathBuf, Filter),
    /// These, whose keys are their paths as the user typed them.
    Files(Vec<Key>),
    /// All below a path of a bucket.
    Bucket(Box<Objects>),
}

/// A file to scan.
#[derive(Clone, Debug)]
pub struct Next {
    pub key: Key,
    /// What the listing says of its content. None: only the file itself tells.
    pub version: Option<Version>,
}

impl From<Key> for Next {
    fn from(key: Key) -> Self {
        Self { key, version: None }
    }
}

/// The next file, or what took its place because it cannot be listed.
pub type Listed = Result<Next, Item>;

impl Source {
    pub fn files(paths: &[PathBuf]) -> Self {
        let key = |path: &PathBuf| Key(without_dot(path.as_os_str().as_bytes()).to_vec());
        let mut keys: Vec<Key> = paths.iter().map(key).collect();
        keys.sort();
        keys.dedup();
        Self::Files(keys)
    }

    /// The files from a key on, in order.
    pub fn list<'a>(&'a self, rules: &'a Rules, from: Bound<Key>) -> Box<dyn Iterator<Item = Listed> + Send + 'a> {
        match self {
            Self::Folder(root, filter) => {
                Box::new(Walk::new(root, filter, rules, from).map(|next| next.map(Next::from)))
            }
            Self::Files(keys) => {
                let wanted = move |key: &&Key| {
                    (from.clone(), Bound::Unbounded).contains(*key) && !rules.allow_path(&text::readable(&key.0))
                };
                Box::new(keys.iter().filter(wanted).cloned().map(|key| Ok(key.into())))
            }
            Self::Bucket(objects) => Box::new(objects.list(rules, from)),
        }
    }

    /// Finds a split point between two keys, so that another worker can take the second half.
    pub fn middle(&self, rules: &Rules, from: Bound<Key>, end: Option<&Key>) -> Option<Key> {
        match self {
            Self::Folder(root, filter) => {
                let mut walk = Walk::new(root, filter, rules, from);
                walk.next()?.ok()?;
                walk.middle(end)
            }
            Self::Files(_) => None,
            Self::Bucket(objects) => objects.middle(&from, end),
        }
    }

    /// Where a file is on this machine.
    pub fn path(&self, key: &Key) -> PathBuf {
        let path = Path::new(OsStr::from_bytes(&key.0));
        match self {
            Self::Folder(root, _) => root.join(path),
            Self::Files(_) | Self::Bucket(_) => path.to_owned(),
        }
    }

    /// The one name of a file, however it was reached.
    pub fn place(&self, key: &Key) -> PathBuf {
        if let Self::Bucket(objects) = self {
            return PathBuf::from(OsStr::from_bytes(&objects.display_key(key).0));
        }
        let path = self.path(key);
        path.canonicalize().unwrap_or(path)
    }

    /// Why no more files can be had, if the whole source has failed and not one file.
    pub fn failure(&self) -> Option<&BucketError> {
        let Self::Bucket(objects) = self else { return None };
        objects.bucket().failure()
    }

    /// How many threads keep this machine busy. Those that read a bucket mostly wait for it.
    pub fn threads(&self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        if matches!(self, Self::Bucket(_)) { cores.max(16) } else { cores }
    }

    /// A file's name in a report: as the user would type it.
    pub fn display_key(&self, key: &Key) -> Key {
        let root = match self {
            Self::Folder(root, _) => root,
            Self::Files(_) => return key.clone(),
            Self::Bucket(objects) => return objects.display_key(key),
        };
        let root = without_dot(root.as_os_str().as_bytes());
        match root {
            b"" | b"." => key.clone(),
            _ if root.ends_with(b"/") => Key([root, &key.0].concat()),
            _ => Key([root, b"/", &key.0].concat()),
        }
    }
}

/// Patterns as in a `.gitignore`. They are compared with keys, which have no root.
fn excluded(patterns: &[String]) -> Result<Gitignore, ignore::Error> {
    let mut excluded = GitignoreBuilder::new(".");
    for pattern in patterns {
        excluded.add_line(None, pattern)?;
    }
    excluded.build()
}

fn without_dot(path: &[u8]) -> &[u8] {
    path.strip_prefix(b"./").unwrap_or(path)
}

/// An error in the words of a report.
pub(crate) fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "no permission".into(),
        io::ErrorKind::NotFound => "vanished before it was read".into(),
        _ => error.to_string(),
    }
}
