//! One open repository: its entries, and the changes of each.

use super::pinned::{Location, PinnedRepository};
use super::{RULES_FILE, Settings};
use crate::engine::Engine;
use crate::git::{Change, Kind, Object, Pins, Renames, Repository, Selection, Target};
use crate::item::{Item, Key, Revision, RuleInfo, Version};
use crate::report::{display, ignored};
use crate::rules::Rules;
use crate::source::{Blob, BlobCache, Blobs, ChangeSet, Stream, Versions};
use crate::text;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Cursor};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

const INDEX: &str = "index";
const IGNORE_FILE: &str = ".gitleaksignore";
/// The Git LFS specification limits pointer files to this size.
const MAX_LFS_POINTER: u64 = 1_024;

#[derive(Debug)]
pub(super) struct OpenRepository {
    git: Repository,
    pins: Pins,
    /// The scanned folder, if it is in a work tree.
    folder: Option<PathBuf>,
    /// The key suffixes, sorted.
    pub(super) entries: Vec<String>,
    shallow: BTreeSet<String>,
    /// The repository's own rules.
    engine: Option<Arc<Engine>>,
    /// A hash of the repository settings that affect a commit's findings.
    version: Version,
    settings: Arc<Settings>,
    cache: BlobCache,
    /// Declared last, so that git exits before the clone is deleted.
    _clone: Option<TempDir>,
}

impl OpenRepository {
    pub(super) fn open(pinned: &PinnedRepository, settings: &Arc<Settings>) -> io::Result<Self> {
        let selection = &settings.options.selection;
        let mut pins = pinned.pins.clone().map_err(io::Error::other)?;
        let (git, folder, clone) = match &pinned.location {
            Location::Folder(folder) => {
                let git = pinned
                    .layout
                    .clone()
                    .map_or_else(|| Repository::open(path(&folder.0)), |layout| Ok(layout.into()))?;
                let folder = git.has_work_tree.then(|| path(&folder.0).to_owned());
                (git, folder, None)
            }
            Location::Url(remote) => {
                let (git, clone) = remote.mirror(&pins)?;
                if *selection != Selection::All {
                    pins = git.pin(selection)?;
                }
                (git, None, Some(clone))
            }
        };
        let mut entries = vec![String::new()];
        if *selection != Selection::Staged {
            entries.extend(git.select(&pins, selection)?.iter().map(|(position, id)| format!("{position:016x}:{id}")));
        } else if folder.is_some() {
            entries.push(INDEX.to_owned());
        } else {
            return Err(io::Error::other("the repository has no work tree, so nothing can be staged"));
        }
        let mut this = Self {
            shallow: git.shallow_commits()?,
            git,
            pins,
            folder,
            entries,
            engine: None,
            version: Version::of_tag(b"", 0),
            settings: Arc::clone(settings),
            cache: BlobCache::default(),
            _clone: clone,
        };
        let rules = this.read_rules().map_err(|error| io::Error::other(format!("cannot load its rules: {error:#}")))?;
        if let Some(rules) = rules {
            this.engine = Some(Arc::new(Engine::new(rules, settings.options.obey_marks).map_err(io::Error::other)?));
        }
        let json = this.engine.as_ref().map_or("", |engine| engine.rules().json());
        this.version = Version::of_tag(&[&this.git.prefix[..], b"\0", json.as_bytes()].concat(), 0);
        Ok(this)
    }

    /// Reads a settings file from the scanned folder, or from `HEAD` if there is no work tree.
    fn read_file(&self, name: &Path) -> io::Result<Option<Vec<u8>>> {
        match (&self.folder, &self.pins.head) {
            (Some(folder), _) => folder.join(name).is_file().then(|| std::fs::read(folder.join(name))).transpose(),
            (None, Some(head)) => self.git.file(head, name.as_os_str().as_bytes()),
            (None, None) => Ok(None),
        }
    }

