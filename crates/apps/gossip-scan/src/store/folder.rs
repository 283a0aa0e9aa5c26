//! Durable writes to a folder. All I/O goes through a [`FileSystem`], so the simulator runs this code too.

use crate::private::SHARED_FILE;
use std::fmt::Debug;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name prefix of temporary files.
pub(crate) const HALF: &str = ".half-";

/// The operations of a file system. A file's content is durable only after the file is synced, and its name only after its folder
/// is synced.
pub trait FileSystem: Debug + Send + Sync {
    /// Creates a folder and its missing parents.
    fn create_dir(&self, path: &Path, mode: u32) -> io::Result<()>;
    /// Creates and writes a file that must not exist.
    fn create(&self, path: &Path, content: &[u8]) -> io::Result<Box<dyn NewFile>>;
    /// Reads at most `limit` bytes from the start of a file.
    fn read(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>>;
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// Atomically replaces any file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove(&self, path: &Path) -> io::Result<()>;
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Random bits for the name of a temporary file.
    fn random(&self) -> u64;
}

/// A file that was just written.
pub trait NewFile {
    fn sync(&self) -> io::Result<()>;
}

/// A folder on some file system.
#[derive(Clone, Debug)]
pub struct Folder {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
}

impl Folder {
    pub fn new(fs: Arc<dyn FileSystem>, path: PathBuf) -> Self {
        Self { fs, path }
    }

    /// A folder on this machine.
    pub fn local(path: PathBuf) -> Self {
        Self::new(Arc::new(Os), path)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn subfolder(&self, name: &str) -> Self {
        Self::new(Arc::clone(&self.fs), self.path.join(name))
    }

    /// Creates the folder and makes its path durable. Another process may have created any part of that path without a sync.
    pub(super) fn create(&self, mode: u32) -> io::Result<()> {
        self.fs.create_dir(&self.path, mode)?;
        for parent in self.path.ancestors().skip(1) {
            let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
            // These errors are safe to ignore: we have created nothing in a folder that we cannot read, or whose file system
            // cannot sync.
            let ignored = [
                ErrorKind::PermissionDenied,
                ErrorKind::ReadOnlyFilesystem,
                ErrorKind::InvalidInput,
                ErrorKind::Unsupported,
            ];
            match self.fs.sync_dir(parent) {
                Err(error) if !ignored.contains(&error.kind()) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn read(&self, name: &str, limit: u64) -> io::Result<Vec<u8>> {
        self.fs.read(&self.path.join(name), limit)
    }

    pub(super) fn names(&self) -> io::Result<Vec<String>> {
        self.fs.list(&self.path)
    }

    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        self.fs.remove(&self.path.join(name))
    }

    /// Writes a file durably. After a crash it has the old content or the new one.
    pub(super) fn replace(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let temporary = self.path.join(format!("{HALF}{:016x}", self.fs.random()));
        let write = || {
            self.fs.create(&temporary, content)?.sync()?;
            self.fs.rename(&temporary, &self.path.join(name))
        };
        // The first error is the one to report, and a leftover temporary file is harmless.
        write().inspect_err(|_| _ = self.fs.remove(&temporary))?;
        self.fs.sync_dir(&self.path)
    }
}

/// The operating system's file system.
#[derive(Debug)]
struct Os;

impl FileSystem for Os {
    fn create_dir(&self, path: &Path, mode: u32) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(mode).create(path)
    }

    fn create(&self, path: &Path, content: &[u8]) -> io::Result<Box<dyn NewFile>> {
        let mut file = File::options().write(true).create_new(true).mode(SHARED_FILE).open(path)?;
        file.write_all(content)?;
        Ok(Box::new(file))
    }

    fn read(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        File::open(path)?.take(limit).read_to_end(&mut content)?;
        Ok(content)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        fs::read_dir(path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }

    fn random(&self) -> u64 {
        rand::random()
    }
}

impl NewFile for File {
    fn sync(&self) -> io::Result<()> {
        self.sync_all()
    }
}
