//! Recognizes a node's data, so that no command overwrites or overlooks it.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

/// The file names that a node uses in its data folder.
const NODE_FILES: [&str; 8] = ["LOCK", "identity", "starts", "witness", "failed", "differs", "db", "journal"];

/// Either of these files marks a folder as a node's.
const MARKERS: [&str; 2] = ["identity", "witness"];

/// The depth of the deepest file in a data folder, `db/blobs/N`.
/// This limit also stops the traversal of symbolic link cycles.
const DEPTH: usize = 3;

/// Checks that `path`, which need not exist, is not one of a node's data files.
///
/// # Errors
/// A message that includes the data folder's path.
pub fn check_not_node_file(path: &Path) -> Result<(), String> {
    for spelling in [std::path::absolute(path).unwrap_or_default(), resolve(path)] {
        // If the path has a `..` component, a lexical ancestor may not actually contain it.
        let is_direct = |above: &&Path| !above.ends_with("..");
        for above in spelling.ancestors().take_while(is_direct) {
            if let Some(folder) = above.parent()
                && NODE_FILES.iter().any(|name| above.ends_with(name))
                && folder.join("LOCK").exists()
                && MARKERS.iter().any(|name| folder.join(name).exists())
            {
                return Err(format!("{} belongs to the node in data folder {}", path.display(), folder.display()));
            }
        }
    }
    Ok(())
}

/// Whether `folder`, which need not exist, holds a node's data.
///
/// # Errors
/// The folder cannot be read.
pub fn holds_data(folder: &Path) -> io::Result<bool> {
    for name in MARKERS {
        match fs::metadata(folder.join(name)) {
            Ok(_) => return Ok(true),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// Whether `path`, which need not exist, is in the data folder or is a link to something in it.
pub fn contains(folder: &Path, path: &Path) -> bool {
    resolve(path).ancestors().filter_map(|above| fs::metadata(above).ok()).any(|above| contains_file(folder, &above))
}

/// Whether this file or directory is the data folder or is in it.
/// Parts of the folder may be symbolic links to other disks.
pub fn contains_file(folder: &Path, file: &Metadata) -> bool {
    fn search(path: &Path, file: &Metadata, depth: usize) -> bool {
        let mut entries = fs::read_dir(path).into_iter().flatten().flatten();
        fs::metadata(path).is_ok_and(|found| is_same(&found, file))
            || depth > 0 && entries.any(|entry| search(&entry.path(), file, depth - 1))
    }
    search(folder, file, DEPTH)
}

/// Whether both paths exist and resolve to the same file.
pub fn is_same_file(first: &Path, second: &Path) -> bool {
    matches!((fs::metadata(first), fs::metadata(second)), (Ok(first), Ok(second)) if is_same(&first, &second))
}

/// Like [`is_same_file`], for paths that need not exist.
pub fn is_same_path(first: &Path, second: &Path) -> bool {
    is_same_file(first, second) || resolve(first) == resolve(second)
}

fn is_same(first: &Metadata, second: &Metadata) -> bool {
    (first.dev(), first.ino()) == (second.dev(), second.ino())
}

/// The absolute path without symbolic links and `..`. Unlike [`fs::canonicalize`], it accepts missing components.
fn resolve(path: &Path) -> PathBuf {
    let mut resolved = PathBuf::new();
    for component in std::path::absolute(path).unwrap_or_default().components() {
        match component {
            Component::ParentDir => drop(resolved.pop()),
            _ => resolved.push(component),
        }
        resolved = fs::canonicalize(&resolved).unwrap_or(resolved);
    }
    resolved
}
