//! Atomic file replacement.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// The name prefix of temporary files.
/// A writer locks its file, so an unlocked file was left behind by a killed process.
const PREFIX: &str = ".gossip-partial-";

/// A file that appears under its name only when it is complete.
#[derive(Debug)]
pub struct AtomicFile {
    file: NamedTempFile,
    directory: PathBuf,
    path: PathBuf,
}

impl AtomicFile {
    /// Creates a temporary file that will replace `path`. Only its owner can read it. Also removes temporary files that
    /// killed processes left in the same directory.
    ///
    /// # Errors
    /// The directory is missing or not writable, or `path` is not a regular file.
    pub fn create(path: &Path) -> io::Result<Self> {
        // Replace the target of a symbolic link, not the link.
        let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_path_buf());
        if fs::metadata(&path).is_ok_and(|existing| !existing.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let directory = parent.unwrap_or(Path::new(".")).to_path_buf();
        remove_abandoned(&directory);
        loop {
            let file = NamedTempFile::with_prefix_in(PREFIX, &directory)?;
            // On a file system without locks, no other process can lock and remove the file either.
            let _ = file.as_file().lock();
            // Another process may have removed the file before we locked it.
            if file.as_file().metadata()?.nlink() > 0 {
                return Ok(AtomicFile { file, directory, path });
            }
        }
    }

    /// Changes the permissions that the file will have.
    ///
    /// # Errors
    /// The file system rejected the change.
    pub fn set_permissions(&self, permissions: fs::Permissions) -> io::Result<()> {
        self.file.as_file().set_permissions(permissions)
    }

    /// Syncs the file and moves it into place.
    ///
    /// # Errors
    /// An I/O error. The path then contains either the previous file or the complete new one.
    pub fn keep(self) -> io::Result<()> {
        self.file.as_file().sync_all()?;
        self.file.persist(&self.path)?;
        File::open(&self.directory)?.sync_all()
    }
}

/// Removes temporary files that killed processes left behind. Best effort: another user's file is not removed.
fn remove_abandoned(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes())
            && entry.file_type().is_ok_and(|kind| kind.is_file())
            && let Ok(file) = File::options().write(true).open(entry.path())
            && file.try_lock().is_ok()
        {
            let _ = fs::remove_file(entry.path());
        }
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_file_leaves_the_previous_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("b");
        let link = directory.path().join("newest");
        fs::write(&path, "old").unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        let mut unfinished = AtomicFile::create(&path).unwrap();
        unfinished.write_all(b"ne").unwrap();
        drop(unfinished);
        assert_eq!(fs::read_to_string(&path).unwrap(), "old");
        let mut complete = AtomicFile::create(&link).unwrap();
        complete.write_all(b"new").unwrap();
        complete.keep().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
        assert!(AtomicFile::create(directory.path()).is_err() && AtomicFile::create(Path::new("/dev/null")).is_err());
        assert!(AtomicFile::create(&directory.path().join("missing/b")).is_err());
    }

    #[test]
    fn files_of_killed_writers_are_removed_and_those_of_running_writers_stay() {
        let directory = tempfile::tempdir().unwrap();
        let running = AtomicFile::create(&directory.path().join("a")).unwrap();
        let abandoned = directory.path().join(format!("{PREFIX}killed"));
        fs::write(&abandoned, "half").unwrap();
        AtomicFile::create(&directory.path().join("b")).unwrap().keep().unwrap();
        assert!(!abandoned.exists());
        running.keep().unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }
}
