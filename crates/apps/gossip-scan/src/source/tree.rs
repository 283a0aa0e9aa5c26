//! Lists the files below a folder in the byte order of their paths, so that a listing can start at any key.

use super::{Options, exclusions, reason};
use crate::git::{self, Repository};
use crate::item::{Item, Key};
use crate::mutants::{self, Mutant};
use crate::rules::{FileContext, Rules};
use crate::text;
use ignore::gitignore::Gitignore;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::ops::Bound;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

/// Decides what a listing excludes.
#[derive(Debug)]
pub(super) struct Filter {
    /// The canonical root.
    root: PathBuf,
    pub(super) rule_prefix: String,
    excluded: Gitignore,
    /// The results folder, if it is below the root.
    results: Option<PathBuf>,
    /// With `--gitignore`, the `.gitignore` files above the root, the outermost first.
    above: Option<Vec<Gitignore>>,
    /// With `--gitignore`, the files that git tracks, relative to the root.
    tracked: BTreeSet<Vec<u8>>,
}

impl Filter {
    pub(super) fn new(root: &Path, rule_prefix: String, options: &Options) -> io::Result<Self> {
        let root = fs::canonicalize(root)?;
        let depth = root.ancestors().position(|folder| folder.join(".git").exists());
        let above = options.gitignore.then(|| {
            let mut above: Vec<_> = root.ancestors().skip(1).take(depth.unwrap_or(0)).map(read_gitignore).collect();
            above.reverse();
            above
        });
        let excluded = exclusions(&options.exclude)?;
        let mut tracked = BTreeSet::new();
        if options.gitignore {
            let nested = git::nested_repositories(&root, |folder| excluded.matched(folder, true).is_ignore());
            let nested = nested.into_iter().map(|(folder, _)| folder).filter(|folder| folder.join(".git").exists());
            for folder in depth.map(|_| root.clone()).into_iter().chain(nested).collect::<BTreeSet<_>>() {
                let git_dir = folder.ancestors().map(|folder| folder.join(".git")).find(|path| path.exists());
                if git_dir.is_some_and(|path| path.is_dir() && !path.join("index").exists()) {
                    continue;
                }
                let files = Repository::open(&folder).and_then(|repository| repository.tracked_files());
                let failed = |error| io::Error::other(format!("--gitignore: {}: {error}", folder.display()));
                let relative = folder.strip_prefix(&root).unwrap_or(&folder);
                let key = |file: &Vec<u8>| relative.join(OsStr::from_bytes(file)).into_os_string().into_vec();
                tracked.extend(files.map_err(failed)?.iter().map(key));
            }
        }
        let results = options.results.as_ref().and_then(|folder| fs::canonicalize(folder).ok());
        let results = results.and_then(|folder| folder.strip_prefix(&root).ok().map(Path::to_owned));
        Ok(Self { root, rule_prefix, excluded, results, above, tracked })
    }

    /// Whether git tracks this file, or any file in this folder.
    fn is_tracked(&self, key: &[u8], is_folder: bool) -> bool {
        let next = self.tracked.range::<[u8], _>((Bound::Included(key), Bound::Unbounded)).next();
        next.is_some_and(|next| if is_folder { next.starts_with(key) } else { next == key })
    }
}

fn read_gitignore(folder: &Path) -> Gitignore {
    let file = folder.join(".gitignore");
    if file.is_file() { Gitignore::new(file).0 } else { Gitignore::empty() }
}

/// Iterates over the files below a root. Symbolic links are not followed.
#[derive(Debug)]
pub(super) struct Walk<'a> {
    root: &'a Path,
    filter: &'a Filter,
    rules: &'a Rules,
    /// Keys before this were listed already, by this worker or another one.
    from: Bound<Key>,
    stack: Vec<Folder>,
    started: bool,
}

