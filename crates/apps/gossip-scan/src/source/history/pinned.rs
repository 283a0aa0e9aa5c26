//! Turns folders and URLs into a list of repositories with pinned refs.

use super::HistoryOptions;
use crate::git::{Layout, Pins, Remote, Repository, Selection, nested_repositories};
use crate::item::Key;
use crate::order::in_order;
use crate::source::{display_prefix, exclusions, reason};
use crate::text;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

/// How many repositories have their refs read concurrently.
const CONCURRENT_PINS: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedRepository {
    /// The prefix of the repository's paths in a report.
    pub name: Key,
    pub(super) location: Location,
    /// The refs, or the reason why they could not be read.
    pub(super) pins: Result<Pins, String>,
    /// Avoids spawning a git process in a scan of staged changes. Such a scan is never distributed.
    #[serde(skip)]
    pub(super) layout: Option<Layout>,
    #[serde(skip)]
    working_folder: Option<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Location {
    /// An absolute path.
    Folder(Key),
    Url(Remote),
}

impl PinnedRepository {
    pub(super) fn key(&self, suffix: &str) -> Key {
        Key([&self.name.0[..], b"\0", suffix.as_bytes()].concat())
    }

    /// Why the repository cannot be scanned, if that is already known.
    pub fn error(&self) -> Option<&str> {
        self.pins.as_ref().err().map(String::as_str)
    }

    /// With [`HistoryOptions::from_top_folder`], the path of the given folder in the repository. It ends with a slash.
    pub fn working_folder(&self) -> Option<&Path> {
        self.working_folder.as_deref()
    }

    pub fn has_credentials(&self) -> bool {
        matches!(&self.location, Location::Url(remote) if remote.has_credentials())
    }

    fn folder(folder: &Path, pins: Result<Pins, String>) -> Self {
        let absolute = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
        let location = Location::Folder(Key(absolute.into_os_string().into_vec()));
        Self { name: Key(display_prefix(folder)), location, pins, layout: None, working_folder: None }
    }
}

/// Reads a file with one URL or folder on each line. Blank lines and lines that start with `#` are skipped.
pub fn read_list(file: &Path) -> io::Result<Vec<PathBuf>> {
    let bytes = std::fs::read(file)?;
    let text = text::whole(&bytes)?;
    let lines = text.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let paths: Vec<PathBuf> = lines.map(PathBuf::from).collect();
    if paths.is_empty() { Err(io::Error::other("it lists no repositories")) } else { Ok(paths) }
}

enum Candidate {
    Url(Remote),
    /// Any folder in a repository.
    Folder(PathBuf),
    /// The top folder of a repository.
    Root(PathBuf),
    Unreadable(PathBuf, String),
}

/// Pins the refs of the repository at each URL, the repository that contains each folder, and, for a full scan, the repositories
/// below each folder.
///
/// A repository that is specified twice or has several work trees is returned once.
pub fn pin(paths: &[PathBuf], options: &HistoryOptions) -> io::Result<Vec<PinnedRepository>> {
    let excluded = exclusions(&options.exclude)?;
    let mut candidates = Vec::new();
    for path in paths {
        if let Some(remote) = Remote::parse(path) {
            if remote.url().starts_with("s3://") || options.selection == Selection::Staged {
                return Err(io::Error::other(format!("{} is not a folder with a git repository", remote.url())));
            }
            candidates.push(Candidate::Url(remote));
            continue;
        }
        let mut nested = Vec::new();
        if options.selection == Selection::All && path.is_dir() {
            nested = nested_repositories(path, |folder| excluded.matched(folder, true).is_ignore());
        }
        // A folder that only contains repositories need not be inside a repository itself.
        if nested.first().is_none_or(|(first, _)| first != path && has_enclosing_repository(path)) {
            candidates.push(Candidate::Folder(path.clone()));
        }
        candidates.extend(nested.into_iter().map(|(folder, listed)| match listed {
            Ok(()) => Candidate::Root(folder),
            Err(error) => Candidate::Unreadable(folder, reason(&error)),
        }));
    }
    let mut repositories = Vec::new();
    let mut names = HashSet::new();
    let mut identities = HashSet::new();
    let threads = CONCURRENT_PINS.min(candidates.len());
    let work = |(): &mut (), candidate| pin_one(candidate, options);
    let keep = |(pinned, identity): (PinnedRepository, Option<_>)| {
        if names.insert(pinned.name.clone()) && identity.is_none_or(|identity| identities.insert(identity)) {
            repositories.push(pinned);
        }
        Ok::<_, !>(())
    };
    let Ok(()) = in_order(candidates.into_iter(), threads, || (), work, keep);
    Ok(repositories)
}

fn has_enclosing_repository(folder: &Path) -> bool {
    let has_git = |folder: PathBuf| folder.ancestors().any(|ancestor| ancestor.join(".git").exists());
    folder.canonicalize().is_ok_and(has_git) || Repository::open(folder).is_ok()
}

/// The common git directory, the folder within the repository, and the work tree if the selection depends on it.
type Identity = (PathBuf, Vec<u8>, Option<PathBuf>);

fn pin_one(candidate: Candidate, options: &HistoryOptions) -> (PinnedRepository, Option<Identity>) {
    let selection = &options.selection;
    let is_root = matches!(candidate, Candidate::Root(_));
    match candidate {
        Candidate::Url(remote) => {
            let pins = remote.pin().map_err(cannot_read);
            let name = Key(format!("{}/", remote.url().trim_end_matches('/')).into_bytes());
            (PinnedRepository { name, location: Location::Url(remote), pins, layout: None, working_folder: None }, None)
        }
        Candidate::Unreadable(folder, reason) => (PinnedRepository::folder(&folder, Err(reason)), None),
        Candidate::Folder(folder) | Candidate::Root(folder) => match Repository::open(&folder) {
            // git silently skips a damaged repository and selects the enclosing one, so detect that.
            Ok(repository) if is_root && !repository.prefix.is_empty() => {
                (PinnedRepository::folder(&folder, Err("git cannot read the repository: it is damaged".into())), None)
            }
            Ok(mut repository) => {
                let pins = repository.pin(selection).map_err(cannot_read);
                let mut pinned = if options.from_top_folder && !repository.prefix.is_empty() {
                    let prefix = PathBuf::from(OsString::from_vec(std::mem::take(&mut repository.prefix)));
                    let top = folder.join(prefix.components().map(|_| "..").collect::<PathBuf>());
                    let pinned = PinnedRepository::folder(&top, pins);
                    PinnedRepository { name: Key::default(), working_folder: Some(prefix), ..pinned }
                } else {
                    PinnedRepository::folder(&folder, pins)
                };
                pinned.layout = (*selection == Selection::Staged).then(|| repository.layout());
                let work_tree = folder.canonicalize().ok().filter(|_| *selection != Selection::All);
                (pinned, Some((repository.common_dir, repository.prefix, work_tree)))
            }
            Err(error) => (PinnedRepository::folder(&folder, Err(cannot_read(error))), None),
        },
    }
}

fn cannot_read(error: io::Error) -> String {
    format!("git cannot read the repository: {error}")
}
