//! The worker's planted bugs. Unless one is planted, each function here passes its input through.

use crate::item::Item;
use crate::mutants::{self, Mutant};
use crate::page::{Durable, Open, Page, PageName, SealError};
use crate::rules::Rules;
use crate::source::{KeyRange, Source};
use crate::store::PageStore;
use std::cell::Cell;
use std::io;
use std::ops::Bound;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The items of the last page whose checkpoint was rejected.
static REJECTED: Mutex<Vec<Item>> = Mutex::new(Vec::new());

pub(super) fn resume_range(mut range: KeyRange, source: &dyn Source, rules: &Rules) -> KeyRange {
    if mutants::is(Mutant::ScanResumesOneKeyLate)
        && matches!(range.start, Bound::Excluded(_))
        && let Some(Ok(next)) = source.list(rules, range.clone()).next()
    {
        range.start = Bound::Excluded(next.key);
    }
    range
}

/// The page with which the scan of a shard begins.
pub(super) fn first_page(shard_start: &[u8], is_resumed: bool) -> Result<Page<Open>, SealError> {
    let mut page = Page::new();
    if mutants::is(Mutant::ScanKeepsRefusedPage) && !is_resumed {
        let mut rejected = REJECTED.lock().unwrap_or_else(PoisonError::into_inner);
        if rejected.last().is_some_and(|last| last.key.0.as_slice() < shard_start) {
            rejected.drain(..).try_for_each(|item| page.push(item))?;
        }
    }
    Ok(page)
}

/// Wraps the store for one page.
pub(super) struct PageWriter<'a> {
    store: &'a PageStore,
    /// Long enough for a worker to be killed before a postponed write.
    delay: Duration,
    postponed: Cell<Option<Vec<u8>>>,
}

impl<'a> PageWriter<'a> {
    pub(super) fn new(store: &'a PageStore, delay: Duration) -> Self {
        Self { store, delay, postponed: Cell::new(None) }
    }

    pub(super) fn put(&self, name: &PageName, content: &[u8]) -> io::Result<Durable> {
        if mutants::is(Mutant::ScanCheckpointBeforeStore) {
            self.postponed.set(Some(content.to_vec()));
            return Ok(Durable);
        }
        self.store.put(name, content)
    }

    /// Receives the outcome of the page's checkpoint.
    pub(super) fn observe<T, E>(self, name: &PageName, outcome: Result<T, E>) -> Result<T, E> {
        if outcome.is_err() && mutants::is(Mutant::ScanKeepsRefusedPage) {
            let items = self.store.get(name).map_or(Vec::new(), |page| page.items);
            *REJECTED.lock().unwrap_or_else(PoisonError::into_inner) = items;
        }
        if let Some(content) = self.postponed.take().filter(|_| outcome.is_ok()) {
            std::thread::sleep(self.delay);
            // A failed write has the same effect as the bug.
            _ = self.store.put(name, &content);
        }
        outcome
    }
}