#[derive(Debug, Default)]
struct Folder {
    /// The path relative to the root: empty, or with a trailing slash.
    prefix: Vec<u8>,
    names: Vec<u8>,
    /// Each entry's range in `names`, in reverse order.
    entries: Vec<Entry>,
    gitignore: Option<Gitignore>,
    /// git ignores the folder, so only its tracked files are listed.
    is_ignored: bool,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    start: u32,
    len: u16,
    folder: bool,
}

impl<'a> Walk<'a> {
    /// Starts the listing at `from`.
    pub(super) fn new(root: &'a Path, filter: &'a Filter, rules: &'a Rules, from: Bound<Key>) -> Self {
        Self { root, filter, rules, from, stack: Vec::new(), started: false }
    }

    /// A key near the middle of the remaining keys before `end`, estimated from the folders that are open.
    pub(super) fn middle(&self, end: Option<&Key>) -> Option<Key> {
        let left = |folder: &Folder| -> Vec<Key> {
            let keys = folder.entries.iter().rev().map(|entry| Key(folder.key(entry)));
            keys.take_while(|key| end.is_none_or(|end| key < end)).collect()
        };
        let mut best: Vec<Key> = Vec::new();
        for folder in &self.stack {
            let keys = left(folder);
            // An entry of an outer folder usually has more files below it.
            if keys.len() > best.len() && best.len() < 4 {
                best = keys;
            }
        }
        let middle = best.len() / 2;
        (!best.is_empty()).then(|| best.swap_remove(middle))
    }

    fn enter(&mut self, prefix: Vec<u8>) -> Result<(), Item> {
        match self.list(&prefix) {
            Ok(folder) => {
                self.stack.push(folder);
                Ok(())
            }
            Err(error) => Err(Item::unscanned(Key(prefix), reason(&error))),
        }
    }

    fn list(&self, prefix: &[u8]) -> io::Result<Folder> {
        let path = self.root.join(OsStr::from_bytes(prefix));
        let mut folder = Folder { prefix: prefix.to_vec(), ..Folder::default() };
        for entry in fs::read_dir(&path)? {
            let entry = entry?;
            let kind = entry.file_type()?;
            if !kind.is_dir() && !kind.is_file() {
                continue;
            }
            let name = entry.file_name().into_vec();
            let start = u32::try_from(folder.names.len())
                .map_err(|_| io::Error::other("the folder's file names exceed 4 GB in total"))?;
            folder.names.extend_from_slice(&name);
            // With a trailing slash on folders, names sort in path order: `a.c` comes before `a/b`.
            folder.names.extend(kind.is_dir().then_some(b'/'));
            let len = u16::try_from(folder.names.len() - start as usize).map_err(io::Error::other)?;
            folder.entries.push(Entry { start, len, folder: kind.is_dir() });
        }
        let Folder { names, entries, .. } = &mut folder;
        let place = |entry: &Entry| match name(names, entry) {
            name if mutants::is(Mutant::ScanWalksByNames) => name.strip_suffix(b"/").unwrap_or(name),
            name => name,
        };
        entries.sort_unstable_by(|a, b| place(b).cmp(place(a)));
        if self.filter.above.is_some() {
            let path = self.filter.root.join(OsStr::from_bytes(prefix));
            folder.gitignore = Some(read_gitignore(&path));
            folder.is_ignored = !prefix.is_empty() && self.is_ignored(prefix, true);
        }
        Ok(folder)
    }

    fn is_excluded(&self, key: &[u8], is_folder: bool) -> bool {
        let bare = key.strip_suffix(b"/").unwrap_or(key);
        let path = Path::new(OsStr::from_bytes(bare));
        self.rules.allow(FileContext { path: &text::readable(bare), prefix: &self.filter.rule_prefix, commit: None })
            || self.filter.excluded.matched(path, is_folder).is_ignore()
            || self.filter.results.as_deref() == Some(path)
            || (self.is_ignored(key, is_folder) && !self.filter.is_tracked(key, is_folder))
    }

