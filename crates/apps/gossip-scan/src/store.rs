//! Stores results in a folder or bucket. Every write is atomic and durable.

mod folder;

pub(crate) use folder::HALF;
pub use folder::{FileSystem, Folder, NewFile};

use crate::bucket::{Access, Address, Bucket, BucketError, MAX_PAGE, Precondition};
use crate::item::Item;
use crate::page::{Durable, Header, PageError, PageName, Written};
use crate::private::SHARED_FOLDER;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

/// The limit on a page's size.
const LARGEST: u64 = 1 << 30;
/// How many compressed bytes to read to get a page's header.
const HEAD: u64 = 16 << 10;
/// How many pages are requested from a bucket concurrently.
const AT_ONCE: usize = 16;

/// Where results are stored.
#[derive(Clone, Debug)]
pub enum StoreLocation {
    Folder(Folder),
    /// A bucket, and a path within it.
    Bucket(Bucket, String),
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(folder) => folder.path().display().fmt(f),
            Self::Bucket(bucket, path) => write!(f, "s3://{}/{path}", bucket.name()),
        }
    }
}

/// An object's ETag when it was read, or `None` if it did not exist.
pub(crate) type ObservedETag = Option<String>;

impl StoreLocation {
    /// Opens a folder or bucket, without creating it.
    pub fn open(path: &Path, access: &Access) -> io::Result<Self> {
        match Address::parse(path) {
            Some(address) => Ok(Self::Bucket(Bucket::open(&address.bucket, access)?, address.path)),
            None => Ok(Self::Folder(Folder::local(path.to_owned()))),
        }
    }

    /// Creates a missing folder with the permissions `mode`.
    pub fn make(&self, mode: u32) -> io::Result<()> {
        match self {
            Self::Folder(folder) => folder.create(mode),
            Self::Bucket(..) => Ok(()),
        }
    }

    pub fn join(&self, name: &str) -> Self {
        match self {
            Self::Folder(folder) => Self::Folder(folder.subfolder(name)),
            Self::Bucket(bucket, path) => Self::Bucket(bucket.clone(), key(path, name)),
        }
    }