    fn read_rules(&self) -> anyhow::Result<Option<Rules>> {
        let options = &self.settings.options;
        let default = options.default_rules_file.as_ref().and_then(|file| file.canonicalize().ok());
        let is_default = default.is_some() && self.folder.as_ref().map(|folder| folder.join(RULES_FILE)) == default;
        if !options.repository_rules || is_default || self.read_file(Path::new(RULES_FILE))?.is_none() {
            return Ok(None);
        }
        let read = |name: &Path| self.read_file(name)?.ok_or_else(|| io::ErrorKind::NotFound.into());
        Ok(Some(Rules::read_with(Path::new(RULES_FILE), &read)?))
    }

    /// The version of an entry whose findings can be reused.
    pub(super) fn version(&self, suffix: &str) -> Option<Version> {
        suffix.split_once(':').filter(|(_, id)| !self.shallow.contains(*id)).map(|_| self.version)
    }

    /// A path relative to the scanned folder. Returns `None` if it is outside that folder or excluded.
    fn relative(&self, full: &[u8]) -> Option<Key> {
        let relative = full.strip_prefix(self.git.prefix.as_slice())?;
        let bare = path(relative.strip_suffix(b"/").unwrap_or(relative));
        let bare = bare.strip_prefix("/").unwrap_or(bare);
        let is_excluded = self.settings.excluded.matched_path_or_any_parents(bare, relative.ends_with(b"/"));
        (!is_excluded.is_ignore()).then(|| Key(relative.to_vec()))
    }

    pub(super) fn changes(self: &Arc<Self>, suffix: &str) -> io::Result<ChangeSet> {
        let mut revision = Revision::default();
        let mut message = None;
        let mut diff = Diff::new(self);
        match suffix.split_once(':') {
            None if suffix == INDEX => diff.compare(Target::Index, self.git.index_parents()?)?,
            None => revision = self.describe()?,
            Some((_, id)) => match self.git.objects().read(id)?.kind {
                Kind::Commit => {
                    let commit = self.git.objects().record(id)?;
                    let parents = self.parent_trees(id, &commit.parents, &mut revision)?;
                    diff.compare(Target::Tree(commit.target), parents)?;
                    let prefix = &self.git.prefix;
                    if prefix.is_empty() || diff.changes.iter().any(|change| change.path.starts_with(prefix)) {
                        message = Some((Key(b"(commit message)".to_vec()), commit.message));
                    }
                    revision.commit = Some(commit.summary);
                }
                Kind::Tag => {
                    let tag = self.git.objects().record(id)?;
                    message = self.git.prefix.is_empty().then(|| (Key(b"(tag message)".to_vec()), tag.message));
                    revision.commit = Some(tag.summary);
                }
                Kind::Tree => diff.compare(Target::Tree(id.to_owned()), Vec::new())?,
                Kind::Blob => {
                    let path = format!("(blob {id})").into_bytes();
                    diff.changes.push(Change::new(path, Ok(id.to_owned())));
                }
            },
        }
        // A full scan includes the submodules themselves.
        if self.settings.options.selection != Selection::All {
            for Key(path) in diff.submodules.iter().filter_map(|path| self.relative(path)) {
                let path = text::readable(&path);
                revision.warnings.push(format!("{path}: this submodule changed: scan its new commits separately"));
            }
        }
        let mut files = Vec::new();
        for change in &diff.changes {
            // Report an unreadable tree if it is an ancestor of the scanned folder.
            let is_above = change.id.is_err() && self.git.prefix.starts_with(&change.path);
            let Some(path) = self.relative(&change.path).or(is_above.then(Key::default)) else { continue };
            match &change.id {
                Ok(id) => files.push(Blob { path, id: id.clone() }),
                Err(reason) => revision.files.push(Item::unscanned(path, reason.clone())),
            }
        }
        let rule_prefix = text::readable(&self.git.prefix).into_owned();
        Ok(ChangeSet { revision, message, files, blobs: Box::new(diff), engine: self.engine.clone(), rule_prefix })
    }

