//! A temporary copy of sled's files, which sled may change.
//!
//! The main file is copied into memory, because a node must also start with a nearly full disk and a read-only root
//! file system. That file has no name, so it is freed however the process ends.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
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
    /// Copies the database in `dir`. Its data folder must be locked.
    pub(crate) fn of(dir: &Path, corrupt_files: CorruptFiles) -> Result<Self, StoreError> {
        let metadata = fs::metadata(dir).map_err(cannot("read", dir))?;
        let prefix = format!("gossip-db-{}-{}-", metadata.dev(), metadata.ino());
        let temporary = std::env::temp_dir();
        let folder = private_folder(SHARED_MEMORY.as_ref(), &prefix).or_else(|_| private_folder(&temporary, &prefix));
        let folder = folder.map_err(cannot("create a folder in /dev/shm or", &temporary))?;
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

/// Creates a folder, and removes the earlier ones with this prefix.
/// A start that ends in a panic of sled leaves its folder behind,
/// and a service manager may repeat that start without end.
fn private_folder(parent: &Path, prefix: &str) -> io::Result<TempDir> {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().starts_with(prefix.as_bytes()) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
    tempfile::Builder::new().prefix(prefix).permissions(Permissions::from_mode(0o700)).tempdir_in(parent)
}

fn copy_to_memory(path: &Path) -> io::Result<File> {
    let mut copy = File::from(memfd_create("gossip-db", MemfdFlags::CLOEXEC)?);
    io::copy(&mut File::open(path)?, &mut copy)?;
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_private_and_replaces_an_abandoned_one_of_the_same_database() {
        let [database, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let copy = |dir: &TempDir| {
            fs::write(dir.path().join("db"), "records").unwrap();
            SledCopy::of(dir.path(), CorruptFiles::Keep).unwrap()
        };
        let [abandoned, of_other, newest] = [&database, &other, &database].map(copy);
        assert!(!abandoned.path().exists() && of_other.path().exists());
        assert_eq!(newest.path().metadata().unwrap().mode() & 0o077, 0);
    }
}
