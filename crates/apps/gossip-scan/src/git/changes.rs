//! Finds the files that a commit or the index adds or modifies.

use super::tree::{Mode, Tree, TreeEntry};
use super::{Repository, object_id, records, unexpected};
use std::collections::HashMap;
use std::io;

/// A file that differs from the file at the same path in every parent.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) path: Vec<u8>,
    /// The blob's id, or the reason why this path cannot be read.
    pub(crate) id: Result<String, String>,
    /// For each parent, the blob that it has at this path.
    pub(crate) previous: Vec<Option<String>>,
    /// Whether this is a submodule. If so, the ids refer to commits in another repository.
    pub(crate) is_submodule: bool,
}

impl Change {
    pub(crate) fn new(path: Vec<u8>, id: Result<String, String>) -> Self {
        Self { path, id, previous: Vec::new(), is_submodule: false }
    }
}

/// The tree or index that is compared with the parent commits.
#[derive(Clone, Debug)]
pub(crate) enum Target {
    Tree(String),
    Index,
}

/// For each new path, the old path and blob.
pub(crate) type Renames = HashMap<Vec<u8>, (Vec<u8>, String)>;

/// A tree to compare with the trees at the same path in the parents.
struct Folder {
    /// The folder's path: empty, or with a trailing slash.
    path: Vec<u8>,
    id: String,
    previous: Vec<Option<String>>,
}

/// One record of `git diff-index --raw` or `git diff-tree --raw`.
struct RawDiff {
    /// The path and blob before the change, if it was a regular file.
    old: Option<(Vec<u8>, String)>,
    path: Vec<u8>,
    /// The blob after the change, if it is a regular file, or the commit of a submodule.
    id: Option<String>,
    is_unmerged: bool,
    is_submodule: bool,
}

impl Repository {
    /// The changes of `target` relative to all `parents`, which are tree ids, sorted by path.
    pub(crate) fn changes(&self, target: &Target, parents: &[String]) -> io::Result<Vec<Change>> {
        let mut changes = match target {
            Target::Tree(tree) => self.tree_changes(tree, parents)?,
            Target::Index => self.index_changes(parents)?,
        };
        changes.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(changes)
    }

    fn tree_changes(&self, root: &str, parents: &[String]) -> io::Result<Vec<Change>> {
        let mut changes = Vec::new();
        let previous = parents.iter().cloned().map(Some).collect();
        let mut pending = vec![Folder { path: Vec::new(), id: root.to_owned(), previous }];
        while let Some(folder) = pending.pop() {
            self.compare_folder(&folder, &mut changes, &mut pending)?;
        }
        Ok(changes)
    }

    /// Adds the folder's changed files to `changes`, and its changed folders to `subfolders`.
    fn compare_folder(
        &self,
        folder: &Folder,
        changes: &mut Vec<Change>,
        subfolders: &mut Vec<Folder>,
    ) -> io::Result<()> {
        let id_length = folder.id.len() / 2;
        let read = |id: &str| self.objects.read(id)?.into_bytes();
        let content = match read(&folder.id) {
            Ok(content) => content,
            Err(error) => {
                changes.push(Change::new(folder.path.clone(), Err(error.to_string())));
                return Ok(());
            }
        };
        // An unreadable parent counts as empty, which can report extra changes but never miss one.
        let old: Vec<_> = folder.previous.iter().map(|id| id.as_ref().and_then(|id| read(id).ok())).collect();
        let mut old: Vec<_> =
            old.iter().map(|content| Tree::new(content.as_deref().unwrap_or_default(), id_length)).collect();
        let mut tree = Tree::new(&content, id_length);
        let mut counterparts = Vec::new();
        while let Some(entry) = tree.next_entry()? {
            counterparts.clear();
            for tree in &mut old {
                counterparts.push(tree.counterpart(&entry)?);
            }
            if entry.mode == Mode::Other || counterparts.iter().flatten().any(|old| old.raw_id == entry.raw_id) {
                continue;
            }
            let previous = counterparts.iter().map(|old| old.as_ref().map(TreeEntry::id)).collect();
            let path = [&folder.path, entry.name].concat();
            if entry.mode == Mode::Tree {
                subfolders.push(Folder { path: [&path[..], b"/"].concat(), id: entry.id(), previous });
            } else {
                changes.push(Change {
                    path,
                    id: Ok(entry.id()),
                    previous,
                    is_submodule: entry.mode == Mode::Submodule,
                });
            }
        }
        Ok(())
    }

    fn index_changes(&self, parents: &[String]) -> io::Result<Vec<Change>> {
        let mut changes = HashMap::<Vec<u8>, Change>::new();
        for parent in parents {
            for diff in self.diff(&Target::Index, parent, &["--no-renames"])? {
                let old = diff.old.map(|(_, id)| id);
                let id = match diff.id {
                    _ if diff.is_unmerged => Err("the file has an unresolved merge conflict".to_owned()),
                    Some(id) if old.as_ref() != Some(&id) => Ok(id),
                    _ => continue,
                };
                let change = Change { is_submodule: diff.is_submodule, ..Change::new(diff.path.clone(), id) };
                changes.entry(diff.path).or_insert(change).previous.push(old);
            }
        }
        Ok(changes.into_values().filter(|change| change.previous.len() >= parents.len()).collect())
    }

