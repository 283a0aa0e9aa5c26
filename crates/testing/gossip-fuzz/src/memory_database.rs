//! A storage backend with real files and a database in memory. Opening sled for each input would take most of the time.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use gossip_core::record::{Change, Changes};
use gossip_storage::backend::{Database, File, Items, OpenMode};
use gossip_storage::{Backend, DataDir, StoreError};

/// The id of every data folder on this backend.
pub const FOLDER_ID: u64 = 7;

pub type Records = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Debug)]
pub struct MemoryDatabase {
    files: Arc<dyn Backend>,
    records: Arc<Mutex<Records>>,
}

impl MemoryDatabase {
    pub fn new(records: Records) -> Self {
        MemoryDatabase { files: DataDir::from("").backend, records: Arc::new(Mutex::new(records)) }
    }

    pub fn dir(&self, path: &Path) -> DataDir {
        DataDir { backend: Arc::new(self.clone()), ..path.into() }
    }

    pub fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().expect("a panic ends the process")
    }
}

/// Passes these methods on to the real file system.
macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $kind),*) -> $result { self.files.$name($($argument),*) })*
    };
}

impl Backend for MemoryDatabase {
    delegate! {
        fn open(path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>>;
        fn read(path: &Path) -> io::Result<Vec<u8>>;
        fn read_range(path: &Path, range: Range<usize>) -> io::Result<Vec<u8>>;
        fn exists(path: &Path) -> bool;
        fn list(dir: &Path) -> io::Result<Vec<OsString>>;
        fn create_dir(dir: &Path) -> io::Result<()>;
        fn remove(path: &Path) -> io::Result<()>;
        fn rename(from: &Path, to: &Path) -> io::Result<()>;
        fn sync_dir(dir: &Path) -> io::Result<()>;
        fn lock(path: &Path) -> io::Result<Option<Box<dyn File>>>;
    }

    fn available_space(&self, _: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn open_database(&self, dir: &Path) -> Result<Box<dyn Database>, StoreError> {
        // The store checks that the main file exists.
        std::fs::write(dir.join("db"), b"in memory").expect("a writable folder");
        self.new_handle()
    }

    fn random(&self) -> u64 {
        FOLDER_ID
    }
}

impl Database for MemoryDatabase {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.records().get(key).cloned())
    }

    fn scan_from(&self, start: &[u8]) -> Items<'_> {
        Box::new(self.records().clone().split_off(start).into_iter().map(Ok))
    }

    fn apply(&self, changes: Changes) -> Result<(), StoreError> {
        for Change { key, value } in changes {
            match value {
                Some(value) => self.records().insert(key, value),
                None => self.records().remove(&key),
            };
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn new_handle(&self) -> Result<Box<dyn Database>, StoreError> {
        Ok(Box::new(self.clone()))
    }
}
