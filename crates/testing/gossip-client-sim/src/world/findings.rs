//! The violations that are found while a seed runs, and the counts of the events that a sweep must reach.

use std::cell::RefCell;
use std::collections::BTreeMap;

/// How often each event occurred.
pub(crate) type Coverage = BTreeMap<String, u64>;

thread_local! {
    pub(crate) static VIOLATIONS: RefCell<Vec<String>> = RefCell::default();
    pub(crate) static COVERAGE: RefCell<Coverage> = RefCell::default();
}

/// The text starts with the name of the violated rule.
pub(crate) fn violation(text: String) {
    VIOLATIONS.with_borrow_mut(|all| all.push(text));
}

/// A sweep is inconclusive if an event was counted, but never occurred.
pub(crate) fn count(event: &str, times: usize) {
    COVERAGE.with_borrow_mut(|coverage| *coverage.entry(event.into()).or_default() += times as u64);
}
