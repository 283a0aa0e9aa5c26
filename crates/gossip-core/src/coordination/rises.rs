//! The rises of the fence offset.
//!
//! If all disks are reverted to a snapshot, the shards' own fences repeat, and no node can tell. So each new leader
//! raises the offset until its sum with the log index is the current time in microseconds. A fence grows by at most one
//! per entry, and no cluster appends a million entries per second. Every new sum of a fence and the offset therefore
//! exceeds the forgotten ones.
//!
//! The state machine does not know the offset with which the cluster was founded. A *rise* is the part above it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// How many rises are kept. A grant that is older than all but the first is reported with the first.
const KEPT: usize = 4_096;

/// The rise that applies from each of these log indexes on. Both numbers increase. Clones are cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetRises(Arc<Vec<(u64, u64)>>);

impl OffsetRises {
    /// The rise of a grant in the entry at `index`. A grant keeps it, because a retry of an old grant must not get a
    /// higher storage fence than the shard's later holders have.
    pub fn at(&self, index: u64) -> u64 {
        let earlier = self.0.partition_point(|(from, _)| *from <= index);
        self.0[..earlier].last().map_or(0, |(_, rise)| *rise)
    }

    /// The rise of the next grant.
    pub fn latest(&self) -> u64 {
        self.at(u64::MAX)
    }

    /// The first leader's clock, or the index of its entry if that is higher. It never changes.
    pub fn first_time(&self) -> Option<u64> {
        self.0.first().map(|(index, rise)| index.saturating_add(*rise))
    }

    /// Applies the entry at `index`, which has a leader's clock. A clock that is behind changes nothing.
    pub(super) fn raise(&mut self, index: u64, clock: u64) {
        let rise = clock.saturating_sub(index);
        if !self.0.is_empty() && rise <= self.latest() {
            return;
        }

        let rises = Arc::make_mut(&mut self.0);
        if rises.len() == KEPT {
            rises.remove(1);
        }
        rises.push((index, rise));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_keeps_its_rise_and_a_slow_clock_lowers_nothing() {
        let mut rises = OffsetRises::default();
        for (index, clock) in [(10, 1_010), (20, 500), (30, 2_030)] {
            rises.raise(index, clock);
        }
        assert_eq!([9, 11, 21, 31].map(|index| rises.at(index)), [0, 1_000, 1_000, 2_000]);
    }

    #[test]
    fn the_first_time_outlasts_any_number_of_leaders() {
        let mut rises = OffsetRises::default();
        assert_eq!(rises.first_time(), None);
        rises.raise(7, 0);
        (10..10 + 2 * KEPT as u64).for_each(|index| rises.raise(index, 100 * index));
        assert_eq!((rises.first_time(), rises.0.len()), (Some(7), KEPT));
    }
}
