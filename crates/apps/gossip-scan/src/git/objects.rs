//! Reads and parses objects, from pack files or through a pool of `git cat-file --batch` processes.

use super::cache::ObjectCache;
use super::pack::Packs;
use super::{Git, cannot_start, object_id, one_line, records, unexpected};
use crate::item::{Commit, from_hex};
use crate::text;
use bytes::Bytes;
use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};

/// Larger objects are buffered in a temporary file.
pub(super) const MAX_IN_MEMORY: u64 = 8 << 20;
const HEAD: &str = "HEAD";
const CACHE_SIZE: usize = 16 << 20;
/// The last second that RFC 3339 can express.
const MAX_TIMESTAMP: u64 = 253_402_300_799;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Blob,
    Tree,
    Commit,
    Tag,
}

#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) kind: Kind,
    pub(crate) size: u64,
    content: Buffer,
}

#[derive(Debug)]
enum Buffer {
    Memory(Bytes),
    Disk(File),
}

impl From<(Kind, Bytes)> for Object {
    fn from((kind, content): (Kind, Bytes)) -> Self {
        Self { kind, size: content.len() as u64, content: Buffer::Memory(content) }
    }
}

impl Object {
    pub(crate) fn into_reader(self) -> Box<dyn Read> {
        match self.content {
            Buffer::Memory(bytes) => Box::new(Cursor::new(bytes)),
            Buffer::Disk(file) => Box::new(file),
        }
    }

    pub(crate) fn into_bytes(self) -> io::Result<Bytes> {
        match self.content {
            Buffer::Memory(bytes) => Ok(bytes),
            Buffer::Disk(mut file) => {
                let mut bytes = Vec::new();
                file.read_to_end(&mut bytes)?;
                Ok(bytes.into())
            }
        }
    }

