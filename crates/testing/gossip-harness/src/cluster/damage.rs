//! Damages one file of a node's data folder.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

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

/// The size of the blocks that are copied or restored. A file of less than two blocks is divided into halves.
const BLOCK: usize = 4096;

/// How long before the damage the earlier version of a data folder is copied.
pub const EARLIER_BY: Duration = Duration::from_secs(1);

/// One change of a file.
enum Edit {
    Overwrite { offset: usize, bytes: Vec<u8> },
    Truncate { length: usize },
}

/// A change that a [`Damage`] can make.
struct Candidate {
    path: PathBuf,
    edit: Edit,
    what: String,
}

/// Damages one file. `damage` also selects the file: first one of the folder's top-level entries,
/// so that small files are hit as often as large ones, and then the largest file in that entry that it can change.
/// With `only_live`, it selects among those that the node needs.
/// Only [`Damage::Restore`] reads `earlier`, a [`copy`] of the folder.
///
/// # Errors
/// There is no file, or it cannot be written.
pub fn damage(folder: &Path, earlier: &Path, damage: Damage, only_live: bool) -> io::Result<Damaged> {
    let entries = entries(folder)?;
    if entries.is_empty() {
        return Err(io::Error::other("the folder contains no file"));
    }
    // Without the witness file, which records the last durable write, damage at the journal's end looks like a write
    // that was never acknowledged.
    let is_live = |entry: &str| entry == "identity" || (entry == "journal" && entries.contains_key("witness"));

    let mut candidates = Vec::new();
    for (entry, files) in entries.iter().filter(|(entry, _)| !only_live || is_live(entry)) {
        let candidate = files.iter().find_map(|name| candidate(folder, earlier, name, damage).transpose());
        candidates.extend(candidate.transpose()?.map(|candidate| (entry, candidate)));
    }
    let (Damage::Flip { at } | Damage::Truncate { at } | Damage::Copy { at } | Damage::Restore { at }) = damage;
    let Some((entry, Candidate { path, edit, what })) = candidates.iter().cycle().nth(at as usize) else {
        return Ok(Damaged { what: "no file could be damaged in this way".into(), is_live: false });
    };

    let file = OpenOptions::new().write(true).open(path)?;
    match edit {
        Edit::Overwrite { offset, bytes } => file.write_all_at(bytes, *offset as u64)?,
        Edit::Truncate { length } => file.set_len(*length as u64)?,
    }
    Ok(Damaged { what: what.clone(), is_live: is_live(entry) })
}

/// The change of one file, or `None` if this damage would leave it as it is.
fn candidate(folder: &Path, earlier: &Path, name: &Path, damage: Damage) -> io::Result<Option<Candidate>> {
    let path = folder.join(name);
    let content = written(&path)?;
    let share = |total: usize, thousandths: u64| total * thousandths as usize / 1000;
    let shown = name.display();

    let (edit, what) = match damage {
        Damage::Flip { at } => {
            let offset = share(content.len(), at);
            let Some(byte) = content.get(offset) else { return Ok(None) };
            let edit = Edit::Overwrite { offset, bytes: vec![byte ^ 1] };
            (edit, format!("a bit was flipped in byte {offset} of {shown}"))
        }
        Damage::Truncate { at } => {
            let length = share(content.len(), at);
            (Edit::Truncate { length }, format!("{shown} was truncated from {} to {length} bytes", content.len()))
        }
        Damage::Copy { at } => {
            let size = (content.len() / 2).clamp(1, BLOCK);
            let blocks: Vec<&[u8]> = content.chunks_exact(size).collect();
            let target = share(blocks.len(), at);
            let mut others = (1..blocks.len()).map(|distance| (target + distance) % blocks.len());
            let Some(source) = others.find(|&other| blocks[other] != blocks[target]) else { return Ok(None) };
            let offset = target * size;
            let edit = Edit::Overwrite { offset, bytes: blocks[source].to_vec() };
            (edit, format!("{size} bytes of {shown} were copied from byte {} to byte {offset}", source * size))
        }
        Damage::Restore { at } => {
            // A block that did not exist yet reads as zeros.
            let mut before = unless_deleted(fs::read(earlier.join(name)))?.unwrap_or_default();
            before.resize(content.len(), 0);
            let versions = before.chunks(BLOCK).zip(content.chunks(BLOCK)).enumerate();
            let changed: Vec<_> = versions.filter(|(_, (before, now))| before != now).collect();
            // The last of several is spared, because it may only hold a write that was never acknowledged.
            let chosen = changed.get(share(changed.len().saturating_sub(1), at));
            let Some(&(block, (before, _))) = chosen else { return Ok(None) };
            let offset = block * BLOCK;
            let edit = Edit::Overwrite { offset, bytes: before.to_vec() };
            (edit, format!("an earlier version of {} bytes was restored at byte {offset} of {shown}", before.len()))
        }
    };
    Ok(Some(Candidate { path, edit, what }))
}

