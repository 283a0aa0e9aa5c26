//! A simulated machine under [`gossip_storage`]: a file system and a database with a cache that a power loss empties.
//!
//! A power loss may lose, tear or reorder unsynced writes, and drop unsynced directory entries.
//! Any operation that changes something can be made to fail, or to be the one at which the process dies.

mod database;
mod inode;

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Component, Path};
use std::sync::{Arc, Mutex, MutexGuard};

use gossip_core::record::Changes;
use gossip_storage::StoreError;
use gossip_storage::backend::{Backend, Database, File, Items, OpenMode};

use crate::rng::{Stream, mix};
use database::DatabaseFile;
use inode::{Directory, Inode, RegularFile};

const ROOT: usize = 0;
const EIO: i32 = 5;

/// How an operation fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The process dies: neither this operation nor any later one has an effect.
    Crash,
    /// EIO. A write stores half of its bytes.
    /// After a failed sync of a file, its cached writes never reach the disk, as on Linux.
    Io,
    /// ENOSPC, with the same effects as EIO.
    NoSpace,
}

impl Failure {
    fn error(self) -> io::Error {
        match self {
            Failure::Crash => io::Error::other("the process has crashed"),
            Failure::Io => io::Error::from_raw_os_error(EIO),
            Failure::NoSpace => ErrorKind::StorageFull.into(),
        }
    }
}

/// What a power loss does to unsynced data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The last changes are lost.
    Tail,
    /// The first lost write leaves some of its bytes.
    Torn,
    /// A change survives although an earlier one is lost.
    Reordered,
}

impl Loss {
    /// Every kind.
    pub const ALL: [Loss; 3] = [Loss::Tail, Loss::Torn, Loss::Reordered];
}

/// One machine's storage. Clones share it; see [`SimFs::copy`].
#[derive(Clone, Debug)]
pub struct SimFs(Arc<Mutex<State>>);

#[derive(Clone, Debug)]
struct State {
    inodes: Vec<Inode>,
    /// Operations that changed or tried to change something.
    operations: u64,
    /// The number of the operation that will fail.
    failure: Option<(u64, Failure)>,
    fail_next_sync: bool,
    free_bytes: u64,
    draws: u64,
}

impl Default for SimFs {
    fn default() -> Self {
        let inodes = vec![Inode::Directory(Directory::default())];
        let state =
            State { inodes, operations: 0, failure: None, fail_next_sync: false, free_bytes: u64::MAX, draws: 0 };
        SimFs(Arc::new(Mutex::new(state)))
    }
}

impl SimFs {
    /// An empty disk whose folder ids depend on `seed`.
    pub fn seeded(seed: u32) -> Self {
        let fs = SimFs::default();
        fs.state().draws = u64::from(seed) << 32;
        fs
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a run ends with its first panic")
    }

    /// An independent copy.
    #[must_use]
    pub fn copy(&self) -> Self {
        SimFs(Arc::new(Mutex::new(self.state().clone())))
    }

    /// The number of operations so far, without reads.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Lets `count` more operations succeed, and fails the next one.
    pub fn fail_after(&self, count: u64, failure: Failure) {
        let mut state = self.state();
        state.failure = Some((state.operations + count, failure));
    }

    /// Fails the next sync with EIO.
    pub fn fail_next_sync(&self) {
        self.state().fail_next_sync = true;
    }

    /// Sets whether the disk reports that it has no free space.
    pub fn set_full(&self, full: bool) {
        self.set_free_bytes(if full { 0 } else { u64::MAX });
    }

    /// Sets the free space that the disk reports.
    pub fn set_free_bytes(&self, bytes: u64) {
        self.state().free_bytes = bytes;
    }

    /// The size of all files and database values.
    pub fn stored_bytes(&self) -> u64 {
        let state = self.state();
        state.linked().into_iter().map(|number| state.inodes[number].size() as u64).sum()
    }

    /// Cancels all planned failures. The cache stays, as when a process restarts.
    pub fn clear_failures(&self) {
        let mut state = self.state();
        state.failure = None;
        state.fail_next_sync = false;
    }