    /// The content, unless it is too large to be held in memory.
    pub(crate) fn in_memory(&self) -> Option<&Bytes> {
        match &self.content {
            Buffer::Memory(bytes) => Some(bytes),
            Buffer::Disk(_) => None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Objects {
    git: Git,
    idle: Mutex<Vec<Batch>>,
    folder: PathBuf,
    packs: OnceLock<Packs>,
    cache: ObjectCache<String>,
    /// The ids of all local objects. Loaded after the first failure: in a partial clone, some versions of git exit at
    /// each missing object.
    present: OnceLock<Option<HashSet<Vec<u8>>>>,
}

impl Objects {
    /// `folder` is the repository's object store.
    pub(super) fn new(git: Git, folder: PathBuf) -> Self {
        let cache = ObjectCache::new(CACHE_SIZE);
        Self { git, idle: Mutex::default(), folder, packs: OnceLock::new(), cache, present: OnceLock::new() }
    }

    pub(crate) fn read(&self, id: &str) -> io::Result<Object> {
        if let Some(cached) = self.cache.get(id) {
            return Ok(cached.into());
        }
        let packed = from_hex(id).and_then(|id| self.packs.get_or_init(|| Packs::open(&self.folder)).read(&id));
        let object = packed.map_or_else(|| self.fetch(id), |packed| Ok(packed.into()))?;
        if let Some(content) = object.in_memory() {
            self.cache.insert(id.to_owned(), object.kind, content.clone());
        }
        Ok(object)
    }

    /// The tree of `HEAD`, or `None` if the current branch has no commit.
    pub(super) fn head_tree(&self) -> io::Result<Option<String>> {
        let mut batch = self.take_batch()?;
        let head = match batch.request(HEAD) {
            Ok(head) => head,
            Err(error) => return Err(batch.explain(error)),
        };
        lock(&self.idle).push(batch);
        head.map(tree_in).transpose()
    }

    fn take_batch(&self) -> io::Result<Batch> {
        let idle = lock(&self.idle).pop();
        idle.map_or_else(|| Batch::start(&self.git), Ok)
    }

    fn fetch(&self, id: &str) -> io::Result<Object> {
        let missing = || io::Error::other("the object's content is not in this clone");
        let is_absent = |present: &Option<HashSet<Vec<u8>>>| {
            present.as_ref().zip(from_hex(id)).is_some_and(|(present, id)| !present.contains(&id))
        };
        if self.present.get().is_some_and(is_absent) {
            return Err(missing());
        }
        let mut batch = self.take_batch()?;
        match batch.request(id) {
            Ok(object) => {
                lock(&self.idle).push(batch);
                object.ok_or_else(missing)
            }
            Err(_) if is_absent(self.present.get_or_init(|| self.list_present().ok())) => Err(missing()),
            Err(error) => Err(batch.explain(error)),
        }
    }

    fn list_present(&self) -> io::Result<HashSet<Vec<u8>>> {
        let args = ["cat-file", "--batch-all-objects", "--unordered", "--buffer", "--batch-check=%(objectname)"];
        records(&self.git.output(&args)?, b'\n').map(|id| Ok(from_hex(&object_id(id)?).unwrap_or_default())).collect()
    }

    /// A commit's tree. This is faster than parsing the whole commit.
    pub(crate) fn tree_of(&self, commit: &str) -> io::Result<String> {
        tree_in(self.read(commit)?)
    }

    /// Reads a commit or an annotated tag.
    pub(crate) fn record(&self, id: &str) -> io::Result<Record> {
        Record::parse(id, &self.read(id)?.into_bytes()?)
    }
}

fn tree_in(commit: Object) -> io::Result<String> {
    let content = commit.into_bytes()?;
    object_id(records(&content, b'\n').next().and_then(|line| line.strip_prefix(b"tree ")).unwrap_or_default())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Debug)]
struct Batch {
    child: Child,
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
    /// The child's stderr. This is a file rather than a pipe, because git would block on a full pipe.
    stderr: File,
}

impl Batch {
    fn start(git: &Git) -> io::Result<Self> {
        let stderr = tempfile::tempfile()?;
        let mut command = git.command(&["cat-file", "--batch"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr.try_clone()?);
        let mut child = command.spawn().map_err(cannot_start)?;
        let (requests, responses) = child.stdin.take().zip(child.stdout.take()).expect("stdin and stdout are piped");
        Ok(Self { child, requests, responses: BufReader::with_capacity(64 << 10, responses), stderr })
    }

    /// Returns `None` if the object is missing.
    fn request(&mut self, id: &str) -> io::Result<Option<Object>> {
        self.requests.write_all(format!("{id}\n").as_bytes())?;
        let mut header = String::new();
        self.responses.read_line(&mut header)?;
        let invalid = || unexpected(header.as_bytes());
        let (kind, size) = match header.split_whitespace().collect::<Vec<_>>()[..] {
            [name, "missing"] if name == id => return Ok(None),
            [name, "blob", size] if name == id => (Kind::Blob, size),
            [name, "tree", size] if name == id => (Kind::Tree, size),
            [name, "commit", size] if name == id || id == HEAD => (Kind::Commit, size),
            [name, "tag", size] if name == id => (Kind::Tag, size),
            _ => return Err(invalid()),
        };
        let size: u64 = size.parse().map_err(|_| invalid())?;
        let content = if size <= MAX_IN_MEMORY {
            let mut bytes = vec![0; size as usize];
            self.responses.read_exact(&mut bytes)?;
            Buffer::Memory(bytes.into())
        } else {
            let mut file = tempfile::tempfile()?;
            io::copy(&mut self.responses.by_ref().take(size), &mut file)?;
            file.rewind()?;
            Buffer::Disk(file)
        };
        // The final newline. It is missing if the content was truncated.
        self.responses.read_exact(&mut [0])?;
        Ok(Some(Object { kind, size, content }))
    }

    /// Prefers git's own message to the error of a closed pipe.
    fn explain(mut self, error: io::Error) -> io::Error {
        let mut message = Vec::new();
        let read = self.stderr.rewind().and_then(|()| (&self.stderr).take(1_000).read_to_end(&mut message));
        if read.is_ok_and(|length| length > 0) { io::Error::other(one_line(&message)) } else { error }
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        // An error means that the process has already exited.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

/// A commit or an annotated tag.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) summary: Commit,
    /// A commit's tree, or the object that a tag points to.
    pub(crate) target: String,
    pub(crate) parents: Vec<String>,
    pub(crate) message: Vec<u8>,
}

impl Record {
    fn parse(id: &str, content: &[u8]) -> io::Result<Self> {
        let end = memchr::memmem::find(content, b"\n\n").unwrap_or(content.len());
        let message = content.get(end + 2..).unwrap_or_default().to_vec();
        // A signature is the last field, and by far the longest.
        let lines: Vec<&[u8]> =
            records(&content[..end], b'\n').take_while(|line| !line.starts_with(b"gpgsig")).collect();
        let field = |name: &'static str| lines.iter().filter_map(move |line| line.strip_prefix(name.as_bytes()));
        let target = object_id(field("tree ").chain(field("object ")).next().unwrap_or_default())?;
        let parents = field("parent ").map(object_id).collect::<io::Result<_>>()?;
        // Old repositories have malformed author lines, which must not prevent the scan.
        let person = text::readable(field("author ").chain(field("tagger ")).next().unwrap_or_default());
        let (author, rest) = person.split_once('<').unwrap_or((&person, ""));
        let (email, time) = rest.split_once('>').unwrap_or((rest, ""));
        let seconds = time.split_whitespace().next().and_then(|seconds| seconds.parse::<u64>().ok()).unwrap_or(0);
        let date = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.min(MAX_TIMESTAMP));
        let summary = Commit {
            id: id.to_owned(),
            author: author.trim().to_owned(),
            email: email.to_owned(),
            date: humantime::format_rfc3339_seconds(date).to_string(),
            message: text::readable(&message).lines().next().unwrap_or_default().to_owned(),
        };
        Ok(Self { summary, target, parents, message })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..Default::default() })]

        #[test]
        fn a_commit_with_any_author_line_is_parsed(author in "[a<> 9é+-]{0,40}") {
            let content = format!("tree {}\nauthor {author}\n\nfirst\nsecond", "a".repeat(40));
            let record = Record::parse("id", content.as_bytes()).expect("a commit");
            prop_assert_eq!((record.summary.message.as_str(), record.summary.date.len()), ("first", 20));
        }
    }
}
