//! Queries about periods of time. They take logarithmic time, because a long run has many faults and many calls.

/// Returns how much of the time between two moments counts as stalled.
pub(crate) type Stall<'a> = dyn Fn(i64, i64) -> i64 + 'a;

/// Whether the whole period counts as stalled. Nothing less explains a failure that shows no delay to compare.
pub(crate) fn is_stalled(stall: &Stall<'_>, from: i64, to: i64) -> bool {
    stall(from, to) >= to.saturating_sub(from)
}

/// Closed intervals of time, sorted and disjoint.
#[derive(Clone, Debug, Default)]
pub(crate) struct Periods(Vec<(i64, i64)>);

impl Periods {
    /// Whether any period has a moment between these times.
    pub(crate) fn overlap(&self, from: i64, to: i64) -> bool {
        let next = self.0.partition_point(|(_, end)| *end < from);
        self.0.get(next).is_some_and(|(start, _)| *start <= to)
    }

    /// The first time at which `length` has passed after `from` without touching any period.
    pub(crate) fn end_of_gap(&self, from: i64, length: i64) -> i64 {
        let mut gap_start = from;
        for &(start, end) in &self.0[self.0.partition_point(|(_, end)| *end < from)..] {
            if gap_start.saturating_add(length) < start {
                break;
            }
            gap_start = end;
        }
        gap_start.saturating_add(length)
    }

    pub(crate) fn as_slice(&self) -> &[(i64, i64)] {
        &self.0
    }
}

impl FromIterator<(i64, i64)> for Periods {
    fn from_iter<I: IntoIterator<Item = (i64, i64)>>(periods: I) -> Self {
        let mut sorted = Vec::from_iter(periods);
        sorted.sort_unstable();
        let mut merged: Vec<(i64, i64)> = Vec::new();
        for (from, to) in sorted {
            match merged.last_mut().filter(|(_, end)| from <= *end) {
                Some((_, end)) => *end = to.max(*end),
                None => merged.push((from, to)),
            }
        }
        Periods(merged)
    }
}
