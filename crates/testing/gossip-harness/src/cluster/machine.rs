//! Measures whether disk space or memory has run out. What a node logs about that proves nothing.

use std::fs;
use std::path::{Path, PathBuf};

/// The resources of this machine that nodes depend on.
#[derive(Clone, Debug)]
pub struct Machine {
    /// The folders that nodes write to.
    folders: Vec<PathBuf>,
    /// The number of out-of-memory kills before the run.
    oom_kills: Option<u64>,
}

impl Machine {
    /// Records the current state. Nodes write to these folders.
    pub fn now(folders: Vec<PathBuf>) -> Machine {
        Machine { folders, oom_kills: oom_kills() }
    }

    /// Describes a resource that has run out since the state was recorded.
    /// Memory counts only if a node `was_killed`.
    /// Each folder is tested with a write, so that quotas and reserved space count too.
    pub fn resource_shortage(&self, was_killed: bool) -> Option<String> {
        if was_killed && oom_kills() > self.oom_kills {
            return Some("the kernel killed processes because it ran out of memory".into());
        }
        let full = |folder: &PathBuf| {
            let error = try_write(folder).err()?;
            Some(format!("{} cannot be written: {error}", folder.display()))
        };
        self.folders.iter().find_map(full)
    }
}

/// The smallest write that a node needs room for.
const BLOCK: usize = 65_536;

fn try_write(folder: &Path) -> std::io::Result<()> {
    let probe = folder.join(".room");
    let wrote = fs::write(&probe, vec![1; BLOCK]);
    // The file does not exist if creating it failed.
    let _ = fs::remove_file(&probe);
    wrote
}

/// Reads Linux's count of out-of-memory kills.
fn oom_kills() -> Option<u64> {
    (*procfs::vmstat().ok()?.get("oom_kill")?).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unwritable_folder_is_named_and_a_writable_one_is_unchanged() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(Machine::now(vec![folder.path().into()]).resource_shortage(true), None);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        let resource_shortage =
            Machine::now(vec![folder.path().into(), "/proc".into()]).resource_shortage(false).unwrap();
        assert!(resource_shortage.starts_with("/proc cannot be written"), "{resource_shortage}");
    }
}