    /// The trees to compare a commit with. Records the gap if a shallow clone lacks a parent.
    fn parent_trees(&self, id: &str, parents: &[String], revision: &mut Revision) -> io::Result<Vec<String>> {
        let first_only = matches!(&self.settings.options.selection,
            Selection::LogOptions(options) if options.iter().any(|option| option == "--first-parent"));
        let mut trees = Vec::new();
        for parent in parents.iter().take(if first_only { 1 } else { usize::MAX }) {
            let is_listed = || self.entries.iter().any(|entry| entry.ends_with(parent.as_str()));
            if !self.shallow.contains(id) || is_listed() || self.git.is_excluded(parent, &self.pins) {
                trees.push(self.git.objects().tree_of(parent)?);
            } else {
                let reason = "this shallow clone lacks the earlier history: run git fetch --unshallow";
                revision.files.push(Item::unscanned(Key::default(), reason.into()));
            }
        }
        Ok(trees)
    }

    /// Builds the repository's first entry, which carries its ignore list and warnings.
    fn describe(&self) -> io::Result<Revision> {
        let read = |name: &Path| self.read_file(name)?.map(|bytes| text::whole(&bytes).map(String::from)).transpose();
        let mut revision = Revision { ignore_list: read(Path::new(IGNORE_FILE))?, ..Revision::default() };
        let top: PathBuf = path(&self.git.prefix).components().map(|_| "..").collect();
        if !self.git.prefix.is_empty()
            && let Some(list) = read(&top.join(IGNORE_FILE))?
        {
            let own = revision.ignore_list.unwrap_or_default();
            let inherited = ignored::lines_below(&list, &display::path(&self.git.prefix));
            revision.ignore_list = Some(format!("{own}\n{inherited}"));
        }
        if let Some(engine) = &self.engine {
            revision.warnings.clone_from(&engine.rules().warnings);
            // The report needs these rules to detect unknown rule ids in the ignore list.
            let list = revision.ignore_list.as_deref().unwrap_or_default();
            let is_listed = |rule: &RuleInfo| rule.ids().any(|id| list.contains(&format!(":{id}:")));
            revision.rules = engine.rules().infos().into_iter().filter(is_listed).collect();
        }
        if !self.git.prefix.is_empty() {
            let folder = text::readable(&self.git.prefix);
            revision.warnings.push(format!(".: only the folder {folder} is scanned, not the rest of its repository"));
        }
        if let (Selection::All, Some(head)) = (&self.settings.options.selection, &self.pins.head) {
            for submodule in self.git.submodules(head)? {
                let Some(key) = self.relative(&[&submodule[..], b"/"].concat()) else { continue };
                if !self.folder.as_ref().is_some_and(|folder| folder.join(path(&key.0)).join(".git").exists()) {
                    let reason = "this submodule is not checked out: check it out, or scan its URL and --exclude it";
                    revision.files.push(Item::unscanned(key, reason.into()));
                }
            }
        }
        Ok(revision)
    }

    /// Opens a blob, or the Git LFS object that it points to.
    fn open_blob(&self, object: Object) -> io::Result<Stream> {
        let size = object.size;
        if size >= MAX_LFS_POINTER {
            return Ok(Stream { reader: object.into_reader(), size });
        }
        let content = object.into_bytes()?;
        let Some(oid) = lfs_oid(&content) else { return Ok(Stream { reader: Box::new(Cursor::new(content)), size }) };
        let file = File::open(self.git.common_dir.join("lfs/objects").join(&oid[..2]).join(&oid[2..4]).join(oid))
            .map_err(|_| {
                io::Error::other("the file's Git LFS content is not in this clone: run git lfs fetch --all")
            })?;
        Ok(Stream { size: file.metadata()?.len(), reader: Box::new(file) })
    }
}

