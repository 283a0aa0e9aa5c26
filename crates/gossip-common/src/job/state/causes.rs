//! Groups a job's failed items by their cause.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use super::{Cause, ItemFailure, item_numbers};
use crate::format::shortened;

/// Beyond this many groups, failures with a new message are grouped without it.
const MAX_GROUPS: usize = 1_000;

/// A group keeps the names of its first items.
const MAX_NAMES: usize = 20;

const MAX_TEXT_BYTES: usize = 500;

/// Failed items with the same result and the same last line of stderr, apart from their own names.
#[derive(Clone, Debug)]
pub struct CauseGroup {
    /// How the last try ended, or `parked` if no job worker has recorded that.
    pub cause: String,
    /// The last line of stderr with `{}` for the item, or the reason for parking.
    pub message: String,
    pub items: u64,
    /// The number of failures. A batch is one failure with several items.
    pub failures: u64,
    /// The names of the first failures, by position.
    pub names: BTreeMap<u64, String>,
    /// The first failure.
    pub example: Option<ItemFailure>,
}

#[derive(Debug, Default)]
pub struct Causes(BTreeMap<(String, String), CauseGroup>);

impl Causes {
    /// `reason` is the parked shard's.
    pub fn add(&mut self, items: &Range<u64>, failure: Option<&ItemFailure>, reason: &str) {
        let (cause, message) = match failure {
            Some(ItemFailure { item, cause, stderr, .. }) => {
                // An exit code stays, even if the item has the same number.
                let cause = if let Cause::NotStarted(text) = cause { without(item, text) } else { cause.to_string() };
                (cause, stderr.last().map(|line| without(item, line)).unwrap_or_default())
            }
            None => ("parked".into(), shortened(reason, MAX_TEXT_BYTES)),
        };

        let mut key = (cause, message);
        if self.0.len() >= MAX_GROUPS && !self.0.contains_key(&key) {
            key.1 = "(various messages)".into();
        }
        let group = self.0.entry(key).or_insert_with_key(|(cause, message)| CauseGroup {
            cause: cause.clone(),
            message: message.clone(),
            items: 0,
            failures: 0,
            names: BTreeMap::new(),
            example: None,
        });

        group.items += items.end.saturating_sub(items.start);
        group.failures += 1;
        if group.names.first_key_value().is_none_or(|(first, _)| items.start < *first) {
            group.example = failure.cloned();
        }

        let name = failure.map_or_else(|| item_numbers(items), |failure| shortened(&failure.item, MAX_TEXT_BYTES));
        group.names.insert(items.start, name);
        if group.names.len() > MAX_NAMES {
            group.names.pop_last();
        }
    }

    /// The largest group comes first.
    pub fn groups(&self) -> Vec<CauseGroup> {
        let mut groups: Vec<_> = self.0.values().cloned().collect();
        groups.sort_by_key(|group| Reverse(group.items));
        groups
    }
}

/// Replaces the item, and its file name, by `{}`.
fn without(item: &str, line: &str) -> String {
    let file = item.rsplit('/').next().unwrap_or(item);
    shortened(&without_word(file, &without_word(item, line)), MAX_TEXT_BYTES)
}

fn without_word(word: &str, line: &str) -> String {
    let mut text = String::new();
    let mut copied = 0;
    for (start, _) in line.match_indices(word).filter(|_| !word.is_empty()) {
        let end = start + word.len();
        if !line[..start].ends_with(char::is_alphanumeric) && !line[end..].starts_with(char::is_alphanumeric) {
            text.extend([&line[copied..start], "{}"]);
            copied = end;
        }
    }
    text + &line[copied..]
}
