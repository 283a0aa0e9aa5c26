//! The data folder itself: its free space, its lock, and making it durable.

use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};

use fs4::fs_std::FileExt;

use super::error::{RESERVE, StoreError, io};

/// Whether so many bytes may be written to a folder, which may not be there yet.
///
/// # Errors
/// They may not.
pub fn check_room(folder: &Path, needed: u64) -> Result<(), StoreError> {
    let there = folder.ancestors().find(|above| above.exists()).unwrap_or(Path::new("."));
    let free = fs4::available_space(there).map_err(io("cannot ask for the disk's free space"))?;
    if free < RESERVE.saturating_add(needed) {
        Err(StoreError::Full { folder: folder.into(), free, needed })
    } else {
        Ok(())
    }
}

/// Makes the folder and those above it that are missing, durably.
pub(super) fn make(folder: &Path) -> std::io::Result<()> {
    let missing = folder.ancestors().take_while(|above| !above.as_os_str().is_empty() && !above.exists());
    let missing: Vec<PathBuf> = missing.map(Path::to_path_buf).collect();
    fs::create_dir_all(folder)?;
    missing.iter().filter_map(|made| made.parent()).try_for_each(sync_folder)
}

pub(super) fn sync_folder(folder: &Path) -> std::io::Result<()> {
    // A name alone is in the folder where the process runs.
    let folder = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
    File::open(folder)?.sync_all()
}

pub(super) fn lock(folder: &Path) -> Result<File, StoreError> {
    let path = folder.join("LOCK");
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(|e| StoreError::Foreign(format!("cannot open {}: {e}", path.display())))?;
    match FileExt::try_lock_exclusive(&file) {
        Ok(true) => Ok(file),
        Ok(false) => Err(StoreError::InUse(folder.into())),
        Err(e) => Err(io(format!("cannot lock {}", path.display()))(e)),
    }
}
