//! A temporary copy of sled's files, which sled may change.
//!
//! The main file is copied into memory, because a node must also start with a nearly full disk and a read-only root
//! file system. That file has no name, so it is freed however the process ends.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use rustix::fs::{MemfdFlags, memfd_create};
use tempfile::TempDir;

use crate::backend::CorruptFiles;
use crate::error::{StoreError, cannot};
use crate::sled_scan::{is_intact, small_files};

/// A folder that is writable even in a container with a read-only root file system.
const SHARED_MEMORY: &str = "/dev/shm";

#[derive(Debug)]
pub(crate) struct SledCopy {
    /// Holds the small files, and a link to `main_file`.
    folder: TempDir,
    main_file: File,
}

impl SledCopy {
    /// Copies the database in `dir`.
    pub(crate) fn of(dir: &Path, corrupt_files: CorruptFiles) -> Result<Self, StoreError> {
        let folder = private_folder().map_err(cannot("create a folder in /dev/shm or", &std::env::temp_dir()))?;
        let blobs = folder.path().join("blobs");
        fs::create_dir(&blobs).map_err(cannot("create", &blobs))?;

        let blobs = fs::read_dir(dir.join("blobs")).into_iter().flatten().flatten().map(|entry| entry.path());
        let small = small_files(dir).filter(|path| corrupt_files == CorruptFiles::Keep || is_intact(path));
        for path in small.chain(blobs) {
            let target = folder.path().join(path.strip_prefix(dir).expect("these paths are in the folder"));
            fs::copy(&path, &target).map_err(cannot(&format!("copy {} to", path.display()), &target))?;
        }

        let original = dir.join("db");
        let main_file = copy_to_memory(&original).map_err(cannot("read", &original))?;
        let link = folder.path().join("db");
        symlink(format!("/proc/self/fd/{}", main_file.as_raw_fd()), &link).map_err(cannot("create", &link))?;
        Ok(SledCopy { folder, main_file })
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }
}

impl Drop for SledCopy {
    /// Frees the memory at once. sled closes its file only some time after it is dropped.
    fn drop(&mut self) {
        let _ = self.main_file.set_len(0);
    }
}

fn private_folder() -> io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("gossip-db-").permissions(Permissions::from_mode(0o700));
    builder.tempdir_in(SHARED_MEMORY).or_else(|_| builder.tempdir())
}

fn copy_to_memory(path: &Path) -> io::Result<File> {
    let mut copy = File::from(memfd_create("gossip-db", MemfdFlags::CLOEXEC)?);
    io::copy(&mut File::open(path)?, &mut copy)?;
    Ok(copy)
}