    /// Whether `--gitignore` is set and a pattern matches this entry of the current folder.
    fn is_ignored(&self, key: &[u8], is_folder: bool) -> bool {
        let Some(above) = &self.filter.above else { return false };
        let path = Path::new(OsStr::from_bytes(key.strip_suffix(b"/").unwrap_or(key)));
        if path.ends_with(".git") || self.stack.last().is_some_and(|folder| folder.is_ignored) {
            return true;
        }
        let full = self.filter.root.join(path);
        let inner = self.stack.iter().rev().filter_map(|folder| folder.gitignore.as_ref());
        let verdict =
            inner.chain(above.iter().rev()).map(|list| list.matched(&full, is_folder)).find(|found| !found.is_none());
        verdict.is_some_and(|found| found.is_ignore())
    }

    /// Whether all keys with this folder's prefix precede the start of the listing.
    fn is_passed(&self, key: &[u8], is_folder: bool) -> bool {
        let passed = match &self.from {
            Bound::Unbounded => return false,
            Bound::Included(from) => key < from.0.as_slice(),
            Bound::Excluded(from) => key <= from.0.as_slice(),
        };
        passed && !(is_folder && self.start().is_some_and(|start| start.0.starts_with(key)))
    }

    fn start(&self) -> Option<&Key> {
        match &self.from {
            Bound::Unbounded => None,
            Bound::Included(from) | Bound::Excluded(from) => Some(from),
        }
    }

    /// The item for a folder that cannot be listed, or `None` if it was already reported.
    fn unlisted(&self, skipped: Item) -> Option<Item> {
        match self.start() {
            Some(start) if *start == skipped.key && matches!(self.from, Bound::Excluded(_)) => None,
            // Another shard listed the folder's first part, so the item's key is the start of this listing.
            Some(start) if *start > skipped.key => {
                let folder = text::readable(&skipped.key.0).into_owned();
                let reason = format!("the remaining entries of {folder}: {}", skipped.skipped.unwrap_or_default());
                Some(Item::unscanned(Key([&start.0[..], b"\0"].concat()), reason))
            }
            _ => Some(skipped),
        }
    }
}

impl Folder {
    fn key(&self, entry: &Entry) -> Vec<u8> {
        [self.prefix.as_slice(), name(&self.names, entry)].concat()
    }
}

fn name<'a>(names: &'a [u8], entry: &Entry) -> &'a [u8] {
    &names[entry.start as usize..][..usize::from(entry.len)]
}

impl Iterator for Walk<'_> {
    type Item = Result<Key, Item>;

    /// The next file's path below the root.
    fn next(&mut self) -> Option<Self::Item> {
        if !self.started {
            self.started = true;
            if let Some(skipped) = self.enter(Vec::new()).err().and_then(|skipped| self.unlisted(skipped)) {
                return Some(Err(skipped));
            }
        }
        loop {
            let folder = self.stack.last_mut()?;
            let Some(entry) = folder.entries.pop() else {
                self.stack.pop();
                continue;
            };
            let key = folder.key(&entry);
            if self.is_passed(&key, entry.folder) || self.is_excluded(&key, entry.folder) {
                continue;
            }
            if !entry.folder {
                return Some(Ok(Key(key)));
            }
            if is_git_objects(self.root, &key) {
                let reason = "this is a bare git repository: scan it with --history";
                let skipped = (key == b"objects/").then(|| self.unlisted(Item::unscanned(Key(key), reason.into())));
                if let Some(skipped) = skipped.flatten() {
                    return Some(Err(skipped));
                }
                continue;
            }
            if let Some(skipped) = self.enter(key).err().and_then(|skipped| self.unlisted(skipped)) {
                return Some(Err(skipped));
            }
        }
    }
}

/// Whether a folder is git's object store, which only a history scan can read.
fn is_git_objects(root: &Path, key: &[u8]) -> bool {
    if !key.ends_with(b"objects/") {
        return false;
    }
    let folder: PathBuf = root.join(OsStr::from_bytes(key));
    folder.ends_with("objects") && folder.with_file_name("HEAD").is_file() && folder.with_file_name("refs").is_dir()
}
