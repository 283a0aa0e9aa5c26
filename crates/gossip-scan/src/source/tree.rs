//! Files below a folder, in the byte order of their paths. So a listing can start anywhere, and two workers agree where.

use super::{excluded, reason};
use crate::item::{Item, Key};
use crate::mutants::{self, Mutant};
use crate::rules::Rules;
use crate::text;
use ignore::gitignore::Gitignore;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::ops::Bound;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

/// What a listing leaves out.
#[derive(Debug)]
pub struct Filter {
    /// The root without links and dots: what lists of other folders are compared with.
    root: PathBuf,
    excluded: Gitignore,
    /// A folder that is not part of the source, such as that of the results.
    apart: Option<PathBuf>,
    /// The `.gitignore` files of the folders above the root, the outermost first.
    above: Option<Vec<Gitignore>>,
}

impl Filter {
    /// `exclude`: patterns as in a `.gitignore`. `gitignore`: leave out what git leaves out. `apart`: a folder to leave out.
    pub fn new(root: &Path, exclude: &[String], gitignore: bool, apart: Option<&Path>) -> Result<Self, ignore::Error> {
        let root = fs::canonicalize(root).unwrap_or_else(|_| root.to_owned());
        let above = gitignore.then(|| {
            let repository = root.ancestors().position(|folder| folder.join(".git").exists()).unwrap_or(0);
            let mut above: Vec<_> = root.ancestors().skip(1).take(repository).map(read_gitignore).collect();
            above.reverse();
            above
        });
        let apart =
            apart.and_then(|folder| fs::canonicalize(folder).ok()?.strip_prefix(&root).ok().map(Path::to_owned));
        Ok(Self { excluded: excluded(exclude)?, apart, above, root })
    }
}

fn read_gitignore(folder: &Path) -> Gitignore {
    let file = folder.join(".gitignore");
    if file.is_file() { Gitignore::new(file).0 } else { Gitignore::empty() }
}

/// The files below a root. Links are not followed: what they lead to within the root is listed in its own place.
#[derive(Debug)]
pub struct Walk<'a> {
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
    /// Path below the root, with a slash at the end unless it is the root.
    prefix: Vec<u8>,
    names: Vec<u8>,
    /// Where in `names` each entry is, the next one last.
    entries: Vec<Entry>,
    gitignore: Option<Gitignore>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    start: u32,
    len: u16,
    folder: bool,
}

impl<'a> Walk<'a> {
    /// `from`: where the listing begins.
    pub fn new(root: &'a Path, filter: &'a Filter, rules: &'a Rules, from: Bound<Key>) -> Self {
        Self { root, filter, rules, from, stack: Vec::new(), started: false }
    }

    /// A key that parts what follows from what has been listed, near the middle of what is left before `end`.
    ///
    /// Goes by the names in the folders that are open, and reads no others.
    pub fn middle(&self, end: Option<&Key>) -> Option<Key> {
        let left = |folder: &Folder| -> Vec<Key> {
            let keys = folder.entries.iter().rev().map(|entry| Key(folder.key(entry)));
            keys.take_while(|key| end.is_none_or(|end| key < end)).collect()
        };
        let mut best: Vec<Key> = Vec::new();
        for folder in &self.stack {
            let keys = left(folder);
            // Outer folders have more below each name.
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
            Err(error) => Err(Item { skipped: Some(reason(&error)), ..Item::new(Key(prefix)) }),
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
            let start = u32::try_from(folder.names.len()).map_err(|_| io::Error::other("more than 4 GB of names"))?;
            folder.names.extend_from_slice(&name);
            // The slash makes the order of names the order of paths: `a.c` comes before `a/b`.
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
        }
        Ok(folder)
    }

    /// Whether the listing leaves this out, by the rules or at the user's wish.
    fn leaves_out(&self, key: &[u8], is_folder: bool) -> bool {
        let bare = key.strip_suffix(b"/").unwrap_or(key);
        let path = Path::new(OsStr::from_bytes(bare));
        if self.rules.allow_path(&text::readable(bare)) || self.filter.excluded.matched(path, is_folder).is_ignore() {
            return true;
        }
        if self.filter.apart.as_deref() == Some(path) {
            return true;
        }
        let Some(above) = &self.filter.above else { return false };
        if bare.ends_with(b".git") && (bare.len() == 4 || bare[bare.len() - 5] == b'/') {
            return true;
        }
        let full = self.filter.root.join(path);
        let inner = self.stack.iter().rev().filter_map(|folder| folder.gitignore.as_ref());
        let verdict =
            inner.chain(above.iter().rev()).map(|list| list.matched(&full, is_folder)).find(|found| !found.is_none());
        verdict.is_some_and(|found| found.is_ignore())
    }

    /// Whether all keys that begin like this folder's were listed before.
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

    /// A folder that cannot be listed. None: it was reported before.
    fn unlisted(&self, skipped: Item) -> Option<Item> {
        match self.start() {
            Some(start) if *start == skipped.key && matches!(self.from, Bound::Excluded(_)) => None,
            // Its first part was listed elsewhere, so it is named by where this listing begins.
            Some(start) if *start > skipped.key => {
                let folder = text::readable(&skipped.key.0).into_owned();
                let reason = format!("what follows in {folder}: {}", skipped.skipped.unwrap_or_default());
                Some(Item { skipped: Some(reason), ..Item::new(Key([&start.0[..], b"\0"].concat())) })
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
            if self.is_passed(&key, entry.folder) || self.leaves_out(&key, entry.folder) {
                continue;
            }
            if !entry.folder {
                return Some(Ok(Key(key)));
            }
            if is_git_objects(self.root, &key) {
                continue;
            }
            if let Some(skipped) = self.enter(key).err().and_then(|skipped| self.unlisted(skipped)) {
                return Some(Err(skipped));
            }
        }
    }
}

/// Whether a folder is where git keeps its history, compressed: there is no text in it to read.
fn is_git_objects(root: &Path, key: &[u8]) -> bool {
    if !key.ends_with(b"objects/") {
        return false;
    }
    let folder: PathBuf = root.join(OsStr::from_bytes(key));
    folder.ends_with("objects") && folder.with_file_name("HEAD").is_file() && folder.with_file_name("refs").is_dir()
}