    /// The files that were renamed since the tree `parent`.
    pub(crate) fn renames(&self, target: &Target, parent: &str) -> io::Result<Renames> {
        let diffs = self.diff(target, parent, &["--find-renames", "-l1000", "--diff-filter=R"])?;
        Ok(diffs.into_iter().filter_map(|diff| Some((diff.path, diff.old?))).collect())
    }

    fn diff(&self, target: &Target, parent: &str, options: &[&str]) -> io::Result<Vec<RawDiff>> {
        let format = ["--raw", "-z", "--no-abbrev", "--ignore-submodules=dirty"];
        let args = match target {
            Target::Tree(tree) => [&["diff-tree", "-r"], &format[..], options, &[parent, tree, "--"]].concat(),
            Target::Index => [&["diff-index", "--cached"], &format[..], options, &[parent, "--"]].concat(),
        };
        parse_raw_diff(&self.git.output(&args)?)
    }

    /// The trees that the next commit will have as parents: `HEAD`, and `MERGE_HEAD` during a merge.
    pub(crate) fn index_parents(&self) -> io::Result<Vec<String>> {
        let Some(head) = self.objects.head_tree()? else {
            let empty_tree = self.git.output(&["hash-object", "-t", "tree", "--stdin"])?;
            return Ok(vec![object_id(empty_tree.trim_ascii())?]);
        };
        let merged = std::fs::read_to_string(self.git.dir.join("MERGE_HEAD")).unwrap_or_default();
        std::iter::once(Ok(head)).chain(merged.lines().map(|id| self.objects.tree_of(id))).collect()
    }

    /// The content of the regular file at `path` in a commit.
    pub(crate) fn file(&self, commit: &str, path: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let mut id = self.objects.record(commit)?.target;
        let mut names = records(path, b'/').filter(|name| *name != b".").peekable();
        while let Some(name) = names.next() {
            let content = self.objects.read(&id)?.into_bytes()?;
            let mode = if names.peek().is_some() { Mode::Tree } else { Mode::File };
            let mut tree = Tree::new(&content, id.len() / 2);
            let entries = std::iter::from_fn(|| tree.next_entry().transpose()).collect::<io::Result<Vec<_>>>()?;
            let Some(entry) = entries.iter().find(|entry| entry.name == name && entry.mode == mode) else {
                return Ok(None);
            };
            id = entry.id();
        }
        self.objects.read(&id)?.into_bytes().map(|content| Some(content.into()))
    }

    /// The paths in the index that are below the opened folder, relative to it.
    pub(crate) fn tracked_files(&self) -> io::Result<Vec<Vec<u8>>> {
        let output = self.git.output(&["ls-files", "-z", "--cached", "--full-name", "--", ":/"])?;
        Ok(records(&output, 0).filter_map(|path| path.strip_prefix(self.prefix.as_slice())).map(Vec::from).collect())
    }

    /// The paths of the submodules in a commit.
    pub(crate) fn submodules(&self, commit: &str) -> io::Result<Vec<Vec<u8>>> {
        let output = self.git.output(&["ls-tree", "-r", "-d", "-z", "--full-tree", commit])?;
        let path =
            |record: &[u8]| Ok(record[memchr::memchr(b'\t', record).ok_or_else(|| unexpected(record))? + 1..].to_vec());
        records(&output, 0).filter(|record| record.starts_with(b"160000 ")).map(path).collect()
    }
}

/// Parses records such as `:100644 100644 OLD NEW M\0path\0`. A rename has two paths.
fn parse_raw_diff(output: &[u8]) -> io::Result<Vec<RawDiff>> {
    let mut fields = records(output, 0);
    let mut diffs = Vec::new();
    while let Some(header) = fields.next() {
        let words: Vec<&[u8]> = records(header.strip_prefix(b":").unwrap_or_default(), b' ').collect();
        let [old_mode, mode, old_id, id, status] = words[..] else { return Err(unexpected(header)) };
        let old_path = fields.next().ok_or_else(|| unexpected(header))?;
        let path = if status.starts_with(b"R") { fields.next().ok_or_else(|| unexpected(header))? } else { old_path };
        let blob = |mode, id| (Mode::parse(mode)? == Mode::File).then(|| object_id(id)).transpose();
        let is_submodule = Mode::parse(mode)? == Mode::Submodule;
        diffs.push(RawDiff {
            old: blob(old_mode, old_id)?.map(|id| (old_path.to_vec(), id)),
            path: path.to_vec(),
            id: if is_submodule { Some(object_id(id)?) } else { blob(mode, id)? },
            is_submodule,
            is_unmerged: status == b"U",
        });
    }
    Ok(diffs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unparsable_diff_output_is_an_error() {
        let id = "a".repeat(40);
        let rename = format!(":100644 100755 {id} {id} R090\0old\0new\0");
        let diffs = parse_raw_diff(rename.as_bytes()).expect("a rename");
        assert_eq!((&diffs[0].path[..], diffs[0].old.clone()), (&b"new"[..], Some((b"old".to_vec(), id))));
        for invalid in ["gpg: Signature made\0", &rename[..rename.len() - 4], ":100644 100644 abc def M\0a\0"] {
            assert!(parse_raw_diff(invalid.as_bytes()).is_err(), "{invalid:?}");
        }
    }
}
