//! The objects below a path in a bucket.

use super::{Content, Entry, KeyRange, Listing, Options, Source, SourceError, Stream, cores, exclusions};
use crate::bucket::{self, Address, Bucket, BucketError, MAX_PAGE};
use crate::item::{Key, Version};
use crate::rules::{FileContext, Rules};
use ignore::gitignore::Gitignore;
use std::io;
use std::ops::Bound;

/// A character that sorts after all others, used as the upper bound of a key prefix.
const LAST: char = char::MAX;
/// The minimum thread count for a bucket. It is high because threads mostly wait for responses.
const MIN_THREADS: usize = 16;

#[derive(Debug)]
pub struct Objects {
    address: Address,
    bucket: Bucket,
    /// The prefix of all keys: empty, or with a trailing slash.
    root: String,
    /// The whole listing, sorted. Only for a single object, or a store that lists in another order.
    loaded: Option<Vec<bucket::Entry>>,
    excluded: Gitignore,
    /// The key prefix of the stored results, if they are below the root.
    results: Option<String>,
}

impl Objects {
    pub fn open(address: &Address, options: &Options) -> io::Result<Self> {
        if options.gitignore {
            return Err(io::Error::other(format!("--gitignore is for folders, and {address} is a bucket")));
        }
        let bucket = Bucket::open(&address.bucket, &options.access)?;
        let excluded = exclusions(&options.exclude)?;
        let mut root = address.prefix();
        let results =
            options.results.as_deref().and_then(Address::parse).filter(|other| other.bucket == address.bucket);
        let results = results.and_then(|results| Some(format!("{}/", results.path.strip_prefix(&root)?)));
        let mut loaded = None;
        if bucket.list(&root, "", 1).next().transpose()?.is_none() && !root.is_empty() {
            let mut candidates = bucket.list(&address.path, "", MAX_PAGE);
            let object = candidates.find(|entry| entry.as_ref().map_or(true, |entry| entry.key == address.path));
            loaded = Some(vec![object.ok_or_else(|| io::Error::other(format!("there is nothing at {address}")))??]);
            root.truncate(address.path.rfind('/').map_or(0, |slash| slash + 1));
        } else if !options.access.sorted_listing.map_or_else(|| bucket.lists_in_order(&root), Ok)? {
            let mut entries = bucket.list(&root, "", MAX_PAGE).collect::<Result<Vec<_>, _>>()?;
            entries.sort_by(|a, b| a.key.cmp(&b.key));
            entries.dedup_by(|a, b| a.key == b.key);
            loaded = Some(entries);
        }
        Ok(Self { address: address.clone(), bucket, root, loaded, excluded, results })
    }

    /// The objects after a key, which need not exist, in key order. A failure ends the listing and fails the source.
    fn after(&self, key: &str, page_size: usize) -> Box<dyn Iterator<Item = bucket::Entry> + Send + '_> {
        let mut previous = if key.is_empty() { String::new() } else { format!("{}{key}", self.root) };
        if let Some(entries) = &self.loaded {
            return Box::new(entries[entries.partition_point(|entry| entry.key <= previous)..].iter().cloned());
        }
        Box::new(self.bucket.list(&self.root, &previous, page_size).map_while(move |entry| {
            let entry = entry.map_err(|error| self.bucket.fail(&error.to_string())).ok()?;
            if entry.key <= previous {
                self.bucket.fail("the store stopped listing objects in key order: start the scan again");
                return None;
            }
            previous.clone_from(&entry.key);
            Some(entry)
        }))
    }

    /// As in a folder, an excluded folder excludes everything below it. `last_folder` caches that check.
    fn is_excluded(&self, rules: &Rules, key: &str, last_folder: &mut (String, bool)) -> bool {
        let folder = key.rfind('/').map_or("", |slash| &key[..slash]);
        if last_folder.0 != folder {
            let ends = folder.match_indices('/').map(|(at, _)| at).chain([folder.len()]);
            let is_allowed = ends.filter(|end| *end > 0).any(|end| rules.allow(FileContext::file(&folder[..end])));
            *last_folder = (folder.to_owned(), is_allowed);
        }
        last_folder.1
            || rules.allow(FileContext::file(key))
            || self.results.as_ref().is_some_and(|results| key.starts_with(results.as_str()))
            || self.excluded.matched_path_or_any_parents(key.trim_start_matches('/'), false).is_ignore()
    }
}

impl Source for Objects {
    fn name(&self) -> Key {
        Key(self.address.to_string().into_bytes())
    }

    fn list<'a>(&'a self, rules: &'a Rules, range: KeyRange) -> Listing<'a> {
        let start = match &range.start {
            Bound::Unbounded => String::new(),
            Bound::Excluded(key) => text(key).to_owned(),
            Bound::Included(key) => before(text(key)),
        };
        let end = range.clone();
        let mut last_folder = (String::new(), false);
        let objects = self.after(&start, MAX_PAGE).map(|entry| (Key(entry.key[self.root.len()..].into()), entry));
        Box::new(objects.take_while(move |(key, _)| !end.ends_before(key)).filter_map(move |(key, entry)| {
            // Stores list an empty folder as an empty object.
            let is_folder = entry.size == 0 && (key.0.is_empty() || key.0.ends_with(b"/"));
            let is_wanted =
                !is_folder && range.contains(&key) && !self.is_excluded(rules, text(&key), &mut last_folder);
            is_wanted.then(|| Ok(Entry { key, version: version(&entry.tag, entry.size), guard: None }))
        }))
    }