    /// Empties the cache. `possible` is what may happen to unsynced data; if it is empty, all data survives.
    /// Returns what happened to each file that lost data.
    pub fn lose_power(&self, rng: &mut Stream, possible: &[Loss]) -> Vec<Loss> {
        self.clear_failures();
        let mut state = self.state();
        let losses = state.inodes.iter_mut().filter_map(|inode| inode.lose_power(rng, possible)).collect();
        let linked = state.linked();
        for (_, inode) in state.inodes.iter_mut().enumerate().filter(|(number, _)| !linked.contains(number)) {
            *inode = Inode::Free;
        }
        losses
    }

    /// Flips a bit in a random file or database value, or truncates it.
    pub fn corrupt(&self, rng: &mut Stream) {
        let mut state = self.state();
        let candidates: Vec<usize> =
            state.linked().into_iter().filter(|number| state.inodes[*number].has_data()).collect();
        if let Some(&number) = rng.try_pick(&candidates) {
            state.inodes[number].corrupt(rng);
        }
    }

    fn handle(&self, inode: usize) -> Box<Handle> {
        Box::new(Handle { fs: self.clone(), inode })
    }
}

impl State {
    /// Counts an operation, and returns its injected failure, if any.
    fn begin(&mut self) -> Result<(), Failure> {
        self.operations += 1;
        match self.failure {
            Some((at, Failure::Crash)) if self.operations > at => Err(Failure::Crash),
            Some((at, failure)) if self.operations == at + 1 => Err(failure),
            _ => Ok(()),
        }
    }

    fn sync(&mut self, inode: usize) -> io::Result<()> {
        let mut result = self.begin();
        if result.is_ok() && std::mem::take(&mut self.fail_next_sync) {
            result = Err(Failure::Io);
        }
        match result {
            Ok(()) => self.inodes[inode].sync(),
            Err(Failure::Crash) => {}
            Err(_) => self.inodes[inode].fail_sync(),
        }
        result.map_err(Failure::error)
    }

    /// The inodes that have a path.
    fn linked(&self) -> Vec<usize> {
        let mut linked = vec![ROOT];
        let mut visited = 0;
        while let Some(&number) = linked.get(visited) {
            if let Inode::Directory(directory) = &self.inodes[number] {
                linked.extend(directory.entries.values());
            }
            visited += 1;
        }
        linked
    }

    fn find(&self, path: &Path) -> io::Result<usize> {
        path.components().try_fold(ROOT, |inode, component| match (component, &self.inodes[inode]) {
            (Component::Normal(name), Inode::Directory(directory)) => {
                directory.entries.get(name).copied().ok_or_else(|| ErrorKind::NotFound.into())
            }
            (Component::Normal(_), _) => Err(ErrorKind::NotADirectory.into()),
            _ => Ok(inode),
        })
    }

    fn directory(&mut self, path: &Path) -> io::Result<&mut Directory> {
        let inode = self.find(path)?;
        match &mut self.inodes[inode] {
            Inode::Directory(directory) => Ok(directory),
            _ => Err(ErrorKind::NotADirectory.into()),
        }
    }

    fn file(&mut self, inode: usize) -> io::Result<&mut RegularFile> {
        match &mut self.inodes[inode] {
            Inode::File(file) => Ok(file),
            _ => Err(ErrorKind::InvalidInput.into()),
        }
    }

    fn database(&mut self, inode: usize) -> &mut DatabaseFile {
        match &mut self.inodes[inode] {
            Inode::Database(database) => database,
            other => panic!("a database handle outlived a power loss: {other:?}"),
        }
    }

    /// Atomically changes the entries of the directory that contains `path`.
    fn link(&mut self, names: &[(&Path, Option<usize>)]) -> io::Result<()> {
        self.begin().map_err(Failure::error)?;
        let name = |path: &Path| path.file_name().expect("the root is never changed").to_owned();
        let directory = self.directory(names[0].0.parent().unwrap_or(Path::new("")))?;
        directory.change(names.iter().map(|(path, inode)| (name(path), *inode)).collect());
        Ok(())
    }

    fn find_or_create(&mut self, path: &Path, inode: Inode) -> io::Result<usize> {
        self.find(path).or_else(|_| {
            self.inodes.push(inode);
            let number = self.inodes.len() - 1;
            self.link(&[(path, Some(number))]).map(|()| number)
        })
    }
}

