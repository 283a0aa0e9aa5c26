//! Failed items that stay in their shard, because a quota does not allow splitting them off.
//!
//! The shard's cursor stays at the first such item, and its token records what has happened beyond it. A worker that does not
//! know this record therefore repeats items, and never omits one. The shard is parked once only failed items remain.

use std::ops::Range;

use gossip_client::Cursor;
use gossip_common::job::{ItemFailure, ShardState};
use serde::{Deserialize, Serialize};

/// Half of the limit for a cursor's token, which also holds the [`ShardState`].
const MAX_BYTES: usize = 32 * 1024;

/// A failure keeps this much of its last line of stderr, so that many failures fit.
const MAX_STDERR_CHARS: usize = 200;

/// The unfinished items of a shard, in ascending order. All of its other items are done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unsplit {
    pub(crate) failed: Vec<(Range<u64>, ItemFailure)>,
    /// The items that have yet to run. They follow the failed ones.
    pub(crate) todo: Vec<Range<u64>>,
}

#[derive(Serialize, Deserialize)]
struct Token {
    #[serde(flatten)]
    state: ShardState,
    unsplit: Unsplit,
}

impl Unsplit {
    /// Reads a shard's record. Without one, all of the `remaining` items have yet to run.
    pub(crate) fn of(cursor: Option<&Cursor>, remaining: Range<u64>) -> Unsplit {
        let token = cursor.and_then(|cursor| serde_json::from_slice::<Token>(&cursor.token).ok());
        let all = || Unsplit { failed: Vec::new(), todo: vec![remaining.clone()] };
        let mut unsplit = token.map_or_else(all, |token| token.unsplit);
        // The shard may have been split since the record was saved.
        unsplit.limit_to(&remaining);
        unsplit.failed.retain(|(items, _)| remaining.contains(&items.start));
        unsplit
    }

    /// Forgets the items to run that are outside `positions`.
    pub(crate) fn limit_to(&mut self, positions: &Range<u64>) {
        for items in &mut self.todo {
            *items = items.start.max(positions.start)..items.end.min(positions.end);
        }
        self.todo.retain(|items| !items.is_empty());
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

    fn ranges(&self) -> impl Iterator<Item = &Range<u64>> {
        self.failed.iter().map(|(items, _)| items).chain(&self.todo)
    }

    pub(crate) fn first(&self) -> Option<u64> {
        self.ranges().next().map(|items| items.start)
    }

    pub(crate) fn count(&self) -> u64 {
        self.ranges().map(|items| items.end.saturating_sub(items.start)).sum()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.encode(&ShardState::default()).len() > MAX_BYTES
    }

    /// A cursor's token. `state` describes the first item to run.
    pub(crate) fn encode(&self, state: &ShardState) -> Vec<u8> {
        let token = Token { state: state.clone(), unsplit: self.clone() };
        serde_json::to_vec(&token).expect("a token is always serializable")
    }
}
