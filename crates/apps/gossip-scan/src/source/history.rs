//! The history of git repositories, or their staged changes.
//!
//! Each commit is one entry. Its findings are the secrets that it adds relative to its parents, so they never change,
//! and commits can be cached and distributed like files. A repository has these keys:
//!
//! | key | entry |
//! |---|---|
//! | `NAME \0` | its ignore list, warnings about its rules, and its absent submodules |
//! | `NAME \0 POSITION : ID` | a commit, or another object that a ref points to |
//! | `NAME \0 index` | the staged changes |

mod pinned;
mod repository;

pub use pinned::{PinnedRepository, pin, read_list};

use super::{Content, Entry, KeyRange, Listing, Source, exclusions};
use crate::git::Selection;
use crate::item::{Item, Key, hex};
use crate::rules::Rules;
use ignore::gitignore::Gitignore;
use repository::OpenRepository;
use sha2::{Digest, Sha256};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The name of a repository's own rules.
pub const RULES_FILE: &str = ".gitleaks.toml";
/// A repository with fewer remaining commits is not split, because the second worker must clone it again.
const MIN_COMMITS_TO_SPLIT: usize = 1_000;

#[derive(Clone, Debug, Default)]
pub struct HistoryOptions {
    pub selection: Selection,
    /// Scan the staged changes of a folder's whole repository, with paths relative to its top folder.
    pub from_top_folder: bool,
    /// Patterns in `.gitignore` syntax, relative to each repository.
    pub exclude: Vec<String>,
    /// Use each repository's `.gitleaks.toml`, if it has one.
    pub repository_rules: bool,
    /// The file that the scan's default rules came from. It is not loaded again.
    pub default_rules_file: Option<PathBuf>,
    /// Skip lines that contain `gitleaks:allow`.
    pub obey_marks: bool,
}

#[derive(Debug)]
struct Settings {
    options: HistoryOptions,
    excluded: Gitignore,
}

#[derive(Debug)]
pub struct History {
    /// The repositories, sorted by name. A repository stays open while one of its entries exists.
    repositories: Vec<(PinnedRepository, Mutex<Weak<OpenRepository>>)>,
    /// Keeps the most recently used repository open.
    recent: Mutex<Option<Arc<OpenRepository>>>,
    settings: Arc<Settings>,
}

impl History {
    pub fn new(mut repositories: Vec<PinnedRepository>, options: HistoryOptions) -> io::Result<Self> {
        repositories.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Self {
            repositories: repositories.into_iter().map(|pinned| (pinned, Mutex::default())).collect(),
            recent: Mutex::default(),
            settings: Arc::new(Settings { excluded: exclusions(&options.exclude)?, options }),
        })
    }

    fn repository(&self, index: usize) -> io::Result<Arc<OpenRepository>> {
        let (pinned, slot) = &self.repositories[index];
        let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
        let open = slot.upgrade().map_or_else(|| OpenRepository::open(pinned, &self.settings).map(Arc::new), Ok)?;
        *slot = Arc::downgrade(&open);
        *self.recent.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&open));
        Ok(open)
    }

    /// The indexes of the repositories that can have keys in a range.
    fn overlapping(&self, range: &KeyRange) -> std::ops::Range<usize> {
        let first = range.start_key().map_or(&[][..], |start| start.split_repository().0);
        let start = self.repositories.partition_point(|(pinned, _)| pinned.name.0.as_slice() < first);
        let end = self.repositories.partition_point(|(pinned, _)| !range.ends_before(&pinned.key("")));
        start..end.max(start)
    }

    fn list_repository(&self, index: usize, range: KeyRange) -> Listing<'_> {
        let pinned = &self.repositories[index].0;
        let open = match self.repository(index) {
            Ok(open) => open,
            Err(error) => {
                // If the range starts inside the repository, the error item needs a key that no other shard's range
                // contains.
                let start = range.start_key().map(|start| Key([&start.0[..], b"\0"].concat()));
                let key = Some(pinned.key("")).filter(|key| range.contains(key)).or(start).unwrap_or_default();
                return Box::new(std::iter::once(Err(Item::unscanned(key, error.to_string()))));
            }
        };
        let entries = (0..open.entries.len()).map(move |index| {
            let suffix = &open.entries[index];
            Entry { key: pinned.key(suffix), version: open.version(suffix), guard: Some(Arc::clone(&open) as _) }
        });
        Box::new(entries.filter(move |entry| range.contains(&entry.key)).map(Ok))
    }
}

impl Source for History {
    /// Keys contain the repository and the commit id, so results stay valid when the list of repositories changes.
    fn name(&self) -> Key {
        Key(b"git history".to_vec())
    }

    fn list<'a>(&'a self, _: &'a Rules, range: KeyRange) -> Listing<'a> {
        Box::new(self.overlapping(&range).flat_map(move |index| self.list_repository(index, range.clone())))
    }

    fn open(&self, entry: &Entry) -> io::Result<Content> {
        let (name, suffix) = entry.key.split_repository();
        let index = self.repositories.binary_search_by(|(pinned, _)| pinned.name.0.as_slice().cmp(name));
        let open = self.repository(index.map_err(|_| io::ErrorKind::NotFound)?)?;
        Ok(Content::Changes(Box::new(open.changes(&String::from_utf8_lossy(suffix))?)))
    }

    fn split_point(&self, _: &Rules, range: &KeyRange) -> Option<Key> {
        match &self.repositories[self.overlapping(range)] {
            [] => None,
            [(pinned, slot)] => {
                let open = slot.try_lock().ok()?.upgrade()?;
                let keys = open.entries.iter().map(|suffix| pinned.key(suffix));
                let mut keys: Vec<Key> = keys.filter(|key| range.contains(key)).collect();
                (keys.len() >= MIN_COMMITS_TO_SPLIT).then(|| keys.swap_remove(keys.len() / 2))
            }
            several => Some(several[several.len() / 2].0.key("")),
        }
    }

    fn display_key(&self, key: &Key) -> Key {
        let (name, suffix) = key.split_repository();
        Key([name, suffix.rsplit(|byte| *byte == b':').next().unwrap_or_default()].concat())
    }

    fn snapshot(&self) -> String {
        let mut hash = Sha256::new();
        for (pinned, _) in &self.repositories {
            hash.update(format!("{pinned:?}"));
        }
        if let Selection::LogOptions(_) = self.settings.options.selection {
            // These selections are resolved only when a repository is opened. Use a random value, so that no earlier
            // scan is resumed.
            hash.update(rand::random::<[u8; 16]>());
        }
        hex(&hash.finalize())
    }
}
