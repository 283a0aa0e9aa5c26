//! The unfinished items of a job's shard.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::ItemFailure;

/// The unfinished items of a shard, in ascending order. All of its other items are done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfinished {
    /// Failed items that stay in their shard, because a quota does not allow splitting them off.
    pub failed: Vec<(Range<u64>, ItemFailure)>,
    /// The items that have yet to run. They follow the failed ones.
    pub todo: Vec<Range<u64>>,
}

impl Unfinished {
    /// Applies a shard's record to the items from its cursor on. Without a record, all of them have yet to run.
    pub fn within(record: Option<Unfinished>, remaining: &Range<u64>) -> Unfinished {
        let mut unfinished = record.unwrap_or_else(|| Unfinished { failed: Vec::new(), todo: vec![remaining.clone()] });
        // The shard may have been split since the record was saved.
        Unfinished::limit(&mut unfinished.todo, remaining);
        unfinished.failed.retain_mut(|(items, _)| {
            items.end = items.end.min(remaining.end);
            remaining.contains(&items.start) && items.start < items.end
        });
        unfinished
    }

    /// Removes the items that are outside `positions`.
    pub fn limit(ranges: &mut Vec<Range<u64>>, positions: &Range<u64>) {
        for items in ranges.iter_mut() {
            *items = items.start.max(positions.start)..items.end.min(positions.end);
        }
        ranges.retain(|items| !items.is_empty());
    }

    pub fn ranges(&self) -> impl Iterator<Item = &Range<u64>> {
        self.failed.iter().map(|(items, _)| items).chain(&self.todo)
    }

    pub fn first(&self) -> Option<u64> {
        self.ranges().next().map(|items| items.start)
    }

    pub fn count(&self) -> u64 {
        self.ranges().map(|items| items.end.saturating_sub(items.start)).fold(0, u64::saturating_add)
    }
}
