//! The folder of one run's results: `store/<workload>-<nemesis>/<time>/`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};

/// The file with the output of the tested server's `--version`.
pub const BUILD_FILE: &str = "build.txt";

/// The folder for the results cannot be created.
#[derive(Debug, thiserror::Error)]
#[error("--store {}: {source}", path.display())]
pub struct Unwritable {
    path: PathBuf,
    source: io::Error,
}

/// A folder of results.
#[derive(Clone, Debug)]
pub struct Folder {
    path: PathBuf,
}

impl Folder {
    /// The version and commit of the tested server. Runs of earlier releases did not store them.
    pub fn build(&self) -> Option<String> {
        let text = fs::read_to_string(self.file(BUILD_FILE)).ok()?;
        text.lines().next().map(str::to_owned)
    }

    /// Creates a new folder under `root`.
    ///
    /// # Errors
    /// The folder cannot be created.
    pub fn create(root: &Path, test: &str) -> Result<Folder, Unwritable> {
        let unwritable = |source| Unwritable { path: root.to_owned(), source };
        let parent = root.join(test);
        fs::create_dir_all(&parent).map_err(unwritable)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let stamp = utc(now.as_secs(), now.subsec_millis());
        // Two runs may begin in the same millisecond.
        for n in 0.. {
            let path = parent.join(if n == 0 { stamp.clone() } else { format!("{stamp}-{n}") });
            match fs::create_dir(&path) {
                Ok(()) => return Ok(Folder { path }),
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(unwritable(error)),
            }
        }
        unreachable!("the range of numeric suffixes is unbounded")
    }

    /// Opens the folder of a stored run.
    ///
    /// # Errors
    /// The folder does not exist, or contains several runs.
    pub fn open(path: &Path) -> Result<Folder> {
        let found = path.canonicalize().with_context(|| format!("no folder {}", path.display()))?;
        let latest = path.join("latest");
        ensure!(!latest.is_dir(), "{} contains several runs: select one, such as {}", path.display(), latest.display());
        Ok(Folder { path: found })
    }

    /// Points the store's `latest` link here. Errors are ignored, because some file systems have no symbolic links.
    pub fn point_latest(&self) {
        let Some(root) = self.path.parent().and_then(Path::parent) else { return };
        let Ok(relative) = self.path.strip_prefix(root) else { return };
        let fresh = root.join(format!(".latest-{}", std::process::id()));
        let _ = fs::remove_file(&fresh);
        if std::os::unix::fs::symlink(relative, &fresh).is_ok() {
            let _ = fs::rename(&fresh, root.join("latest"));
        }
    }

    /// The folder's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The path of a file in the folder.
    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Before a stored run is checked again for the first time, copies its reports into `original/`.
    ///
    /// # Errors
    /// A report could not be copied.
    pub fn keep_original_reports(&self) -> Result<()> {
        let original = self.file("original");
        for name in ["report.txt", "report.html", "results.edn", "result.json", "verdict.edn"] {
            let from = self.file(name);
            let to = original.join(name);
            if from.exists() && !to.exists() {
                let copied = fs::create_dir_all(&original).and_then(|()| fs::copy(&from, &to));
                copied.with_context(|| format!("copying {} to {}", from.display(), to.display()))?;
            }
        }
        Ok(())
    }

    /// Writes a file atomically, so that a partial report cannot be mistaken for a complete one.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.file(name);
        let fresh = self.file(&format!(".{name}.new"));
        let written = fs::write(&fresh, text).and_then(|()| fs::rename(&fresh, &path));
        if written.is_err() {
            // The file does not exist if creating it failed.
            let _ = fs::remove_file(&fresh);
        }
        written.with_context(|| format!("writing {}", path.display()))
    }
}

/// `20261123T101530.250Z`. Uses Howard Hinnant's `civil_from_days` algorithm.
fn utc(seconds: u64, millis: u32) -> String {
    let days = seconds / 86_400;
    let rest = seconds % 86_400;
    let z = days + 719_468;
    let era = z / 146_097;
    let doe = z % 146_097;
    let yoe = (doe - doe / 1_460 + doe / 36_524 - doe / 146_096) / 365;
    let doy = doe - (365 * yoe + yoe / 4 - yoe / 100);
    let mp = (5 * doy + 2) / 153;
    let day = doy - (153 * mp + 2) / 5 + 1;
    let month = if mp < 10 { mp + 3 } else { mp - 9 };
    let year = yoe + era * 400 + u64::from(month <= 2);
    format!("{year:04}{month:02}{day:02}T{:02}{:02}{:02}.{millis:03}Z", rest / 3600, rest / 60 % 60, rest % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_right() {
        assert_eq!(utc(0, 0), "19700101T000000.000Z");
        assert_eq!(utc(951_782_400, 7), "20000229T000000.007Z");
        assert_eq!(utc(1_795_428_930, 250), "20261123T101530.250Z");
    }

    #[test]
    fn a_store_that_cannot_be_written_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let error = Folder::create(file.path(), "w-n").unwrap_err().to_string();
        assert!(error.starts_with(&format!("--store {}: ", file.path().display())), "{error}");
    }

    #[test]
    fn each_run_has_its_own_folder_and_latest_points_to_the_last_with_a_report() {
        let root = tempfile::tempdir().unwrap();
        let folders: Vec<Folder> = (0..3).map(|_| Folder::create(root.path(), "w-n").unwrap()).collect();
        folders[1].write("report.txt", "hello").unwrap();
        folders[1].point_latest();
        assert_ne!(folders[0].path(), folders[1].path());
        assert_eq!(fs::read_to_string(root.path().join("latest/report.txt")).unwrap(), "hello");
        let many = Folder::open(root.path()).unwrap_err().to_string();
        assert!(many.ends_with("/latest") && Folder::open(&root.path().join("latest")).is_ok(), "{many}");
    }
}
