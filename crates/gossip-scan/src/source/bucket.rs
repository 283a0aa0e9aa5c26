//! Objects below a path of a bucket, in the order of their keys. A store lists them from any key on.

use super::{Listed, Next, excluded};
use crate::bucket::{Access, Address, Bucket, BucketError, Entry, Object};
use crate::item::{Item, Key, Version};
use crate::rules::Rules;
use ignore::gitignore::Gitignore;
use sha2::{Digest, Sha256};
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;

/// As many as a store gives at once.
const PAGE: usize = 1_000;
/// Comes after everything that begins like what stands before it.
const LAST: char = char::MAX;

#[derive(Debug)]
pub struct Objects {
    bucket: Bucket,
    /// What stands before each key: empty, or with a slash at the end.
    root: String,
    /// The one object that was named.
    only: Option<String>,
    excluded: Gitignore,
    /// Where the results are, if they are below the root.
    apart: Option<String>,
}

impl Objects {
    /// Looks whether there is anything. `exclude`: patterns as in a `.gitignore`. `apart`: where the results are.
    pub fn open(address: &Address, access: &Access, exclude: &[String], apart: Option<&Path>) -> io::Result<Self> {
        let bucket = Bucket::open(&address.bucket, access)?;
        let excluded = excluded(exclude).map_err(io::Error::other)?;
        let folder = if address.path.is_empty() { String::new() } else { format!("{}/", address.path) };
        let apart = apart.and_then(Address::parse).filter(|apart| apart.bucket == address.bucket);
        let apart = apart.and_then(|apart| Some(format!("{}/", apart.path.strip_prefix(&folder)?)));
        let mut this = Self { bucket, root: folder, only: None, excluded, apart };
        if this.bucket.list(&this.root, "", 1)?.entries.is_empty() && !address.path.is_empty() {
            let first = this.bucket.list(&address.path, "", 1)?.entries.into_iter().next();
            if first.is_none_or(|first| first.key != address.path) {
                return Err(io::Error::other(format!("there is nothing at {address}")));
            }
            let name = address.path.rfind('/').map_or(0, |slash| slash + 1);
            this.only = Some(address.path[name..].to_owned());
            this.root = address.path[..name].to_owned();
        }
        Ok(this)
    }

    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// An object's name in a report.
    pub(super) fn display_key(&self, key: &Key) -> Key {
        Key([b"s3://", self.bucket.name().as_bytes(), b"/", self.root.as_bytes(), &key.0].concat())
    }

    pub(crate) fn read(&self, key: &Key) -> Result<Object, BucketError> {
        let key = std::str::from_utf8(&key.0).map_err(|_| BucketError::Missing)?;
        self.bucket.read(&format!("{}{key}", self.root))
    }

    pub(super) fn list<'a>(&'a self, rules: &'a Rules, from: Bound<Key>) -> Walk<'a> {
        let start = match &from {
            Bound::Unbounded => String::new(),
            Bound::Excluded(key) => text(key).to_owned(),
            Bound::Included(key) => before(text(key)),
        };
        Walk { objects: self, rules, from, start, page: Vec::new().into_iter(), more: true, folder: None }
    }

    /// The next objects behind a key, which need not exist.
    fn page(&self, after: &str, most: usize) -> Result<(Vec<Entry>, bool), BucketError> {
        if let Some(only) = &self.only {
            let key = format!("{}{only}", self.root);
            let found = if after < only.as_str() { self.bucket.list(&key, "", 1)?.entries } else { Vec::new() };
            return Ok((found.into_iter().filter(|entry| entry.key == key).collect(), false));
        }
        let start = if after.is_empty() { String::new() } else { format!("{}{after}", self.root) };
        let listing = self.bucket.list(&self.root, &start, most)?;
        Ok((listing.entries, listing.more))
    }

    /// An existing key that parts what comes after `from` and before `end`.
    pub(super) fn middle(&self, from: &Bound<Key>, end: Option<&Key>) -> Option<Key> {
        let (Bound::Included(from) | Bound::Excluded(from)) = from else { return None };
        let next = |after: &str| -> Option<String> {
            let (page, _) = self.page(after, 1).ok()?;
            let key = page.into_iter().next()?.key.split_off(self.root.len());
            end.is_none_or(|end| key.as_bytes() < end.0.as_slice()).then_some(key)
        };
        halve(text(from), next).map(|key| Key(key.into_bytes()))
    }
}

/// Keys of objects are UTF-8. Of another one, what is: a listing that begins too early leaves out what it must.
fn text(key: &Key) -> &str {
    key.0.utf8_chunks().next().map_or("", |chunk| chunk.valid())
}

/// A text before which nearly all smaller keys come, and this one after it.
fn before(key: &str) -> String {
    let mut before = key.to_owned();
    if let Some(last) = before.pop().filter(|last| *last > '\0') {
        before.extend([neighbour(u32::from(last) - 1), LAST]);
    }
    before
}

/// The character of this number, or the one behind the gap that numbers of characters have.
fn neighbour(number: u32) -> char {
    char::from_u32(number).unwrap_or('\u{d7ff}')
}

