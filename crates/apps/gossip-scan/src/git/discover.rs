//! Finds the repositories below a folder.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The work trees and bare repositories at or below `root`, sorted, and the folders that could not be searched.
///
/// `skip` receives paths relative to `root`. Symbolic links are not followed.
pub(crate) fn nested_repositories(root: &Path, skip: impl Fn(&Path) -> bool) -> Vec<(PathBuf, io::Result<()>)> {
    let mut found = Vec::new();
    let mut pending = vec![root.to_owned()];
    while let Some(folder) = pending.pop() {
        let entries = match fs::read_dir(&folder).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Ok(entries) => entries,
            Err(error) => {
                found.push((folder, Err(error)));
                continue;
            }
        };
        let has = |name: &str| entries.iter().any(|entry| entry.file_name() == name);
        let is_bare = ["HEAD", "objects", "refs"].into_iter().all(has) && !has(".git");
        if is_bare || has(".git") {
            found.push((folder, Ok(())));
        }
        if !is_bare {
            let folders = entries.iter().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
            let paths = folders.filter(|entry| entry.file_name() != ".git").map(fs::DirEntry::path);
            pending.extend(paths.filter(|path| !skip(path.strip_prefix(root).unwrap_or(path))));
        }
    }
    found.sort_by(|a, b| a.0.cmp(&b.0));
    found
}
