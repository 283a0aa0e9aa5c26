//! The planted bugs of the commit loop. When no bug is planted, each hook returns its input unchanged.

use crate::item::Item;
use crate::mutants::{self, Mutant};
use crate::page::{Durable, Open, Page, PageName, SealError};
use crate::store::PageStore;
use std::cell::RefCell;
use std::io;

/// The items of the last page whose checkpoint was rejected.
pub(super) type RejectedItems = RefCell<Vec<Item>>;

/// The hooks for one shard.
#[derive(Debug)]
pub(super) struct Hooks<'a> {
    store: &'a PageStore,
    rejected: &'a RejectedItems,
    is_resumed: bool,
    has_items: bool,
    postponed: Option<(PageName, Vec<u8>)>,
}

impl<'a> Hooks<'a> {
    pub(super) fn new(store: &'a PageStore, rejected: &'a RejectedItems, is_resumed: bool) -> Self {
        Self { store, rejected, is_resumed, has_items: false, postponed: None }
    }

    pub(super) fn first_page(&self, shard_start: &[u8]) -> Result<Page<Open>, SealError> {
        let mut page = Page::new();
        let mut rejected = self.rejected.borrow_mut();
        if !self.is_resumed && rejected.last().is_some_and(|last| last.key.0.as_slice() < shard_start) {
            rejected.drain(..).try_for_each(|item| page.push(item))?;
        }
        Ok(page)
    }

    pub(super) fn item(&mut self, mut item: Item) -> Option<Item> {
        if mutants::is(Mutant::ScanDropsLastFinding) {
            item.found.pop();
        }
        let is_first = !std::mem::replace(&mut self.has_items, true);
        let is_skipped = mutants::is(Mutant::ScanResumesOneKeyLate) && self.is_resumed && is_first;
        (!is_skipped).then_some(item)
    }

    pub(super) fn put(&mut self, name: &PageName, content: &[u8]) -> io::Result<Durable> {
        if mutants::is(Mutant::ScanCheckpointBeforeStore) {
            self.flush();
            self.postponed = Some((name.clone(), content.to_vec()));
            return Ok(Durable);
        }
        self.store.put(name, content)
    }

    /// Writes the postponed page.
    pub(super) fn flush(&mut self) {
        if let Some((name, content)) = self.postponed.take() {
            // Ignore errors: a failed write has the same effect as the planted bug.
            _ = self.store.put(&name, &content);
        }
    }

    pub(super) fn checkpointed<E>(&self, name: &PageName, outcome: Result<(), E>) -> Result<(), E> {
        if outcome.is_err() && mutants::is(Mutant::ScanKeepsRefusedPage) {
            self.rejected.replace(self.store.get(name).map_or(Vec::new(), |page| page.items));
        }
        outcome
    }
}
