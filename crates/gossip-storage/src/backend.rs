//! The I/O interface of the storage layer. The server uses the operating system and sled; the simulator injects faults
//! here.
//!
//! Nothing is durable until it is synced: the contents of a file by a sync of that file, and its name by a sync of its
//! directory.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::Path;

use gossip_core::record::Changes;

use crate::error::StoreError;

/// A file system, a database engine and a source of randomness. New files and directories are private to their owner.
pub trait Backend: Debug + Send + Sync {
    /// Opens a file for writing.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>>;

    /// Reads a whole file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Reads exactly these bytes of a file.
    fn read_range(&self, path: &Path, range: Range<usize>) -> io::Result<Vec<u8>>;

    /// Whether anything exists at this path.
    fn exists(&self, path: &Path) -> bool;

    /// The names in a directory, in any order.
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>>;

    /// Creates a directory and its missing parents. It is not an error if it exists.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Removes a file, or a directory with its contents.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Renames a file within its directory, and atomically replaces any file of the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Makes a directory's entries durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Free bytes on the file system of this path, which need not exist.
    fn available_space(&self, path: &Path) -> io::Result<u64>;

    /// Creates a file and locks it until the returned handle is dropped.
    /// Returns `None` if another process holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn File>>>;

    /// Opens or creates the database in an existing directory. Its main file is `db`.
    fn open_database(&self, dir: &Path) -> Result<Box<dyn Database>, StoreError>;

    /// Opens an existing database that may be damaged, and leaves its files unchanged.
    fn open_database_copy(&self, dir: &Path, _: CorruptFiles) -> Result<Box<dyn Database>, StoreError> {
        self.open_database(dir)
    }

    /// Finds the snapshot parts and the metadata in a database that may be damaged, and leaves its files unchanged.
    fn scan_database(&self, dir: &Path) -> Scan {
        match self.open_database_copy(dir, CorruptFiles::Omit).and_then(|database| database.scan_from(&[]).collect()) {
            Ok(records) => Scan { records, damage: Vec::new() },
            Err(error) => Scan { records: BTreeMap::new(), damage: vec![error.to_string()] },
        }
    }

    /// 64 random bits.
    fn random(&self) -> u64;
}

/// How a copy of a database handles corrupt files that the database can recreate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CorruptFiles {
    /// The copy fails wherever the original would.
    Keep,
    /// The copy gives as many records as possible.
    Omit,
}

/// The result of [`Backend::scan_database`].
#[derive(Debug)]
pub struct Scan {
    /// Keys and values. They may include removed ones.
    pub records: BTreeMap<Vec<u8>, Vec<u8>>,
    /// One message for each corruption that was found.
    pub damage: Vec<String>,
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist.
    Existing,
    /// The file must not exist.
    New,
    /// The file is created if it is missing.
    Create,
    /// The file is created or truncated.
    Truncate,
}

/// A file that is open for writing.
pub trait File: Debug + Send {
    /// Writes all bytes at this offset.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Sets the length.
    fn set_len(&self, length: u64) -> io::Result<()>;

    /// Makes contents and length durable, like `fdatasync`.
    fn sync(&self) -> io::Result<()>;
}

/// Keys with their values, in order.
pub type Items<'a> = Box<dyn Iterator<Item = Result<(Vec<u8>, Vec<u8>), StoreError>> + 'a>;

/// An ordered key-value store. A crash keeps a prefix of the batches that were applied since the last sync.
pub trait Database: Debug + Send + Sync {
    /// The value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// The items from `start` to the end.
    fn scan_from(&self, start: &[u8]) -> Items<'_>;

    /// Applies a batch atomically.
    fn apply(&self, changes: Changes) -> Result<(), StoreError>;

    /// Makes all batches durable.
    fn sync(&self) -> Result<(), StoreError>;

    /// Another handle to the same database. Linux reports a failed sync once per open file, so each writing thread
    /// needs its own.
    fn new_handle(&self) -> Result<Box<dyn Database>, StoreError>;
}