    pub fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        match self {
            Self::Folder(folder) => folder.read(name, u64::MAX),
            Self::Bucket(bucket, path) => Ok(bucket.get(&key(path, name))?.0),
        }
    }

    /// The first bytes of a file.
    fn head(&self, name: &str) -> io::Result<Vec<u8>> {
        match self {
            Self::Folder(folder) => folder.read(name, HEAD),
            Self::Bucket(bucket, path) => Ok(bucket.head(&key(path, name), HEAD)?),
        }
    }

    /// Writes a file so that after a crash it has the old content or the new one.
    pub fn write(&self, name: &str, content: &[u8]) -> io::Result<()> {
        match self {
            Self::Folder(folder) => folder.replace(name, content),
            Self::Bucket(bucket, path) => Ok(bucket.put(&key(path, name), content, Precondition::Always).map(drop)?),
        }
    }

    /// A file's content, and the ETag for a conditional overwrite. Returns `None` if the file does not exist.
    pub(crate) fn see(&self, name: &str) -> io::Result<Option<(Vec<u8>, ObservedETag)>> {
        let seen = match self {
            Self::Folder(folder) => folder.read(name, u64::MAX).map(|content| (content, None)),
            Self::Bucket(bucket, path) => {
                bucket.get(&key(path, name)).map(|(content, tag)| (content, Some(tag))).map_err(Into::into)
            }
        };
        match seen {
            Ok(seen) => Ok(Some(seen)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes a file unless it has changed since we read it. Folders use a lock instead.
    pub(crate) fn swap(&self, name: &str, content: &[u8], seen: &mut ObservedETag) -> io::Result<()> {
        let Self::Bucket(bucket, path) = self else { return self.write(name, content) };
        let precondition = seen.as_deref().map_or(Precondition::New, Precondition::Is);
        match bucket.put(&key(path, name), content, precondition) {
            Ok(tag) => *seen = Some(tag),
            Err(BucketError::Changed) => return Err(io::ErrorKind::ResourceBusy.into()),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// The names of the files and folders at this location. For a bucket, only the first thousand objects are listed.
    pub(crate) fn names(&self) -> io::Result<BTreeSet<String>> {
        match self {
            Self::Folder(folder) => Ok(folder.names()?.into_iter().collect()),
            Self::Bucket(bucket, path) => {
                let root = key(path, "");
                let entries = bucket.list(&root, "", MAX_PAGE).take(MAX_PAGE).collect::<Result<Vec<_>, _>>()?;
                let names = entries.iter().filter_map(|entry| entry.key[root.len()..].split('/').next());
                Ok(names.filter(|name| !name.is_empty()).map(str::to_owned).collect())
            }
        }
    }
}

/// The object key for a file name below a bucket path.
fn key(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}/{name}") }
}

/// Pages of results.
#[derive(Clone, Debug)]
pub struct PageStore {
    place: StoreLocation,
    headers: Arc<Mutex<Headers>>,
}

/// A cache of the page headers in a bucket. Following a chain one request at a time would be too slow.
#[derive(Debug, Default)]
struct Headers {
    known: HashMap<PageName, Header>,
    /// Whether all stored headers have been loaded.
    listed: bool,
}

/// Why a page could not be read.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("cannot read page {0}: {1}")]
    Read(String, io::Error),
    #[error(transparent)]
    Page(#[from] PageError),
}

const ENDING: &str = ".jsonl.gz";

impl PageStore {
    /// Creates a missing folder.
    pub fn new(place: StoreLocation) -> io::Result<Self> {
        place.make(SHARED_FOLDER)?;
        Ok(Self { place, headers: Arc::default() })
    }

    pub fn place(&self) -> &StoreLocation {
        &self.place
    }

    pub fn put(&self, name: &PageName, content: &[u8]) -> io::Result<Durable> {
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(content)?;
        self.place.write(&file(name), &packed.finish()?)?;
        if let StoreLocation::Bucket(..) = &self.place {
            let line = content.split(|byte| *byte == b'\n').next().unwrap_or_default();
            self.headers
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .known
                .insert(name.clone(), serde_json::from_slice(line)?);
        }
        Ok(Durable)
    }

    pub fn get(&self, name: &PageName) -> Result<Written, StoreError> {
        let read = || {
            let mut content = Vec::new();
            GzDecoder::new(&self.place.read(&file(name))?[..]).take(LARGEST).read_to_end(&mut content)?;
            Ok(content)
        };
        let content = read().map_err(|error| StoreError::Read(name.as_str().to_owned(), error))?;
        Ok(Written::read(name, &content)?)
    }

    /// The chain of pages up to `newest`, oldest first.
    pub fn chain(&self, newest: Option<&PageName>) -> Result<Vec<PageName>, StoreError> {
        let mut names: Vec<PageName> = newest.into_iter().cloned().collect();
        while let Some(before) =
            names.last().map(|name| self.header(name)).transpose()?.and_then(|header| header.before)
        {
            names.push(before);
        }
        names.reverse();
        Ok(names)
    }

    /// Reads only a page's header.
    pub fn header(&self, name: &PageName) -> Result<Header, StoreError> {
        if let StoreLocation::Folder(_) = &self.place {
            return self.read_header(name);
        }
        let mut headers = self.headers.lock().unwrap_or_else(PoisonError::into_inner);
        if !headers.known.contains_key(name) && !headers.listed {
            let all = self.all_headers().map_err(|error| StoreError::Read(name.as_str().to_owned(), error))?;
            headers.known.extend(all);
            headers.listed = true;
        }
        headers.known.get(name).cloned().map_or_else(|| self.read_header(name), Ok)
    }

    fn read_header(&self, name: &PageName) -> Result<Header, StoreError> {
        let read = || {
            let mut line = Vec::new();
            BufReader::new(GzDecoder::new(&self.place.head(&file(name))?[..])).read_until(b'\n', &mut line)?;
            Ok(serde_json::from_slice::<Header>(&line)?)
        };
        read().map_err(|error| StoreError::Read(name.as_str().to_owned(), error))
    }

    /// Skips unreadable pages, which may be uncommitted.
    fn all_headers(&self) -> io::Result<HashMap<PageName, Header>> {
        let names = self.all()?;
        let read = |name: &PageName| Some((name.clone(), self.read_header(name).ok()?));
        Ok(names.chunks(AT_ONCE).flat_map(|names| at_once(names, read)).flatten().collect())
    }

    /// All items of these pages, page by page.
    pub fn items(&self, names: Vec<PageName>) -> impl Iterator<Item = Result<Item, StoreError>> + Send + use<> {
        let store = self.clone();
        // On a disk, reading one page at a time is as fast and takes less memory.
        let size = if matches!(store.place, StoreLocation::Folder(_)) { 1 } else { AT_ONCE };
        let chunks: Vec<Vec<PageName>> = names.chunks(size).map(<[_]>::to_vec).collect();
        let pages = chunks.into_iter().flat_map(move |names| at_once(&names, |name| store.get(name)));
        pages.flat_map(|page| match page {
            Ok(page) => page.items.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        })
    }

    /// Every stored page, committed or not.
    pub fn all(&self) -> io::Result<Vec<PageName>> {
        let page = |name: &str| name.strip_suffix(ENDING).and_then(PageName::parse);
        let StoreLocation::Bucket(bucket, path) = &self.place else {
            return Ok(self.place.names()?.iter().filter_map(|name| page(name)).collect());
        };
        let root = key(path, "");
        let names = bucket.list(&root, "", MAX_PAGE).map(|entry| entry.map(|entry| page(&entry.key[root.len()..])));
        Ok(names.filter_map(Result::transpose).collect::<Result<_, _>>()?)
    }

    /// Removes all pages that are not in `keep`, and leftover temporary files.
    pub fn sweep(&self, keep: &BTreeSet<PageName>) -> io::Result<()> {
        let old = self.all()?.into_iter().filter(|page| !keep.contains(page)).map(|page| file(&page));
        match &self.place {
            StoreLocation::Folder(folder) => {
                let temporary = self.place.names()?.into_iter().filter(|name| name.starts_with(HALF));
                old.chain(temporary).try_for_each(|name| folder.remove(&name))
            }
            StoreLocation::Bucket(bucket, path) => {
                for name in old {
                    // Some credentials lack permission to delete. Unreferenced pages are harmless.
                    if bucket.delete(&key(path, &name)).is_err() {
                        break;
                    }
                }
                Ok(())
            }
        }
    }
}

fn file(name: &PageName) -> String {
    format!("{}{ENDING}", name.as_str())
}

/// Calls `read` for all names concurrently, and returns the results in order.
fn at_once<T: Send>(names: &[PageName], read: impl Fn(&PageName) -> T + Sync) -> Vec<T> {
    if let [name] = names {
        return vec![read(name)];
    }
    std::thread::scope(|scope| {
        let threads: Vec<_> = names.iter().map(|name| scope.spawn(|| read(name))).collect();
        let join = |thread: std::thread::ScopedJoinHandle<'_, T>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        threads.into_iter().map(join).collect()
    })
}
