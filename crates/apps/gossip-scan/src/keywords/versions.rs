//! Derives a file's keyword matches from the matches in its previous version, so that only the edited text is searched.

use super::{Keyword, Keywords};
use crate::edits::Edited;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The approximate size in bytes at which the cache is emptied.
const MAX_SIZE: usize = 8 << 20;
const BYTES_PER_VERSION: usize = 128;

/// The index and end offset of each keyword match, ordered by end offset. Texts are far smaller than 4 GiB.
type Occurrences = Vec<(u32, u32)>;

/// The keywords in recent versions, by blob id.
#[derive(Debug, Default)]
pub(super) struct Versions(Mutex<(HashMap<String, Arc<Occurrences>>, usize)>);

impl Keywords {
    /// Reports the same keywords as [`Self::each`]. `ids` identify the content of the old and the new version.
    pub(crate) fn each_in_version(&self, edited: &Edited<'_>, ids: [&str; 2], mut found: impl FnMut(Keyword)) {
        let lock = || self.versions.0.lock().unwrap_or_else(PoisonError::into_inner);
        let old = lock().0.get(ids[0]).cloned();
        let new = self.occurrences(edited, old.as_deref());
        for &(number, end) in &new {
            found(self.keyword(number as usize, end as usize));
        }
        let (versions, size) = &mut *lock();
        if *size > MAX_SIZE {
            *size = 0;
            versions.clear();
        }
        *size += BYTES_PER_VERSION + size_of_val(new.as_slice());
        versions.insert(ids[1].to_owned(), Arc::new(new));
    }

    fn occurrences(&self, edited: &Edited<'_>, old: Option<&Occurrences>) -> Occurrences {
        let text = edited.text.as_bytes();
        let mut new = Vec::with_capacity(old.map_or(0, Vec::len));
        // Adds the keywords that end after `from`, up to `to`.
        let search = |new: &mut Occurrences, from: usize, to: usize| {
            let start = from.saturating_sub(self.longest);
            self.each(&text[start..to], |Keyword { number, end, .. }| {
                new.extend((start + end > from).then_some((number as u32, (start + end) as u32)));
            });
        };
        let mut done = 0;
        for (old, (copy, old_start)) in old.into_iter().flat_map(|old| edited.copies().map(move |copy| (old, copy))) {
            // A keyword that ends before this offset may start before the unchanged range.
            let first = copy.start + self.longest;
            if first < copy.end {
                search(&mut new, done, first);
                let index = |offset: usize| old.partition_point(|(_, end)| *end as usize <= old_start + offset);
                let moved = |&(number, end): &(u32, u32)| (number, end - old_start as u32 + copy.start as u32);
                new.extend(old[index(self.longest)..index(copy.len())].iter().map(moved));
                done = copy.end;
            }
        }
        search(&mut new, done, text.len());
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn derived_keywords_equal_those_of_a_search() {
        let keywords = Keywords::new(&["key", "keyring", "ring", "a", "secret_access_key"]).expect("few words");
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let pieces = ["ke", "y", "Ring", "secret_", "access_key", "secret_access_key", "a", "\n"];
        let mut old = String::new();
        for version in 0..300 {
            let mut new = old.clone();
            for _ in 0..random.random_range(0..4) {
                let start = random.random_range(0..=new.len());
                let end = new.len().min(start + random.random_range(0..20));
                let count = random.random_range(0..9);
                let added: String = (0..count).filter_map(|_| pieces.choose(&mut random).copied()).collect();
                new.replace_range(start..end, &added);
            }
            let edited = Edited::new(old.as_bytes(), new.as_bytes()).expect("plain text");
            let mut derived = Vec::new();
            let ids = [version, version + 1].map(|id| id.to_string());
            keywords.each_in_version(&edited, [&ids[0], &ids[1]], |found| derived.push(found));
            let mut searched = Vec::new();
            keywords.each(new.as_bytes(), |found| searched.push(found));
            assert_eq!(derived, searched, "{version}");
            old = new;
        }
        assert!(old.len() > 2_000);
    }
}
