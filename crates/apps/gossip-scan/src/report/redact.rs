//! Removes secrets from text when only their keyed hashes are known.

use crate::item::{Commit, Item, REDACTED, SecretId, SecretKey};
use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

/// The range of secret lengths to search for.
const LENGTHS: Range<usize> = 4..300;

/// The parts of a text that could be a secret: those that neither start nor end within a word.
pub(super) fn candidates(text: &str) -> impl Iterator<Item = Range<usize>> {
    let is_word = |at: usize| text.as_bytes().get(at).is_some_and(u8::is_ascii_alphanumeric);
    let is_boundary = move |at: &usize| text.is_char_boundary(*at) && !(*at > 0 && is_word(at - 1) && is_word(*at));
    (0..text.len()).filter(is_boundary).flat_map(move |start| {
        let ends = start + LENGTHS.start..(start + LENGTHS.end).min(text.len() + 1);
        ends.filter(is_boundary).map(move |end| start..end)
    })
}

/// Redacts the secrets wherever they appear in a finding's commit metadata.
pub(super) fn commits(items: &mut [Item], key: &SecretKey, secrets: &HashSet<SecretId>) {
    let redact = |text: &str| {
        let mut redacted = String::new();
        let mut copied = 0;
        for range in candidates(text).filter(|range| secrets.contains(&key.id(&text[range.clone()]))) {
            if range.start >= copied {
                redacted.extend([&text[copied..range.start], REDACTED]);
            }
            copied = copied.max(range.end);
        }
        redacted + &text[copied..]
    };
    let mut done = HashMap::<Arc<Commit>, Arc<Commit>>::new();
    for commit in items.iter_mut().flat_map(|item| &mut item.found).filter_map(|found| found.commit.as_mut()) {
        let redacted = done.entry(Arc::clone(commit)).or_insert_with(|| {
            let [author, email, message] = [&commit.author, &commit.email, &commit.message].map(|text| redact(text));
            Arc::new(Commit { author, email, message, ..Commit::clone(commit) })
        });
        *commit = Arc::clone(redacted);
    }
}