fn path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// The object id in a Git LFS pointer file. A file with other lines is not a pointer.
fn lfs_oid(content: &[u8]) -> Option<&str> {
    let mut lines = std::str::from_utf8(content).ok()?.lines().filter(|line| !line.starts_with("ext-"));
    lines.next().filter(|line| *line == "version https://git-lfs.github.com/spec/v1")?;
    let oid = lines.next()?.strip_prefix("oid sha256:")?;
    lines.next()?.strip_prefix("size ")?.parse::<u64>().ok()?;
    (lines.all(str::is_empty) && oid.len() == 64 && oid.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(oid)
}

/// The changes of one entry.
#[derive(Debug)]
struct Diff {
    repository: Arc<OpenRepository>,
    target: Target,
    /// Each parent's tree. Renames are detected on demand, because only files with findings need them.
    parents: Vec<(String, OnceCell<Renames>)>,
    /// The changed files, sorted by path.
    changes: Vec<Change>,
    /// The paths of the submodules that point to another commit.
    submodules: Vec<Vec<u8>>,
    /// A blob that was read but is too large for the object cache, and its id.
    uncached: RefCell<Option<(String, Object)>>,
}

impl Diff {
    fn new(repository: &Arc<OpenRepository>) -> Self {
        Self {
            repository: Arc::clone(repository),
            target: Target::Index,
            parents: Vec::new(),
            changes: Vec::new(),
            submodules: Vec::new(),
            uncached: RefCell::default(),
        }
    }

    fn compare(&mut self, target: Target, parents: Vec<String>) -> io::Result<()> {
        let changes = self.repository.git.changes(&target, &parents)?;
        let (submodules, files): (Vec<_>, _) = changes.into_iter().partition(|change| change.is_submodule);
        self.changes = files;
        self.submodules = submodules.into_iter().map(|change| change.path).collect();
        self.parents = parents.into_iter().map(|tree| (tree, OnceCell::new())).collect();
        self.target = target;
        Ok(())
    }

    fn change(&self, blob: &Blob) -> Option<&Change> {
        let full = [&self.repository.git.prefix[..], &blob.path.0].concat();
        Some(&self.changes[self.changes.binary_search_by(|change| change.path.cmp(&full)).ok()?])
    }
}

impl Blobs for Diff {
    fn open(&self, blob: &Blob) -> io::Result<Stream> {
        let object = match self.uncached.take() {
            Some((id, object)) if id == blob.id => object,
            _ => self.repository.git.objects().read(&blob.id)?,
        };
        self.repository.open_blob(object)
    }

    fn both_versions(&self, blob: &Blob) -> Option<Versions> {
        let objects = self.repository.git.objects();
        let previous = self.change(blob)?.previous.iter().flatten().next()?;
        // A smaller blob may be a Git LFS pointer.
        let read = |id: &str| objects.read(id).ok().filter(|object| object.size >= MAX_LFS_POINTER);
        let object = read(&blob.id)?;
        let Some(new) = object.in_memory() else {
            self.uncached.replace(Some((blob.id.clone(), object)));
            return None;
        };
        Some(Versions { old_id: previous.clone(), old: read(previous)?.in_memory()?.clone(), new: new.clone() })
    }

    fn cache(&self) -> &BlobCache {
        &self.repository.cache
    }

    fn previous(&self, blob: &Blob) -> Vec<Blob> {
        let git = &self.repository.git;
        let Some(change) = self.change(blob) else { return Vec::new() };
        let version = |(id, (tree, renames)): (&Option<String>, &(String, OnceCell<Renames>))| {
            if let Some(id) = id {
                return Some(Blob { path: blob.path.clone(), id: id.clone() });
            }
            // Without rename information the file counts as new, which can only add findings.
            let (path, id) =
                renames.get_or_init(|| git.renames(&self.target, tree).unwrap_or_default()).get(&change.path)?;
            Some(Blob { path: self.repository.relative(path)?, id: id.clone() })
        };
        change.previous.iter().zip(&self.parents).filter_map(version).collect()
    }
}