impl Backend for SimFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let mut state = self.state();
        let inode = match (state.find(path), mode) {
            (Ok(_), OpenMode::New) => return Err(ErrorKind::AlreadyExists.into()),
            (found, OpenMode::Existing) => found?,
            (Ok(inode), OpenMode::Truncate) => {
                state.begin().map_err(Failure::error)?;
                state.file(inode)?.set_len(0);
                inode
            }
            _ => state.find_or_create(path, Inode::File(RegularFile::default()))?,
        };
        Ok(self.handle(inode))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut state = self.state();
        let inode = state.find(path)?;
        Ok(state.file(inode)?.cached.clone())
    }

    fn read_range(&self, path: &Path, range: Range<usize>) -> io::Result<Vec<u8>> {
        let mut state = self.state();
        let inode = state.find(path)?;
        Ok(state.file(inode)?.cached.get(range).ok_or(ErrorKind::UnexpectedEof)?.to_vec())
    }

    fn exists(&self, path: &Path) -> bool {
        self.state().find(path).is_ok()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        Ok(self.state().directory(dir)?.entries.keys().cloned().collect())
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        dir.parent().map_or(Ok(()), |parent| self.create_dir(parent))?;
        self.state().find_or_create(dir, Inode::Directory(Directory::default())).map(drop)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        for name in self.list(path).unwrap_or_default() {
            self.remove(&path.join(name))?;
        }
        let mut state = self.state();
        state.find(path)?;
        state.link(&[(path, None)])
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        assert_eq!(from.parent(), to.parent());
        let mut state = self.state();
        let inode = state.find(from)?;
        state.link(&[(from, None), (to, Some(inode))])
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        let inode = state.find(dir)?;
        state.sync(inode)
    }

    fn available_space(&self, _: &Path) -> io::Result<u64> {
        Ok(self.state().free_bytes)
    }

    /// A machine runs one process at a time, so the lock is always free.
    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn File>>> {
        self.open(path, OpenMode::Create).map(Some)
    }

    fn open_database(&self, dir: &Path) -> Result<Box<dyn Database>, StoreError> {
        let inode = self.state().find_or_create(&dir.join("db"), Inode::Database(DatabaseFile::default()));
        Ok(self.handle(inode.map_err(cannot("open"))?))
    }

    fn random(&self) -> u64 {
        let mut state = self.state();
        state.draws += 1;
        mix(state.draws)
    }
}

fn cannot(verb: &str) -> impl FnOnce(io::Error) -> StoreError {
    move |source| StoreError::Io { what: format!("cannot {verb} the database"), source }
}

/// An open file or database.
#[derive(Debug)]
struct Handle {
    fs: SimFs,
    inode: usize,
}

impl File for Handle {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.fs.state();
        let result = state.begin();
        let written = match result {
            Ok(()) => bytes,
            Err(Failure::Crash) => return Err(Failure::Crash.error()),
            Err(_) => &bytes[..bytes.len() / 2],
        };
        state.file(self.inode)?.write(offset as usize, written);
        result.map_err(Failure::error)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut state = self.fs.state();
        state.begin().map_err(Failure::error)?;
        state.file(self.inode).map(|file| file.set_len(length as usize))
    }

    fn sync(&self) -> io::Result<()> {
        self.fs.state().sync(self.inode)
    }
}

impl Database for Handle {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.fs.state().database(self.inode).cached.get(key).cloned())
    }

    fn scan_from(&self, start: &[u8]) -> Items<'_> {
        let first_from = |key: &[u8]| {
            let mut state = self.fs.state();
            state
                .database(self.inode)
                .cached
                .range(key.to_vec()..)
                .next()
                .map(|(key, value)| (key.clone(), value.clone()))
        };
        Box::new(
            std::iter::successors(first_from(start), move |(key, _)| first_from(&[key, &[0][..]].concat())).map(Ok),
        )
    }

    fn apply(&self, changes: Changes) -> Result<(), StoreError> {
        let mut state = self.fs.state();
        state.begin().map_err(Failure::error).map_err(cannot("write"))?;
        state.database(self.inode).apply(changes);
        Ok(())
    }

    fn sync(&self) -> Result<(), StoreError> {
        self.fs.state().sync(self.inode).map_err(cannot("sync"))
    }

    fn new_handle(&self) -> Result<Box<dyn Database>, StoreError> {
        Ok(self.fs.handle(self.inode))
    }
}
