//! Damages one file of a node's data folder.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use gossip_testkit::schedule::Damage;

/// The result of damaging a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damaged {
    /// A description for the history and the report.
    pub what: String,
    /// Whether the damage hit data that the node needs, so that it must refuse to start. The database also contains
    /// unused pages, and the witness file is only a hint.
    pub is_live: bool,
}

/// Damages one file. `damage` also selects the file: first one of the folder's top-level entries,
/// so that small files are hit as often as large ones, and then the largest file in that entry.
/// With `only_live`, it selects among those that the node needs.
///
/// # Errors
/// There is no file, or it cannot be written.
pub fn damage(folder: &Path, damage: Damage, only_live: bool) -> io::Result<Damaged> {
    let (Damage::Flip { at } | Damage::Truncate { at }) = damage;
    let candidates = candidates(folder)?;
    // Without the witness file, which records the last durable write, damage at the journal's end looks like a write
    // that was never acknowledged.
    let is_live = |kind: &str| kind == "identity" || (kind == "journal" && candidates.contains_key("witness"));
    let chosen = candidates.iter().filter(|(kind, _)| !only_live || is_live(kind)).cycle().nth(at as usize);
    let (kind, (written, path)) = chosen.ok_or_else(|| io::Error::other("the folder contains no file"))?;
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let name = path.strip_prefix(folder).unwrap_or(path).display();
    let offset = written * at / 1000;
    let what = match damage {
        Damage::Flip { .. } => {
            let mut byte = [0];
            file.read_exact_at(&mut byte, offset)?;
            file.write_all_at(&[byte[0] ^ 1], offset)?;
            format!("a bit was flipped in byte {offset} of {name}")
        }
        Damage::Truncate { .. } => {
            file.set_len(offset)?;
            format!("{name} was truncated from {written} to {offset} bytes")
        }
    };
    Ok(Damaged { what, is_live: is_live(kind) })
}

/// Copies a stopped node's data folder into a temporary one.
///
/// # Errors
/// A file cannot be read or written.
pub fn copy(folder: &Path) -> io::Result<tempfile::TempDir> {
    fn copy_into(from: &Path, to: &Path) -> io::Result<()> {
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            let target = to.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                fs::create_dir(&target)?;
                copy_into(&entry.path(), &target)?;
            } else {
                fs::copy(entry.path(), target)?;
            }
        }
        Ok(())
    }
    let copy = tempfile::Builder::new().prefix("gossip-verify-").tempdir()?;
    copy_into(folder, copy.path())?;
    Ok(copy)
}

/// For each top-level entry, the file with the most written bytes, and that byte count.
fn candidates(folder: &Path) -> io::Result<BTreeMap<String, (u64, PathBuf)>> {
    let mut candidates = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if let Some(largest) = largest(entry.path())?.filter(|(written, _)| *written > 0) {
            candidates.insert(entry.file_name().to_string_lossy().into_owned(), largest);
        }
    }
    Ok(candidates)
}

fn largest(path: PathBuf) -> io::Result<Option<(u64, PathBuf)>> {
    if !path.is_dir() {
        // Files preallocate space after the written data.
        let written = fs::read(&path)?.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1);
        return Ok(Some((written, path)));
    }
    fs::read_dir(path)?.try_fold(None, |found, entry| Ok(found.max(largest(entry?.path())?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [&str; 4] = ["db/db", "identity", "journal/1", "witness"];

    /// The contents of [`FILES`] after the damage.
    fn damaged(how: Damage, only_live: bool) -> (Damaged, Vec<Vec<u8>>) {
        let folder = tempfile::tempdir().unwrap();
        for name in FILES {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, whole()).unwrap();
        }
        fs::write(folder.path().join("LOCK"), "").unwrap();
        fs::write(folder.path().join("db/conf"), "small").unwrap();
        let damaged = damage(folder.path(), how, only_live).unwrap();
        (damaged, FILES.iter().map(|name| fs::read(folder.path().join(name)).unwrap()).collect())
    }

    fn whole() -> Vec<u8> {
        [vec![7; 1000], vec![0; 500]].concat()
    }

    #[test]
    fn every_kind_of_file_gets_flips_and_cuts_and_nothing_else_changes() {
        for (index, name) in FILES.into_iter().enumerate() {
            let at = 240 + index;
            let mut flipped = whole();
            flipped[at] = 6;
            let cut = whole()[..at].to_vec();
            for (how, expected) in
                [(Damage::Flip { at: at as u64 }, flipped), (Damage::Truncate { at: at as u64 }, cut)]
            {
                let (Damaged { what, is_live }, mut contents) = damaged(how, false);
                assert!(damaged(how, true).0.is_live);
                assert!(what.contains(name), "{what}");
                assert_eq!(is_live, matches!(name, "identity" | "journal/1"), "{what}");
                assert_eq!(contents.remove(index), expected);
                assert!(contents.iter().all(|content| *content == whole()));
            }
        }
    }

    #[test]
    fn a_folder_without_files_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        assert!(damage(folder.path(), Damage::Truncate { at: 1 }, false).is_err());
        assert!(damage(&folder.path().join("nothing"), Damage::Truncate { at: 1 }, false).is_err());
    }
}