/// A running node deletes files.
fn unless_deleted<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Copies a node's data folder into a temporary one. The copy is consistent only if the node has stopped.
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
                unless_deleted(fs::copy(entry.path(), target))?;
            }
        }
        Ok(())
    }
    let copy = tempfile::Builder::new().prefix("gossip-verify-").tempdir()?;
    copy_into(folder, copy.path())?;
    Ok(copy)
}

/// For each top-level entry, the relative paths of its files with data. The one with the most comes first.
fn entries(folder: &Path) -> io::Result<BTreeMap<String, Vec<PathBuf>>> {
    let mut entries = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        let mut files = files_with_data(folder, Path::new(&name))?;
        files.sort_by_key(|file| Reverse(file.clone()));
        if !files.is_empty() {
            entries.insert(name.to_string_lossy().into_owned(), files.into_iter().map(|(_, name)| name).collect());
        }
    }
    Ok(entries)
}

/// The number of written bytes and the relative path of each file at or below `name`.
fn files_with_data(folder: &Path, name: &Path) -> io::Result<Vec<(usize, PathBuf)>> {
    let path = folder.join(name);
    if !path.is_dir() {
        let length = written(&path)?.len();
        return Ok(if length > 0 { vec![(length, name.to_owned())] } else { Vec::new() });
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        files.extend(files_with_data(folder, &name.join(entry?.file_name()))?);
    }
    Ok(files)
}

/// A file's content, without the zeros that it has preallocated.
fn written(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = fs::read(path)?;
    content.truncate(content.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
    Ok(content)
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
        let damaged = damage(folder.path(), folder.path(), how, only_live).unwrap();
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

    /// Damages a file whose blocks each repeat one byte. Returns those bytes, and whether the damage hit live data.
    fn damaged_blocks(earlier: &[u8], now: &[u8], how: Damage) -> (Vec<u8>, bool) {
        let [earlier, now] = [earlier, now].map(|blocks| {
            let folder = tempfile::tempdir().unwrap();
            let content: Vec<u8> = blocks.iter().flat_map(|byte| [*byte; BLOCK]).collect();
            fs::write(folder.path().join("identity"), content).unwrap();
            folder
        });
        let is_live = damage(now.path(), earlier.path(), how, false).unwrap().is_live;
        let content = fs::read(now.path().join("identity")).unwrap();
        assert!(content.chunks(BLOCK).all(|block| block == [block[0]; BLOCK]));
        (content.into_iter().step_by(BLOCK).collect(), is_live)
    }

    #[test]
    fn a_block_is_overwritten_with_one_that_differs() {
        assert_eq!(damaged_blocks(&[], &[1, 2, 2, 3, 0], Damage::Copy { at: 300 }), (vec![1, 3, 2, 3, 0], true));
        assert_eq!(damaged_blocks(&[], &[1, 1], Damage::Copy { at: 300 }), (vec![1, 1], false));
    }

    #[test]
    fn a_block_that_has_changed_gets_its_earlier_version() {
        let restore = |at| damaged_blocks(&[1, 9], &[1, 2, 3, 4], Damage::Restore { at });
        assert_eq!(restore(0), (vec![1, 9, 3, 4], true));
        assert_eq!(restore(999), (vec![1, 2, 0, 4], true));
        assert_eq!(damaged_blocks(&[1, 2], &[1, 2], Damage::Restore { at: 0 }), (vec![1, 2], false));
    }

    #[test]
    fn a_folder_without_files_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        for folder in [folder.path(), &folder.path().join("nothing")] {
            assert!(damage(folder, folder, Damage::Truncate { at: 1 }, false).is_err());
        }
    }
}
