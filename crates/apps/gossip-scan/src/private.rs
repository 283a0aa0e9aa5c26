//! Closes files to other users. Reports and results locate secrets, and can confirm a guess at one.

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;

/// The mode of a report.
pub(crate) const OWN_FILE: u32 = 0o600;
/// The mode of the results of a local scan.
pub(crate) const OWN_FOLDER: u32 = 0o700;
/// The modes within results, before the umask. Workers under several accounts share a group.
pub(crate) const SHARED_FILE: u32 = 0o660;
pub(crate) const SHARED_FOLDER: u32 = 0o770;

/// Restricts a file or folder to its owner, if all users can access it.
/// If only its group has access, the user chose that, so it is not changed.
pub(crate) fn close_to_others(file: &File) {
    let Ok(metadata) = file.metadata() else { return };
    let mode = metadata.permissions().mode();
    if (metadata.is_file() || metadata.is_dir()) && mode & 0o007 != 0 {
        // This fails for another user's file, and on a file system without permissions.
        _ = file.set_permissions(Permissions::from_mode(mode & !0o077));
    }
}
