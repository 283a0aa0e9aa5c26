//! The keys at which a holder has split its shard.

use std::iter::successors;
use std::sync::OnceLock;

/// A list of descending keys. It only grows, because [`Shard::todo`](crate::Shard::todo) returns references into it.
#[derive(Debug, Default)]
pub(super) struct Cuts(OnceLock<Box<Cut>>);

#[derive(Debug)]
struct Cut {
    key: Vec<u8>,
    lower: Cuts,
}

impl Cuts {
    /// Ignores a key above the lowest one, which a repeated or concurrent split may report.
    pub(super) fn add(&self, key: &[u8]) {
        let new = || Box::new(Cut { key: key.to_vec(), lower: Cuts::default() });
        let mut cut = self.0.get_or_init(new);
        while key < &cut.key[..] {
            cut = cut.lower.0.get_or_init(new);
        }
    }

    pub(super) fn lowest(&self) -> Option<&[u8]> {
        successors(self.0.get(), |cut| cut.lower.0.get()).last().map(|cut| &cut.key[..])
    }
}

impl Drop for Cuts {
    /// Dropping a long list recursively would overflow the stack.
    fn drop(&mut self) {
        let mut next = self.0.take();
        while let Some(mut cut) = next {
            next = cut.lower.0.take();
        }
    }
}
