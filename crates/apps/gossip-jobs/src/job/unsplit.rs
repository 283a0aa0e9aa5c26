//! Failed items that stay in their shard, because a quota does not allow splitting them off.
//!
//! The shard's cursor stays at the first such item, and its token records what has happened beyond it.
//! A worker that does not
//! know this record therefore repeats items, and never omits one. The shard is parked once only failed items remain.

use std::ops::Range;

use gossip_client::Cursor;
use gossip_common::job::{ItemFailure, ShardState, Unfinished};

/// Half of the limit for a cursor's token, which also holds the [`ShardState`].
const MAX_BYTES: usize = 32 * 1024;

/// A failure keeps this much of its last line of stderr, so that many failures fit.
const MAX_STDERR_CHARS: usize = 200;

/// A shard's [`Unfinished`] items, as its worker changes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unsplit {
    pub(crate) failed: Vec<(Range<u64>, ItemFailure)>,
    pub(crate) todo: Vec<Range<u64>>,
}

impl Unsplit {
    /// Reads a shard's record. Without one, all of the `remaining` items have yet to run.
    pub(crate) fn of(cursor: Option<&Cursor>, remaining: Range<u64>) -> Unsplit {
        let Unfinished { failed, todo } = Unfinished::within(super::state(cursor).unsplit, &remaining);
        Unsplit { failed, todo }
    }

    pub(crate) fn record(&self) -> Unfinished {
        Unfinished { failed: self.failed.clone(), todo: self.todo.clone() }
    }

    /// Forgets the items to run that are outside `positions`.
    pub(crate) fn limit_to(&mut self, positions: &Range<u64>) {
        Unfinished::limit(&mut self.todo, positions);
    }

    pub(crate) fn add_failure(&mut self, items: Range<u64>, mut failure: ItemFailure) {
        let last_line = failure.stderr.pop().map(|line| line.chars().take(MAX_STDERR_CHARS).collect());
        failure.stderr = last_line.into_iter().collect();
        self.limit_to(&(items.end..u64::MAX));
        self.failed.push((items, failure));
    }

    /// Makes the failed items run again.
    pub(crate) fn retry(&mut self) {
        self.todo.splice(..0, self.failed.drain(..).map(|(items, _)| items));
    }

    pub(crate) fn is_full(&self) -> bool {
        ShardState { unsplit: Some(self.record()), ..ShardState::default() }.encode().len() > MAX_BYTES
    }
}
