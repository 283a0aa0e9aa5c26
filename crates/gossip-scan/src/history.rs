//! The history of a git repository: each version of each file once, and the commit that brought a secret in.
//!
//! git itself reads the repository: its own program knows every format that one can have.

use crate::engine::Scanner;
use crate::item::{Commit, Item, Key, SecretId};
use crate::order::in_order;
use crate::scan::Scan;
use crate::source::reason;
use crate::text;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// A larger version of a file waits on disk and not in memory until it is scanned.
const MOST_IN_MEMORY: u64 = 8 << 20;
/// The limit on versions that were requested from git but not yet read.
const MOST_ASKED: usize = 1_000;

#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("cannot run git: {0}")]
    Start(io::Error),
    #[error("git cannot read {path}: {words}", path = .0.display(), words = .1)]
    Git(PathBuf, String),
    #[error("unexpected output from git: {0}")]
    Answer(String),
    #[error("cannot read the output of git: {0}")]
    Pipe(#[from] io::Error),
}

/// Finds the repositories that a user means by a folder: the one in which it lies, else all below it.
///
/// A repository with several working folders comes once, and so does one that two folders name.
#[derive(Debug, Default)]
pub struct Repositories {
    /// Where git keeps each, and the folder within it.
    seen: HashSet<Vec<u8>>,
}

impl Repositories {
    pub fn of(&mut self, folder: &Path) -> Result<Vec<PathBuf>, HistoryError> {
        let failed = match self.add(folder) {
            Ok(is_new) => return Ok(is_new.then(|| folder.to_owned()).into_iter().collect()),
            Err(failed) => failed,
        };
        let (mut found, mut open, mut is_any) = (Vec::new(), vec![folder.to_owned()], false);
        while let Some(folder) = open.pop() {
            let is_bare = ["HEAD", "objects", "refs"].iter().all(|name| folder.join(name).exists());
            if is_bare || folder.join(".git").exists() {
                is_any = true;
                // One that git cannot read is for the scan to tell.
                found.extend(self.add(&folder).unwrap_or(true).then(|| folder.clone()));
            }
            // Nor could git read a repository in a folder that is closed to us.
            let Some(entries) = std::fs::read_dir(&folder).ok().filter(|_| !is_bare) else { continue };
            let inner = |entry: &std::fs::DirEntry| {
                entry.file_name() != ".git" && entry.file_type().is_ok_and(|kind| kind.is_dir())
            };
            let mut inner: Vec<PathBuf> = entries.flatten().filter(inner).map(|entry| entry.path()).collect();
            // In order, so that of two working folders the same one is named each time.
            inner.sort_by(|a, b| b.cmp(a));
            open.append(&mut inner);
        }
        found.sort();
        if is_any { Ok(found) } else { Err(failed) }
    }

    /// Returns whether this one is new.
    fn add(&mut self, folder: &Path) -> Result<bool, HistoryError> {
        let question = ["rev-parse", "--path-format=absolute", "--git-common-dir", "--show-prefix"];
        let answer = git(folder).args(question).stdin(Stdio::null()).output().map_err(HistoryError::Start)?;
        if !answer.status.success() {
            let words = String::from_utf8_lossy(&answer.stderr).trim().to_owned();
            return Err(HistoryError::Git(folder.to_owned(), words));
        }
        Ok(self.seen.insert(answer.stdout))
    }
}

/// Scans all versions that any branch, tag or stash reaches. Returns the files that had secrets, by path.
///
/// A secret that stays in a file through many versions is found once, with the first commit that has it there. So is each copy of it.
pub fn scan(scan: &Scan<'_>, repository: &Path) -> Result<Vec<Item>, HistoryError> {
    let mut versions = Versions::start(repository)?;
    let work = |scanner: &mut Scanner<'_>, next: Result<Version, HistoryError>| {
        next.map(|version| version.scan(scan, scanner))
    };
    let mut files = BTreeMap::<Key, Item>::new();
    // How many copies of a secret one version has had at most.
    let mut seen = HashMap::<(Key, String, SecretId), u32>::new();
    in_order(
        versions.by_ref(),
        scan.threads,
        || scan.engine.scanner(),
        work,
        |item| {
            let mut item: Item = item?;
            let mut here = HashMap::<(String, SecretId), u32>::new();
            item.found.retain(|found| {
                let copies = here.entry((found.rule.clone(), found.secret)).or_default();
                let most = seen.entry((item.key.clone(), found.rule.clone(), found.secret)).or_default();
                *copies += 1;
                let is_new = *copies > *most;
                *most = (*most).max(*copies);
                is_new
            });
            if item.is_clean() {
                return Ok(());
            }
            let file = files.entry(item.key.clone()).or_insert_with(|| Item::new(item.key));
            file.found.append(&mut item.found);
            file.skipped = file.skipped.take().or(item.skipped);
            Ok::<_, HistoryError>(())
        },
    )?;
    versions.finish()?;
    Ok(files.into_values().collect())
}

