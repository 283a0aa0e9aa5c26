//! Chooses the one record that counts for each item.
//!
//! An item has several records if a worker died between a result and its checkpoint,
//! or wrote after it had lost its lease. The worker whose checkpoint made the item done was its last holder,
//! so it had the highest fence. A batch's output cannot be divided,
//! so a record counts either for all of its items or for none.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use super::file::Record;

/// Returns disjoint records in input order. `excluded` are the items that are not done, as sorted, disjoint ranges.
pub(super) fn select(mut records: Vec<Record>, excluded: &[Range<u64>]) -> Vec<Record> {
    records.retain(|record| {
        let next = excluded.partition_point(|items| items.end <= record.items.start);
        excluded.get(next).is_none_or(|items| items.start >= record.items.end)
    });
    records.sort_unstable_by_key(|record| record.items.start);
    let mut selected = Vec::with_capacity(records.len());
    let mut overlapping = Vec::new();
    let mut end = 0;
    for record in records {
        if record.items.start >= end {
            selected.extend(latest(&mut overlapping));
        }
        end = end.max(record.items.end);
        overlapping.push(record);
    }
    selected.extend(latest(&mut overlapping));
    selected
}

/// Empties `records`, and returns those that no record with a higher fence replaces.
fn latest(records: &mut Vec<Record>) -> impl Iterator<Item = Record> + use<> {
    records.sort_unstable_by_key(|record| Reverse((record.fence, record.file, record.bytes.start)));
    let mut kept = BTreeMap::<u64, Record>::new();
    for record in records.drain(..) {
        let before = kept.range(..record.items.end).next_back();
        if before.is_none_or(|(_, other)| other.items.end <= record.items.start) {
            kept.insert(record.items.start, record);
        }
    }
    kept.into_values()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(records: &[(Range<u64>, u64)], excluded: &[Range<u64>]) -> Vec<(Range<u64>, u64)> {
        let record = |(items, fence): (Range<u64>, u64)| Record { items, fence, file: 0, bytes: 0..0 };
        let records = select(records.iter().cloned().map(record).collect(), excluded);
        records.into_iter().map(|record| (record.items, record.fence)).collect()
    }

    #[test]
    fn the_last_holder_counts_whatever_its_batch_size() {
        let records = [(4..6, 9), (0..2, 5), (2..6, 5), (6..10, 5), (2..4, 9), (6..8, 9), (8..10, 12), (8..10, 9)];
        assert_eq!(selected(&records, &[]), [(0..2, 5), (2..4, 9), (4..6, 9), (6..8, 9), (8..10, 12)]);
    }

    #[test]
    fn a_record_with_an_unfinished_item_does_not_count() {
        let records = [(0..4, 5), (0..2, 9), (3..4, 9), (4..5, 9), (5..6, 9)];
        assert_eq!(selected(&records, &[2..3, 5..9]), [(0..2, 9), (3..4, 9), (4..5, 9)]);
    }
}
