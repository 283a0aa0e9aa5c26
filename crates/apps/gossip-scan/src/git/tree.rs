//! Parses tree objects.

use super::unexpected;
use crate::item::hex;
use std::io;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    File,
    Tree,
    Submodule,
    /// A symbolic link, or an absent file.
    Other,
}

impl Mode {
    pub(super) fn parse(octal: &[u8]) -> io::Result<Self> {
        let digit = |mode: u32, digit: &u8| Some(mode.checked_mul(8)? | char::from(*digit).to_digit(8)?);
        let mode = octal.iter().try_fold(0, digit).filter(|_| !octal.is_empty());
        Ok(match mode.ok_or_else(|| unexpected(octal))? >> 12 {
            0o10 => Self::File,
            0o04 => Self::Tree,
            0o16 => Self::Submodule,
            _ => Self::Other,
        })
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct TreeEntry<'a> {
    pub(super) name: &'a [u8],
    pub(super) mode: Mode,
    pub(super) raw_id: &'a [u8],
    /// The whole entry as it is stored.
    raw: &'a [u8],
}

impl TreeEntry<'_> {
    pub(super) fn id(&self) -> String {
        hex(self.raw_id)
    }

    /// git sorts a folder as if its name ended with a slash.
    fn sort_key(&self) -> impl Iterator<Item = &u8> {
        self.name.iter().chain((self.mode == Mode::Tree).then_some(&b'/'))
    }
}

/// The entries of a tree that have not been read yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tree<'a> {
    rest: &'a [u8],
    id_length: usize,
}

impl<'a> Tree<'a> {
    /// Object ids have `id_length` bytes.
    pub(super) fn new(content: &'a [u8], id_length: usize) -> Self {
        Self { rest: content, id_length }
    }

    pub(super) fn next_entry(&mut self) -> io::Result<Option<TreeEntry<'a>>> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, "a tree object is damaged");
        let end = memchr::memchr(0, self.rest).ok_or_else(damaged)?;
        let space = self.rest[..end].iter().position(|byte| *byte == b' ').ok_or_else(damaged)?;
        let raw = self.rest.split_off(..end + 1 + self.id_length).ok_or_else(damaged)?;
        Ok(Some(TreeEntry {
            name: &raw[space + 1..end],
            mode: Mode::parse(&raw[..space])?,
            raw_id: &raw[end + 1..],
            raw,
        }))
    }

    /// Advances to the entry that has the same name and mode as an entry of another tree.
    ///
    /// If a tree is not sorted, this can miss the entry. That reports an extra change, but never misses one.
    pub(super) fn counterpart(&mut self, entry: &TreeEntry<'a>) -> io::Result<Option<TreeEntry<'a>>> {
        if let Some(rest) = self.rest.strip_prefix(entry.raw) {
            self.rest = rest;
            return Ok(Some(*entry));
        }
        let mut ahead = *self;
        while let Some(other) = ahead.next_entry()?.filter(|other| other.sort_key().le(entry.sort_key())) {
            *self = ahead;
            if other.name == entry.name && other.mode == entry.mode {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(content: &[u8]) -> io::Result<Vec<TreeEntry<'_>>> {
        let mut tree = Tree::new(content, 20);
        std::iter::from_fn(|| tree.next_entry().transpose()).collect()
    }

    #[test]
    fn truncated_trees_are_rejected() {
        let tree = [&b"100644 a b\0"[..], &[7; 20], b"40000 a\0", &[8; 20]].concat();
        let names: Vec<_> = entries(&tree).expect("a tree").iter().map(|entry| (entry.name, entry.mode)).collect();
        assert_eq!(names, [(&b"a b"[..], Mode::File), (b"a", Mode::Tree)]);
        assert!((32..tree.len()).all(|length| entries(&tree[..length]).is_err()));
    }

    #[test]
    fn counterparts_are_found_in_the_order_of_git() {
        let old = [&b"100644 a\0"[..], &[1; 20], b"100644 a.b\0", &[2; 20], b"100644 c\0", &[3; 20]].concat();
        let new = [&b"100755 a.b\0"[..], &[4; 20], b"40000 a\0", &[5; 20], b"100644 c\0", &[3; 20]].concat();
        let mut old = Tree::new(&old, 20);
        let counterpart = |entry| old.counterpart(&entry).expect("a tree").map(|other| other.raw_id[0]);
        assert_eq!(
            entries(&new).expect("a tree").into_iter().map(counterpart).collect::<Vec<_>>(),
            [Some(2), None, Some(3)]
        );
    }
}