/// One version of a file, with the first commit that has it.
struct Version {
    path: Vec<u8>,
    commit: Arc<Commit>,
    content: Content,
}

enum Content {
    /// A partial clone has the name only.
    Missing,
    Memory(Vec<u8>),
    Disk(std::fs::File),
}

impl Version {
    fn scan(self, scan: &Scan<'_>, scanner: &mut Scanner<'_>) -> Item {
        let mut item = Item::new(Key(self.path));
        let id = Some(self.commit.id.as_str());
        let read = match self.content {
            Content::Missing => Err(io::Error::other("its content is not in this clone")),
            Content::Memory(bytes) => scan.content(scanner, id, &mut &bytes[..], bytes.len() as u64, &mut item),
            Content::Disk(mut file) => scan.content(scanner, id, &mut file, MOST_IN_MEMORY, &mut item),
        };
        item.skipped = read.err().map(|error| format!("in commit {}: {}", self.commit.id, reason(&error)));
        for found in &mut item.found {
            found.commit = Some(Arc::clone(&self.commit));
        }
        scan.progress.files.fetch_add(1, Ordering::Relaxed);
        scan.progress.findings.fetch_add(item.found.len() as u64, Ordering::Relaxed);
        item
    }
}

/// What we know about a version before git sends its content.
struct Announced {
    id: String,
    path: Vec<u8>,
    commit: Arc<Commit>,
}

/// All versions of all files, the oldest commit first.
struct Versions {
    repository: PathBuf,
    log: Child,
    contents: Child,
    announced: Receiver<io::Result<Announced>>,
    answers: BufReader<ChildStdout>,
    failed: bool,
}

fn git(repository: &Path) -> Command {
    let mut git = Command::new("git");
    git.arg("--no-pager").arg("-C").arg(repository).args(["-c", "log.showRoot=true", "-c", "core.fsmonitor=false"]);
    // A clone without all contents must not fetch them now: a scan sends nothing anywhere.
    git.env("GIT_NO_LAZY_FETCH", "1").env("GIT_OPTIONAL_LOCKS", "0").stderr(Stdio::piped()).stdout(Stdio::piped());
    git
}

impl Versions {
    fn start(repository: &Path) -> Result<Self, HistoryError> {
        let mut log = git(repository)
            .args(["log", "--all", "--reverse", "--raw", "-z", "--no-abbrev", "--no-renames", "--diff-filter=d"])
            // Of a folder within a repository: what it has, by the names that it has there.
            .arg("--relative")
            // Against the first parent, so that what a merge itself changed is seen, too.
            .args(["--diff-merges=first-parent", "--format=format:%x01%H%x02%an%x02%ae%x02%ad%x02%s"])
            // The same moment looks the same, wherever the author was.
            .args(["--date=format-local:%Y-%m-%dT%H:%M:%SZ"])
            .env("TZ", "UTC")
            .stdin(Stdio::null())
            .spawn()
            .map_err(HistoryError::Start)?;
        let mut contents =
            git(repository).args(["cat-file", "--batch"]).stdin(Stdio::piped()).spawn().map_err(HistoryError::Start)?;
        let gone = || HistoryError::Answer("a pipe is missing".into());
        let listing = BufReader::new(log.stdout.take().ok_or_else(gone)?);
        let wanted = contents.stdin.take().ok_or_else(gone)?;
        let answers = BufReader::with_capacity(64 << 10, contents.stdout.take().ok_or_else(gone)?);
        let (sender, announced) = sync_channel(MOST_ASKED);
        std::thread::spawn(move || announce(listing, wanted, &sender));
        Ok(Self { repository: repository.to_owned(), log, contents, announced, answers, failed: false })
    }

