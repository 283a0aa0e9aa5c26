//! `run reset --keep-results`: marks the items with a stored result as done in the new job.
//!
//! It splits and completes shards as a worker would. If it is interrupted, the remaining items would merely run again.

use std::ops::Range;

use gossip_client::{Client, Cursor, Error, LeaseGuard, LeaseOptions, ShardSpec};
use gossip_common::job::{Job, ShardState, Usage};

use super::LEASE;

/// `kept` are sorted ranges with gaps between them. `usage` names the command that has produced their results.
pub(super) async fn complete(
    client: &Client,
    run: &str,
    job: &Job,
    roots: &[ShardSpec],
    kept: &[Range<u64>],
    usage: Option<Usage>,
) -> Result<(), Error> {
    let token = ShardState { completed: true, usage, ..ShardState::default() }.encode();
    for root in roots {
        let Some(mut rest) = job.remaining(&root.range.start, &root.range.end, None) else { continue };
        let mut shard = root.shard.clone();
        while let Some(next) = first_overlap(kept, &rest) {
            let is_kept = next.start == rest.start;
            let end = if is_kept { next.end } else { next.start };
            let guard = LeaseGuard::acquire(client, run, &shard, "reset", LeaseOptions::lease(LEASE)).await?;
            if end < rest.end {
                shard = guard.split_residual(client.op_id(), job.key(end)).await?.shard;
            }
            if is_kept {
                guard.complete(client.op_id(), Some(Cursor { key: job.key(rest.start), token: token.clone() })).await?;
            } else {
                guard.release().await?;
            }
            rest.start = end;
        }
    }
    Ok(())
}

fn first_overlap(sorted: &[Range<u64>], items: &Range<u64>) -> Option<Range<u64>> {
    let next = sorted.get(sorted.partition_point(|range| range.end <= items.start))?;
    Some(next.start.max(items.start)..next.end.min(items.end)).filter(|overlap| !overlap.is_empty())
}
