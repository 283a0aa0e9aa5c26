//! Decides which items of a job's shard have run.
//! Any client can checkpoint, split or complete a shard, so only the records of job workers count.

use std::ops::Range;

use super::{ItemFailure, Running, ShardState, Unfinished, Usage};
use crate::format::number;
use crate::job::Job;

/// The items of one shard.
#[derive(Clone, Debug)]
pub struct ShardItems {
    pub all: Range<u64>,
    /// Ascending and disjoint, and within `all`.
    pub unfinished: Unfinished,
    /// The cursor's token. It is empty unless a job worker wrote it.
    pub state: ShardState,
}

impl ShardItems {
    /// `cursor` is the key and the token. `is_completed` is true if the shard is done, and was not skipped.
    pub fn new(job: &Job, start: &[u8], end: &[u8], cursor: Option<(&[u8], &[u8])>, is_completed: bool) -> ShardItems {
        let all = first_from(job, start)..if end.is_empty() { job.items } else { first_from(job, end) };
        let own = cursor.and_then(|(key, token)| job.position(key).zip(ShardState::parse(token)));
        let (next, mut state) =
            own.filter(|(next, _)| all.contains(next)).unwrap_or((all.start, ShardState::default()));
        let mut unfinished = Unfinished::within(state.unsplit.take(), &(next..all.end));
        if !unfinished.ranges().is_sorted_by(|a, b| a.end <= b.start) {
            unfinished = Unfinished::within(None, &(next..all.end));
        }
        if is_completed && state.confirms_completion() {
            unfinished = Unfinished::default();
        }
        ShardItems { all, unfinished, state }
    }

    /// The number of items that have run.
    pub fn done(&self) -> u64 {
        self.all.end.saturating_sub(self.all.start).saturating_sub(self.unfinished.count())
    }

    /// The command that has finished items of the shard, if any are finished.
    pub fn finisher(&self) -> Option<&Usage> {
        self.state.usage.as_ref().filter(|_| self.done() > 0)
    }

    /// The batch that `holder` of the shard's lease has last recorded as running.
    pub fn running(&self, holder: &str) -> Option<(Range<u64>, &Running)> {
        let running = self.state.running.as_ref().filter(|running| running.worker == holder)?;
        let todo = self.unfinished.todo.first()?;
        Some((todo.start..todo.start.saturating_add(running.items).min(todo.end), running))
    }

    /// The unfinished items of a parked shard, with their failure if a job worker has recorded one.
    pub fn failures(&self) -> Vec<(Range<u64>, Option<&ItemFailure>)> {
        let Unfinished { failed, todo } = &self.unfinished;
        // The state describes the first item to run.
        let mut first = self.state.failure.as_ref();
        let failed = failed.iter().map(|(items, failure)| (items.clone(), Some(failure)));
        failed.chain(todo.iter().map(|items| (items.clone(), first.take()))).collect()
    }
}

/// The first position whose key is at least `key`. Another kind of worker may have split a shard at any key.
fn first_from(job: &Job, key: &[u8]) -> u64 {
    job.position(key).unwrap_or_else(|| {
        let (mut low, mut high) = (0, job.items);
        while low < high {
            let middle = low + (high - low) / 2;
            if job.key(middle).as_slice() < key { low = middle + 1 } else { high = middle }
        }
        low
    })
}

/// Numbers items from 1, like the lines of a list: `#3` or `#1 – #500`.
pub fn item_numbers(items: &Range<u64>) -> String {
    let first = number(items.start.saturating_add(1));
    if items.end.saturating_sub(items.start) > 1 {
        format!("#{first} – #{}", number(items.end))
    } else {
        format!("#{first}")
    }
}
