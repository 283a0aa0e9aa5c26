//! Divides a run's key space into the cells of the diagram on its page.

use std::ops::Range;

use gossip_common::job::Job;
use gossip_core::coordination::inspect::FrozenRun;
use gossip_core::coordination::{Key, ShardId, Stamp};

use super::phase::{Phase, Tally, items_of, parts};
use super::report::unregistered_phase;

pub(super) const MAX_CELLS: usize = 500;

/// The cell boundaries of a large run come from a sample of this many shards per cell. Sorting a million shards would
/// take several times as long.
const SAMPLES_PER_CELL: usize = 32;

/// Consecutive shards, or consecutive items of a job.
#[derive(Debug)]
pub(super) struct Cell {
    pub(super) contents: Contents,
    pub(super) tally: Tally,
}

#[derive(Debug)]
pub(super) enum Contents {
    /// The name and start key of the first shard.
    Shards(ShardId, Key),
    /// The positions of the items in the job.
    Items(Range<u64>),
}

/// Cells with about the same number of shards each, in key order.
pub(super) fn by_shards(run: &FrozenRun, shard_count: u64, now: Stamp) -> Vec<Cell> {
    let step = (shard_count as usize).div_ceil(MAX_CELLS * SAMPLES_PER_CELL).max(1);
    let mut sample = Vec::new();
    let mut lowest = None;
    for (index, shard) in run.leaves().enumerate() {
        let entry = (&shard.range.start, shard.name);
        if index % step == 0 {
            sample.push(entry);
        } else if lowest.is_none_or(|lowest| entry < lowest) {
            lowest = Some(entry);
        }
    }
    // The first cell must start at the run's first shard, even if the sample missed it.
    sample.extend(lowest);
    sample.sort_unstable();
    let count = sample.len().min(MAX_CELLS);
    let firsts: Vec<_> = (0..count).map(|cell| sample[cell * sample.len() / count]).collect();
    let mut tallies = vec![Tally::default(); count];
    for shard in run.leaves() {
        let cell = firsts.partition_point(|(start, _)| **start <= shard.range.start) - 1;
        tallies[cell][Phase::of(&shard, now)] += 1;
    }
    let contents = firsts.into_iter().map(|(start, name)| Contents::Shards(name.clone(), start.clone()));
    contents.zip(tallies).map(|(contents, tally)| Cell { contents, tally }).collect()
}

/// Cells with the same number of items each, in the order of the items.
pub(super) fn by_items(run: &FrozenRun, job: &Job, now: Stamp) -> Vec<Cell> {
    let count = job.items.min(MAX_CELLS as u64);
    let boundary = |cell: u64| (u128::from(cell) * u128::from(job.items) / u128::from(count)) as u64;
    let ranges: Vec<_> = (0..count).map(|cell| boundary(cell)..boundary(cell + 1)).collect();
    let mut tallies = vec![Tally::default(); ranges.len()];
    for shard in run.leaves() {
        for (phase, items) in parts(&items_of(job, &shard), &shard, now) {
            let first = ranges.partition_point(|range| range.end <= items.start);
            let cells = ranges[first..].iter().zip(&mut tallies[first..]);
            for (range, tally) in cells.take_while(|(range, _)| range.start < items.end) {
                tally[phase] += range.end.min(items.end) - range.start.max(items.start);
            }
        }
    }
    let cell = |(range, mut tally): (Range<u64>, Tally)| {
        let unregistered = range.end - range.start - tally.total();
        tally[unregistered_phase(run)] += unregistered;
        Cell { contents: Contents::Items(range), tally }
    };
    ranges.into_iter().zip(tallies).map(cell).collect()
}