    fn version(&mut self, announced: Announced) -> Result<Version, HistoryError> {
        let mut head = String::new();
        self.answers.read_line(&mut head)?;
        if head.trim_end().ends_with(" missing") {
            return Ok(Version { path: announced.path, commit: announced.commit, content: Content::Missing });
        }
        let size = head.trim_end().strip_prefix(&announced.id).and_then(|rest| rest.strip_prefix(" blob "));
        let size: u64 = size.and_then(|size| size.parse().ok()).ok_or_else(|| HistoryError::Answer(head.clone()))?;
        let mut content = self.answers.by_ref().take(size);
        let content = if size <= MOST_IN_MEMORY {
            let mut bytes = Vec::with_capacity(usize::try_from(size).unwrap_or(0));
            content.read_to_end(&mut bytes)?;
            Content::Memory(bytes)
        } else {
            let mut file = tempfile::tempfile()?;
            io::copy(&mut content, &mut file)?;
            file.rewind()?;
            Content::Disk(file)
        };
        self.answers.read_exact(&mut [0])?;
        Ok(Version { path: announced.path, commit: announced.commit, content })
    }

    /// Whether git read everything.
    fn finish(mut self) -> Result<(), HistoryError> {
        for child in [&mut self.log, &mut self.contents] {
            let mut words = String::new();
            if let Some(mut stderr) = child.stderr.take() {
                stderr.read_to_string(&mut words)?;
            }
            if !child.wait()?.success() {
                return Err(HistoryError::Git(self.repository.clone(), words.trim().to_owned()));
            }
        }
        Ok(())
    }
}

impl Iterator for Versions {
    type Item = Result<Version, HistoryError>;

    fn next(&mut self) -> Option<Self::Item> {
        // After an error it is unknown where the next answer begins.
        if self.failed {
            return None;
        }
        let next = match self.announced.recv().ok()? {
            Ok(announced) => self.version(announced),
            Err(error) => Err(error.into()),
        };
        self.failed = next.is_err();
        Some(next)
    }
}

impl Drop for Versions {
    fn drop(&mut self) {
        for child in [&mut self.log, &mut self.contents] {
            // Git has exited, or the rest of its output is not needed.
            _ = child.kill();
            _ = child.wait();
        }
    }
}

/// Asks for each version that the log names for the first time.
fn announce(mut listing: impl BufRead, mut wanted: ChildStdin, sender: &SyncSender<io::Result<Announced>>) {
    let mut seen = HashSet::<[u8; 32]>::new();
    let mut commit = Arc::new(Commit::default());
    let mut field = Vec::new();
    let mut next = |field: &mut Vec<u8>| -> io::Result<bool> {
        field.clear();
        let read = listing.read_until(0, field)?;
        field.truncate(field.strip_suffix(b"\0").map_or(field.len(), <[u8]>::len));
        Ok(read > 0)
    };
    let mut step = || -> io::Result<bool> {
        if !next(&mut field)? {
            return Ok(false);
        }
        let mut entry = field.as_slice();
        if let Some(head) = entry.strip_prefix(b"\x01") {
            let end = memchr::memchr(b'\n', head).unwrap_or(head.len());
            commit = Arc::new(read_commit(&head[..end]));
            entry = head.get(end + 1..).unwrap_or_default();
        }
        let Some((mode, id)) = read_entry(entry) else { return Ok(true) };
        next(&mut field)?;
        // Files only: no links, no commits of other repositories.
        if mode.starts_with("100") && seen.insert(short(&id)) {
            let announced = Announced { id, path: field.clone(), commit: Arc::clone(&commit) };
            writeln!(wanted, "{}", announced.id)?;
            return Ok(sender.send(Ok(announced)).is_ok());
        }
        Ok(true)
    };
    loop {
        match step() {
            Ok(true) => {}
            Ok(false) => return,
            // The receiver may be gone.
            Err(error) => {
                _ = sender.send(Err(error));
                return;
            }
        }
    }
}

/// An object's id takes 20 or 32 bytes; as text it would take twice that.
fn short(id: &str) -> [u8; 32] {
    let mut bytes = [0; 32];
    let digits = crate::item::from_hex(id).unwrap_or_default();
    bytes[..digits.len().min(32)].copy_from_slice(&digits[..digits.len().min(32)]);
    bytes
}

/// The new mode and id of a line such as `:100644 100644 0123 4567 M`.
fn read_entry(entry: &[u8]) -> Option<(String, String)> {
    let mut words = std::str::from_utf8(entry).ok()?.strip_prefix(':')?.split(' ');
    let (_, mode, _, id) = (words.next()?, words.next()?, words.next()?, words.next()?);
    Some((mode.to_owned(), id.to_owned()))
}

fn read_commit(head: &[u8]) -> Commit {
    let text = text::readable(head);
    let mut fields = text.splitn(5, '\x02').map(str::to_owned);
    let mut next = || fields.next().unwrap_or_default();
    Commit { id: next(), author: next(), email: next(), date: next(), message: next() }
}
