//! A directory that loses everything unsynced when its power is cut, including directory entries.
//! Its syncs can also be delayed.
//!
//! The programs under test are unmodified production binaries. They run with `preload.c`, which records what they
//! sync. This needs no root.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};

#[cfg(test)]
mod tests;

const LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/preload.so"));

/// Planted bugs that need no special build: the sync recorder ignores syncs of the matching paths.
const MISSING_SYNCS: [(&str, &str); 5] = [
    ("journal-no-sync", "*/journal/*"),
    ("journal-no-folder-sync", "*/journal"),
    ("snapshot-no-sync", "*/db/*"),
    ("scan-page-no-sync", "*/pages/*"),
    ("job-results-no-sync", "*.results"),
];

/// The pattern of the paths whose syncs this planted bug omits, if it is such a bug.
pub fn missing_sync(mutant: &str) -> Option<&'static str> {
    MISSING_SYNCS.iter().find(|(name, _)| *name == mutant).map(|(_, pattern)| *pattern)
}

/// A directory whose syncs are recorded.
#[derive(Clone, Debug)]
pub struct Disk {
    root: PathBuf,
}

impl Disk {
    /// Opens a disk that was created earlier by [`Disk::create`].
    pub fn at(root: PathBuf) -> Self {
        Disk { root }
    }

    /// Creates an empty disk. Whatever was at `root` is deleted.
    ///
    /// # Errors
    /// The disk cannot be written.
    pub fn create(root: &Path) -> Result<Self> {
        let create = || -> io::Result<Disk> {
            remove(root)?;
            fs::create_dir_all(root)?;
            // The recorder compares resolved paths.
            let disk = Disk { root: root.canonicalize()? };
            disk.record_everything()?;
            Ok(disk)
        };
        create().with_context(|| format!("creating {}", root.display()))
    }

    /// The directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    fn sibling(&self, suffix: &str) -> PathBuf {
        let mut path = self.root.clone().into_os_string();
        path.push(suffix);
        path.into()
    }

    fn records(&self) -> PathBuf {
        self.sibling(".synced")
    }

    /// The environment of a process that writes to this disk.
    pub fn environment(&self, mutant: Option<&str>) -> Vec<(&'static str, PathBuf)> {
        let ignored = mutant.and_then(missing_sync).map(|pattern| ("POWER_LOSS_IGNORE", pattern.into()));
        let library = self.records().join("preload.so");
        [("LD_PRELOAD", library), ("POWER_LOSS_ROOT", self.root.clone())].into_iter().chain(ignored).collect()
    }

    /// Makes each sync take this much longer. Returns how many syncs the previous setting delayed.
    ///
    /// # Errors
    /// The setting cannot be written.
    pub fn delay_syncs(&self, millis: u64) -> Result<u64> {
        let write =
            |path: &Path, text: &str| fs::write(path, text).with_context(|| format!("writing {}", path.display()));
        let counter = self.records().join("delayed");
        let delayed = fs::metadata(&counter).map_or(0, |counter| counter.len());
        write(&counter, "")?;
        write(&self.records().join("delay-ms"), &millis.to_string())?;
        Ok(delayed)
    }

    /// Whether a process has run with the sync recorder since the disk was created or lost power.
    pub fn was_used(&self) -> bool {
        self.records().join("loaded").exists()
    }

    /// Discards everything that was not synced. All writers must have exited.
    ///
    /// # Errors
    /// The sync recorder did not run, or the directory tree cannot be rebuilt.
    pub fn lose_power(&self) -> Result<()> {
        ensure!(
            self.was_used(),
            "the sync recorder was not loaded: power-loss needs a dynamically linked program on Linux, and a folder without spaces or colons"
        );
        let rebuild = || -> io::Result<()> {
            let rebuilt = self.sibling(".rebuilt");
            remove(&rebuilt)?;
            self.rebuild(&identity(&self.root)?, &rebuilt)?;
            remove(&self.root)?;
            fs::rename(&rebuilt, &self.root)?;
            self.record_everything()
        };
        rebuild().with_context(|| format!("rebuilding {}", self.root.display()))
    }

    /// A file or directory is empty if its directory entry was synced but its content never was.
    fn rebuild(&self, id: &str, to: &Path) -> io::Result<()> {
        let content = match fs::read(self.records().join(id)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            other => other?,
        };
        if !id.starts_with('d') {
            return fs::write(to, content);
        }
        fs::create_dir(to)?;
        for entry in content.split(|byte| *byte == 0).filter(|entry| !entry.is_empty()) {
            let space = entry.iter().position(|byte| *byte == b' ').ok_or(ErrorKind::InvalidData)?;
            let name = OsStr::from_bytes(&entry[space + 1..]);
            self.rebuild(&String::from_utf8_lossy(&entry[..space]), &to.join(name))?;
        }
        Ok(())
    }

    /// Resets the sync records: everything now on the disk counts as synced.
    fn record_everything(&self) -> io::Result<()> {
        remove(&self.records())?;
        fs::create_dir(self.records())?;
        fs::write(self.records().join("preload.so"), LIBRARY)?;
        self.record(&self.root).map(drop)
    }

    fn record(&self, path: &Path) -> io::Result<String> {
        let id = identity(path)?;
        let mut content = Vec::new();
        if path.is_dir() {
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                content.extend(
                    [self.record(&entry.path())?.as_bytes(), b" ", entry.file_name().as_bytes(), b"\0"].concat(),
                );
            }
        } else {
            content = fs::read(path)?;
        }
        fs::write(self.records().join(&id), content)?;
        Ok(id)
    }
}

/// Must match `identify` in `preload.c`.
fn identity(path: &Path) -> io::Result<String> {
    let metadata = fs::symlink_metadata(path)?;
    let born = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    Ok(format!("{}{}-{}", if metadata.is_dir() { 'd' } else { 'f' }, metadata.ino(), born.as_nanos()))
}

fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        // A command that outlives its killed worker may just have loaded the recorder, which creates a file.
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => fs::remove_dir_all(directory),
        other => other,
    }
}