    fn open(&self, entry: &Entry) -> io::Result<Content> {
        if entry.version.is_some_and(|version| version.size() == 0) {
            return Ok(Content::File(Stream::empty(), entry.version));
        }
        let key = std::str::from_utf8(&entry.key.0).map_err(|_| BucketError::Missing)?;
        let object = self.bucket.read(&format!("{}{key}", self.root))?;
        let version = version(object.tag(), object.size());
        Ok(Content::File(Stream { size: object.size(), reader: Box::new(object) }, version))
    }

    fn split_point(&self, _: &Rules, range: &KeyRange) -> Option<Key> {
        let next = |after: &str| {
            let key = self.after(after, 1).next()?.key.split_off(self.root.len());
            (!range.ends_before(&Key(key.clone().into_bytes()))).then_some(key)
        };
        halve(text(range.start_key()?), next).map(|key| Key(key.into_bytes()))
    }

    fn display_key(&self, key: &Key) -> Key {
        Key([b"s3://", self.bucket.name().as_bytes(), b"/", self.root.as_bytes(), &key.0].concat())
    }

    fn failure(&self) -> Option<SourceError> {
        self.bucket.failure().map(|error| SourceError(error.to_string()))
    }

    fn threads(&self) -> usize {
        cores().max(MIN_THREADS)
    }
}

/// Returns `None` if the store has no ETag for an object that is not empty.
fn version(tag: &str, size: u64) -> Option<Version> {
    (!tag.is_empty() || size == 0).then(|| Version::of_tag(tag.as_bytes(), size))
}

/// The key's longest valid UTF-8 prefix. If the listing then starts too early, the extra keys are filtered out.
fn text(key: &Key) -> &str {
    key.0.utf8_chunks().next().map_or("", |chunk| chunk.valid())
}

/// A string that sorts just before the key.
fn before(key: &str) -> String {
    let mut before = key.to_owned();
    if let Some(last) = before.pop().filter(|last| *last > '\0') {
        before.extend([neighbour(u32::from(last) - 1), LAST]);
    }
    before
}

/// The character with this code point, or the last one before the surrogates.
fn neighbour(number: u32) -> char {
    char::from_u32(number).unwrap_or('\u{d7ff}')
}

/// Finds a key that has other keys on both sides, near the middle if keys are spread evenly. `next` returns the first key after a
/// string, and is called about twenty times, regardless of the number of keys.
fn halve(from: &str, next: impl Fn(&str) -> Option<String>) -> Option<String> {
    let first = next(from)?;
    let chars: Vec<char> = first.chars().collect();
    let beyond = |length: usize| next(&chars[..length].iter().chain([&LAST]).collect::<String>());
    // Finds the first position at which the remaining keys differ.
    let mut low = 0;
    let mut high = chars.len();
    while low < high {
        let middle = (low + high) / 2;
        if beyond(middle + 1).is_some() { high = middle } else { low = middle + 1 }
    }
    let Some(start) = chars.get(low) else { return next(&first) };
    let common: String = chars[..low].iter().collect();
    let at = |number: u32| format!("{common}{}", neighbour(number));
    let number = |key: &String| key.chars().nth(low).map_or(0, u32::from);
    // Finds the largest character at that position.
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

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::cell::Cell;
    use std::collections::BTreeSet;

    fn halved(keys: &BTreeSet<String>, from: &str) -> (Option<String>, usize) {
        let requests = Cell::new(0);
        let next = |after: &str| {
            requests.set(requests.get() + 1);
            keys.range::<str, _>((Bound::Excluded(after), Bound::Unbounded)).next().cloned()
        };
        (halve(from, next), requests.get())
    }

    proptest! {
        #[test]
        fn a_split_point_has_keys_on_both_sides(keys in prop::collection::btree_set("[a-c/\u{1}é\u{e000}]{1,6}", 0..20), from in "[a-c]{0,2}") {
            let left: Vec<&String> = keys.iter().filter(|key| **key > from).collect();
            let (point, _) = halved(&keys, &from);
            prop_assert_eq!(point.is_some(), left.len() > 1, "{:?} of {:?}", point, left);
            prop_assert!(point.is_none_or(|point| left[1..].contains(&&point)));
        }

        #[test]
        fn no_other_key_sorts_between_a_key_and_its_predecessor(key in "[\0a-c\u{e000}é]{1,4}", other in "[\0a-c\u{e000}é]{1,4}") {
            prop_assert!(before(&key) < key);
            prop_assert!(other >= key || other <= before(&key) || other.starts_with(&before(&key)));
        }
    }

    #[test]
    fn even_keys_are_split_in_the_middle_with_few_requests() {
        let keys: BTreeSet<String> = (0..100_000).map(|number| format!("logs/2026/host-{number:05}.log")).collect();
        let (point, requests) = halved(&keys, "logs/2026/host-00100.log");
        assert_eq!((point.as_deref(), requests < 25), (Some("logs/2026/host-50000.log"), true), "{requests}");
    }
}
