//! Jobs: runs in which `gossipctl` executes a command for each item of a list or range. `gossip_common::job` defines
//! how they are stored.

pub(crate) mod blocks;
pub(crate) mod create;
pub(crate) mod failed;
mod jsonl;
pub(crate) mod layout;
pub(crate) mod list;
pub(crate) mod progress;
pub(crate) mod sequence;
mod table;
mod text;
pub(crate) mod unsplit;
pub(crate) mod wait;

use std::ops::Range;

use gossip_client::{
    Client, Consistency, Cursor, Error, Reason, RunInfo, RunLoad, ShardInfo, ShardStatus, ShardSummary,
};
use gossip_common::job::{Job, ShardState, Timeline, Usage};
use gossip_ctl::failure::Failure;
use gossip_ctl::pages;

use blocks::Block;
use layout::Layout;

/// The run's job, or `None` if its shards were registered by hand.
pub(crate) fn of(run: &RunInfo) -> Result<Option<Job>, Failure> {
    Job::decode(&run.metadata).map_err(|error| Failure::Internal(format!("{}: {error}", run.run)))
}

/// `None` if the run does not exist.
pub(crate) async fn load(client: &Client, run: &str) -> Result<Option<RunLoad>, Error> {
    match client.run_load(run, Consistency::Linearizable).await {
        Err(error) if error.kind() == Reason::RunNotFound => Ok(None),
        read => read.map(|read| Some(read.value)),
    }
}

/// The run that has the job's items during a reset. A name has at most 128 characters.
pub(crate) fn reset_copy(run: &str) -> String {
    format!("{run:.122}.reset")
}

/// The name of the root shard that starts at `position`.
pub(crate) fn root_name(job: &Job, position: u64) -> String {
    format!("s{}", String::from_utf8_lossy(&job.key(position)))
}

/// Reads the layout from the job's first block. Returns `None` if the items have no columns.
pub(crate) async fn layout(client: &Client, run: &str, job: &Job) -> Result<Option<Layout>, Error> {
    if !job.kind.has_columns() {
        return Ok(None);
    }
    let shard = client.get_shard(run, &root_name(job, 0), Consistency::Linearizable).await?.value;
    Ok(Block::unpack(&shard.metadata, &(0..1)).and_then(|block| block.layout().cloned()))
}

/// The positions of a shard's unprocessed items.
pub(crate) fn remaining(job: &Job, shard: &ShardInfo) -> Option<Range<u64>> {
    job.remaining(&shard.range.start, &shard.range.end, shard.cursor.as_ref().map(|cursor| &cursor.key[..]))
}

pub(crate) fn state(cursor: Option<&Cursor>) -> ShardState {
    cursor.map(|cursor| ShardState::decode(&cursor.token)).unwrap_or_default()
}

/// The latest of the selected records of the job's command.
pub(crate) async fn last_usage(
    client: &Client,
    run: &str,
    select: impl Fn(&Usage) -> bool,
) -> Result<Option<Usage>, Error> {
    let mut timeline = Timeline::default();
    for summary in shards(client, run, None, Consistency::Linearizable).await?.value {
        timeline.add(state(summary.shard.cursor.as_ref()).usage.filter(&select).as_ref());
    }
    Ok(timeline.usage)
}

/// Lists shards without their metadata. Each page is a separate read.
pub(crate) async fn shards(
    client: &Client,
    run: &str,
    status: Option<ShardStatus>,
    consistency: Consistency,
) -> Result<gossip_client::Read<Vec<ShardSummary>>, Error> {
    let page = async |after: Option<String>| {
        client.list_summaries(run, status, after.as_deref(), pages::SIZE, consistency).await
    };
    pages::all(page).await
}
