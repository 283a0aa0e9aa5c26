//! Log matching: an entry is identified by its index and term. Two entries with the same index and term
//! have the same content, and follow entries of the same term; by induction the logs before them are equal.

use std::collections::BTreeMap;
use std::hash::BuildHasher;

use foldhash::quality::FixedState;
use raft::eraftpb::Entry;

use super::{Checked, Rule, ensure};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Known {
    term: u64,
    digest: u64,
    /// The term of the previous entry, if the writing node knew it.
    after: Option<u64>,
}

/// Every entry that any node has written.
#[derive(Debug, Default)]
pub struct Logs {
    by_index: BTreeMap<u64, Vec<Known>>,
}

impl Logs {
    /// Records that a node writes `entries` after an entry of `previous_term`, if that term is known.
    ///
    /// # Errors
    /// Another node wrote something else under the same index and term.
    pub fn written(&mut self, entries: &[Entry], previous_term: Option<u64>) -> Checked {
        let mut after = previous_term;
        for entry in entries {
            let new = Known { term: entry.term, digest: digest(entry), after };
            let known = self.by_index.entry(entry.index).or_default();
            match known.iter_mut().find(|known| known.term == new.term) {
                Some(old) => {
                    let same =
                        old.digest == new.digest && (old.after == after || old.after.is_none() || after.is_none());
                    ensure(same, Rule::LogMatching, || {
                        format!("two entries at index {} of term {} differ: {old:?}, {new:?}", entry.index, entry.term)
                    })?;
                    old.after = old.after.or(after);
                }
                None => known.push(new),
            }
            after = Some(entry.term);
        }
        Ok(())
    }
}

fn digest(entry: &Entry) -> u64 {
    FixedState::default().hash_one((entry.entry_type as u64, &entry.data[..], &entry.context[..]))
}
