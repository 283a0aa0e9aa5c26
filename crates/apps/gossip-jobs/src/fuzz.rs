//! Entry points for the fuzz targets.

use std::ops::Range;
use std::path::Path;

use gossip_common::job::Job;

use crate::job::blocks::Block;
use crate::job::list;
use crate::job::sequence::Sequence;
pub use crate::results::fuzz::results;

/// A list's items, each followed by a NUL.
pub fn list(path: &Path) -> Option<Vec<u8>> {
    list::read(path, None).ok()
}

/// Reads the items at `positions`. Returns whether the block has them.
pub fn block(metadata: &[u8], positions: Range<u64>) -> bool {
    Block::unpack(metadata, &positions).map(|block| positions.for_each(|position| _ = block.item(position))).is_some()
}

/// Computes a job's first, middle and last value. Returns whether the job is a valid sequence.
pub fn sequence(job: &Job) -> bool {
    let values = |sequence: Sequence| [0, job.items / 2, job.items].map(|position| sequence.value(position));
    Sequence::of(job).ok().flatten().map(values).is_some()
}
