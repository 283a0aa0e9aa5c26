//! The data folder itself: its creation, its lock, its free space, and the marker of a failed sync.

use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::backend::{Backend, File, OpenMode};
use crate::error::{StoreError, cannot};
use crate::os::Os;

/// Marks a folder in which a sync has failed. Linux keeps the unsynced data in its cache as if it were written:
/// the next process would read it, acknowledge it, and lose it with the next power loss.
const FAILED: &str = "failed";

/// Writes to the database stop when fewer bytes than this are free, so that a full disk never tears its log.
pub(crate) const DATABASE_RESERVE: u64 = 16 << 20;
/// The journal may use most of that reserve, so that a node serves while it has no room for a snapshot.
pub(crate) const JOURNAL_RESERVE: u64 = 2 << 20;

/// Sizes in bytes. Data written with any sizes can be read. Tests use small sizes to exercise rare code paths.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// A journal segment is closed once it reaches this size.
    pub segment: usize,
    /// The journal preallocates this many zero bytes at a time.
    pub preallocation: usize,
    /// The size of one snapshot part.
    /// Whatever its capacity, sled's cache holds up to the last 16,384 values that were used.
    pub part: usize,
    /// The size of one piece of a snapshot that is sent to a peer.
    pub piece: usize,
}

impl Default for Sizes {
    fn default() -> Self {
        Sizes { segment: 4 << 20, preallocation: 256 << 10, part: 4 << 10, piece: 512 << 10 }
    }
}

/// The location of a data folder. A path converts into a folder on the real file system.
#[derive(Clone, Debug)]
pub struct DataDir {
    /// The I/O backend.
    pub backend: Arc<dyn Backend>,
    /// The folder's path on that backend.
    pub path: PathBuf,
    /// The sizes for new data.
    pub sizes: Sizes,
}

impl<P: AsRef<Path> + ?Sized> From<&P> for DataDir {
    fn from(path: &P) -> Self {
        DataDir { backend: Arc::new(Os), path: path.as_ref().into(), sizes: Sizes::default() }
    }
}

impl fmt::Display for DataDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}

/// Checks that `needed` bytes can be written to a folder, which need not exist yet.
///
/// # Errors
/// There is not enough free space.
pub fn check_room(folder: impl Into<DataDir>, needed: u64) -> Result<(), StoreError> {
    folder.into().check_room(needed)
}

/// Creates a folder if it is missing, and checks that this process can lock it. It still counts as empty afterwards.
///
/// # Errors
/// The folder is not writable, or is in use.
pub fn check_usable(folder: impl Into<DataDir>) -> Result<(), StoreError> {
    let dir = folder.into();
    dir.create()?;
    dir.lock().map(drop)
}

impl DataDir {
    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// The free bytes on the folder's file system. The folder need not exist yet.
    ///
    /// # Errors
    /// The file system does not report them.
    pub fn free_bytes(&self) -> Result<u64, StoreError> {
        self.backend.available_space(&self.path).map_err(cannot("get the free space of", &self.path))
    }

    pub(crate) fn check_room(&self, needed: u64) -> Result<(), StoreError> {
        self.check_room_above(DATABASE_RESERVE, needed)
    }

    pub(crate) fn check_room_above(&self, reserve: u64, needed: u64) -> Result<(), StoreError> {
        let free = self.free_bytes()?;
        if free < reserve.saturating_add(needed) {
            return Err(StoreError::Full { folder: self.path.clone(), free, needed, reserve });
        }
        Ok(())
    }

    /// Creates the folder, and makes its path durable. An earlier process may have created any part of that path
    /// without a sync.
    pub(crate) fn create(&self) -> Result<(), StoreError> {
        let fail = |error| StoreError::Foreign(format!("cannot create data folder {self}: {error}"));
        self.backend.create_dir(&self.path).map_err(fail)?;
        for parent in self.path.ancestors().skip(1) {
            // Skip directories that we cannot read or whose file system does not support syncs:
            // we have created nothing in them.
            let unsupported = [
                ErrorKind::PermissionDenied,
                ErrorKind::ReadOnlyFilesystem,
                ErrorKind::InvalidInput,
                ErrorKind::Unsupported,
            ];
            match self.backend.sync_dir(parent) {
                Err(error) if !unsupported.contains(&error.kind()) => return Err(fail(error)),
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn lock(&self) -> Result<Box<dyn File>, StoreError> {
        let path = self.join("LOCK");
        let lock = self.backend.lock(&path);
        let lock = lock.map_err(|error| StoreError::Foreign(format!("cannot open {}: {error}", path.display())))?;
        lock.ok_or_else(|| StoreError::InUse(self.path.clone()))
    }

    /// Removes a file or directory in the folder, if it exists.
    pub(crate) fn remove(&self, name: &str) -> Result<(), StoreError> {
        let path = self.join(name);
        match self.backend.remove(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(cannot("remove", &path)(error)),
            _ => Ok(()),
        }
    }

    /// Syncs this folder or one inside it.
    pub(crate) fn sync_dir(&self, path: &Path) -> Result<(), StoreError> {
        self.synced(self.backend.sync_dir(path).map_err(cannot("sync", path)))
    }

    /// Returns the result of a sync, and marks the folder if the sync failed.
    /// The marker lasts at least as long as the cached data.
    pub(crate) fn synced(&self, result: Result<(), StoreError>) -> Result<(), StoreError> {
        result.inspect_err(|error| {
            let marked = self.backend.open(&self.join(FAILED), OpenMode::Truncate).and_then(|file| {
                file.write_at(format!("{error}\n").as_bytes(), 0)?;
                file.sync()
            });
            if let Err(error) = marked {
                tracing::error!(%error, "cannot record the failed sync: replace this node, or reboot before its next start");
            }
        })
    }

    /// Fails if a sync has ever failed in this folder.
    pub(crate) fn check_syncs(&self) -> Result<(), StoreError> {
        let cause = match self.backend.read(&self.join(FAILED)) {
            Ok(line) => String::from_utf8_lossy(&line).trim_end().to_owned(),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(()),
            Err(error) => error.to_string(),
        };
        Err(StoreError::Unsynced(self.path.clone(), cause))
    }
}
