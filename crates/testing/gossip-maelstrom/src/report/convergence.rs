//! Measures how long values are missing from reads outside partitions. Times are nanoseconds since the start of the
//! history.

use std::collections::HashSet;
use std::time::Duration;

/// A period without a partition.
#[derive(Clone, Copy, Debug)]
struct Period {
    /// When the previous partition ended. `None` for the period before the first partition.
    healed: Option<i64>,
    /// When the next partition was requested.
    end: Option<i64>,
}

/// A read that began outside a partition.
#[derive(Clone, Copy, Debug)]
struct Read {
    began: i64,
    /// The end time of the partition that preceded this read's period.
    healed: Option<i64>,
    /// When the oldest value that the read lacks was acknowledged.
    oldest_missing: Option<i64>,
}

/// Consumes the events of a history, in order.
#[derive(Clone, Debug)]
pub(super) struct Convergence {
    periods: Vec<Period>,
    /// Each value with the time of its acknowledgement, oldest first.
    values: Vec<(String, i64)>,
    reads: Vec<Read>,
}

impl Default for Convergence {
    fn default() -> Self {
        Convergence { periods: vec![Period { healed: None, end: None }], values: Vec::new(), reads: Vec::new() }
    }
}

impl Convergence {
    pub(super) fn partitioned(&mut self, time: i64) {
        if let Some(period) = self.periods.last_mut() {
            period.end.get_or_insert(time);
        }
    }

    /// Maelstrom also records the end of a partition when there is none. That does not start a new period.
    pub(super) fn healed(&mut self, time: i64) {
        if self.periods.last().is_some_and(|period| period.end.is_some()) {
            self.periods.push(Period { healed: Some(time), end: None });
        }
    }

    pub(super) fn acknowledged(&mut self, value: String, time: i64) {
        self.values.push((value, time));
    }

    pub(super) fn read(&mut self, began: i64, values: &HashSet<String>) {
        let contains = |period: &&Period| {
            period.healed.is_none_or(|healed| healed <= began) && period.end.is_none_or(|end| began < end)
        };
        if let Some(period) = self.periods.iter().find(contains) {
            let missing = self.values.iter().find(|(value, _)| !values.contains(value));
            self.reads.push(Read { began, healed: period.healed, oldest_missing: missing.map(|(_, time)| *time) });
        }
    }

    /// For each read after a partition, the time from the end of that partition to the read.
    pub(super) fn reads_after_heals(&self) -> impl Iterator<Item = Duration> {
        self.reads.iter().filter_map(|read| Some(between(read.healed?, read.began)))
    }

    /// The longest time for which a value that was due was still missing from a read. A value is due once it is
    /// acknowledged, but not before the nodes have had `reconnect` to reconnect after a partition ends. `None` if
    /// nothing was read after a partition.
    pub(super) fn slowest(&self, reconnect: Duration) -> Option<Duration> {
        self.reads_after_heals().next()?;
        let overdue = |read: &Read| {
            let since_reconnect = read.healed.map(|healed| between(healed, read.began).saturating_sub(reconnect));
            Some(between(read.oldest_missing?, read.began).min(since_reconnect.unwrap_or(Duration::MAX)))
        };
        Some(self.reads.iter().filter_map(overdue).max().unwrap_or_default())
    }
}

/// Zero if `end` is before `start`.
fn between(start: i64, end: i64) -> Duration {
    Duration::from_nanos(u64::try_from(end.saturating_sub(start)).unwrap_or(0))
}