/// Finds a key that has others on both sides, near the middle if keys are spread evenly. `next` gives the first key behind a
/// text: that is all that a store can tell. Asks some twenty times, however many keys there are.
fn halve(from: &str, next: impl Fn(&str) -> Option<String>) -> Option<String> {
    let first = next(from)?;
    let chars: Vec<char> = first.chars().collect();
    let beyond = |length: usize| next(&chars[..length].iter().chain([&LAST]).collect::<String>());
    // All keys that are left begin with the same characters. The first one in which they differ:
    let (mut low, mut high) = (0, chars.len());
    while low < high {
        let middle = (low + high) / 2;
        if beyond(middle + 1).is_some() { high = middle } else { low = middle + 1 }
    }
    let Some(start) = chars.get(low) else { return next(&first) };
    let common: String = chars[..low].iter().collect();
    let at = |number: u32| format!("{common}{}", neighbour(number));
    let number = |key: &String| key.chars().nth(low).map_or(0, u32::from);
    // The largest character there.
    let mut last = number(&beyond(low + 1)?);
    let mut limit = if next(&format!("{common}\u{7f}")).is_some() { u32::from(LAST) } else { 0x7f };
    while last < limit {
        let middle = last + (limit - last).div_ceil(2);
        match next(&at(middle)) {
            Some(key) if number(&key) >= middle => last = number(&key),
            _ => limit = middle - 1,
        }
    }
    let middle = u32::from(*start) + (last - u32::from(*start)).div_ceil(2);
    next(&format!("{}{LAST}", at(middle - 1)))
}

#[derive(Debug)]
pub(super) struct Walk<'a> {
    objects: &'a Objects,
    rules: &'a Rules,
    from: Bound<Key>,
    /// Behind what the next page begins.
    start: String,
    page: std::vec::IntoIter<Entry>,
    more: bool,
    /// The folder of the last key, and whether all in it is left out.
    folder: Option<(String, bool)>,
}

impl Walk<'_> {
    /// As in a folder of files: what a rule or the user leaves out by its name is left out with all below it.
    fn leaves_out(&mut self, key: &str) -> bool {
        let folder = key.rfind('/').map_or("", |slash| &key[..slash]);
        if self.folder.as_ref().is_none_or(|(last, _)| last != folder) {
            let ends = folder.match_indices('/').map(|(at, _)| at).chain([folder.len()]);
            let out = ends.filter(|end| *end > 0).any(|end| self.rules.allow_path(&folder[..end]));
            self.folder = Some((folder.to_owned(), out));
        }
        self.folder.as_ref().is_some_and(|(_, out)| *out)
            || self.rules.allow_path(key)
            || self.objects.apart.as_ref().is_some_and(|apart| key.starts_with(apart.as_str()))
            || self.objects.excluded.matched_path_or_any_parents(key.trim_start_matches('/'), false).is_ignore()
    }
}

impl Iterator for Walk<'_> {
    type Item = Listed;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let Some(entry) = self.page.next() else {
                if !self.more {
                    return None;
                }
                match self.objects.page(&self.start, PAGE) {
                    Ok((page, more)) => (self.page, self.more) = (page.into_iter(), more),
                    // The bucket has failed, so the caller must stop requesting objects.
                    Err(error) => {
                        self.more = false;
                        let key = Key(self.start.clone().into_bytes());
                        return Some(Err(Item { skipped: Some(error.to_string()), ..Item::new(key) }));
                    }
                }
                continue;
            };
            let Some(key) = entry.key.strip_prefix(&self.objects.root) else { continue };
            key.clone_into(&mut self.start);
            // Stores show an empty folder as an empty object.
            let is_folder = entry.size == 0 && (key.is_empty() || key.ends_with('/'));
            let key = Key(key.as_bytes().to_vec());
            if is_folder || !(self.from.clone(), Bound::Unbounded).contains(&key) || self.leaves_out(text(&key)) {
                continue;
            }
            return Some(Ok(Next { key, version: version(&entry.tag, entry.size) }));
        }
    }
}

/// What a store says of a content. None: it says nothing.
pub(crate) fn version(tag: &str, size: u64) -> Option<Version> {
    let hash = Sha256::digest(tag);
    let inode = hash.iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte));
    (!tag.is_empty()).then_some(Version { inode, size, changed: 0 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::cell::Cell;
    use std::collections::BTreeSet;

    fn halved(keys: &BTreeSet<String>, from: &str) -> (Option<String>, usize) {
        let asked = Cell::new(0);
        let next = |after: &str| {
            asked.set(asked.get() + 1);
            keys.range::<str, _>((Bound::Excluded(after), Bound::Unbounded)).next().cloned()
        };
        (halve(from, next), asked.get())
    }

    proptest! {
        #[test]
        fn a_cut_has_keys_on_both_sides(keys in prop::collection::btree_set("[a-c/\u{1}é\u{e000}]{1,6}", 0..20), from in "[a-c]{0,2}") {
            let left: Vec<&String> = keys.iter().filter(|key| **key > from).collect();
            let (cut, _) = halved(&keys, &from);
            prop_assert_eq!(cut.is_some(), left.len() > 1, "{:?} of {:?}", cut, left);
            prop_assert!(cut.is_none_or(|cut| left[1..].contains(&&cut)));
        }

        #[test]
        fn what_comes_before_a_key_is_before_it(key in "[\0a-c\u{e000}é]{1,4}", other in "[\0a-c\u{e000}é]{1,4}") {
            prop_assert!(before(&key) < key);
            prop_assert!(other >= key || other <= before(&key) || other.starts_with(&before(&key)));
        }
    }

    #[test]
    fn even_keys_are_parted_in_the_middle_with_few_questions() {
        let keys: BTreeSet<String> = (0..100_000).map(|number| format!("logs/2026/host-{number:05}.log")).collect();
        let (cut, asked) = halved(&keys, "logs/2026/host-00100.log");
        assert_eq!((cut.as_deref(), asked < 25), (Some("logs/2026/host-50000.log"), true), "{asked}");
    }
}
