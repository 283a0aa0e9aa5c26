//! `run create` for a job: creates the run, registers its shards and starts it.
//!
//! Every step starts from the run's current state. So the command can be repeated after an interruption, or run on several
//! machines at once.

use gossip_client::{Client, Consistency, Reason, RunInfo, RunStatus, ShardSpec};
use gossip_common::format::count;
use gossip_common::job::{FORMAT, Job, Kind};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::sequence::Sequence;
use super::{blocks, list};
use crate::args::JobInput;
use crate::failure::Failure;
use crate::show::{self, Report};

/// Limits a request to 1 MiB.
const SHARDS_PER_REQUEST: usize = 64;

pub(crate) async fn create(client: &Client, run: &str, input: &JobInput, metadata: String) -> Result<Report, Failure> {
    let (job, roots) = plan(input, metadata).map_err(Failure::Usage)?;
    let info = store(client, run, &job, &roots).await?;
    let mut json = show::run(&info).json;
    show::add(&mut json, json!({ "items": job.items }));
    Ok(Report { text: format!("{run}: {}, {}", count(job.items, "item"), info.status), json })
}

fn plan(input: &JobInput, metadata: String) -> Result<(Job, Vec<ShardSpec>), String> {
    let job = |kind, items, input| Job { gossip_job: FORMAT, kind, items, input, metadata };
    let range =
        |(sequence, items): (Sequence, u64)| (items, format!("{}..{}", sequence.value(0), sequence.value(items)));
    if let Some(path) = &input.lines {
        let items = list::read(path)?;
        let blocks = blocks::pack(&items)?;
        let total = blocks.last().map_or(0, |block| block.positions.end);
        let job = job(Kind::Lines, total, format!("{:x}", Sha256::digest(&items)));
        let roots = blocks.into_iter().map(|block| root(&job, block.positions, block.bytes)).collect();
        return Ok((job, roots));
    }
    let (kind, (items, input)) = match (&input.ids, &input.dates) {
        (Some(ids), _) => (Kind::Ids, range(Sequence::ids(ids)?)),
        (_, Some(dates)) => (Kind::Dates, range(Sequence::dates(dates)?)),
        _ => (Kind::Uuids, (input.uuids.unwrap_or(1), String::new())),
    };
    let job = job(kind, items, input);
    // Start with one root shard. Workers split it as needed, at batch boundaries.
    let roots = vec![root(&job, 0..items, Vec::new())];
    Ok((job, roots))
}

fn root(job: &Job, positions: std::ops::Range<u64>, metadata: Vec<u8>) -> ShardSpec {
    let start = job.key(positions.start);
    let name = format!("s{}", String::from_utf8_lossy(&start));
    ShardSpec { metadata, ..ShardSpec::new(name, start, job.key(positions.end)) }
}

async fn store(client: &Client, run: &str, job: &Job, roots: &[ShardSpec]) -> Result<RunInfo, Failure> {
    let current = async || client.get_run(run, Consistency::Linearizable).await.map(|read| read.value);
    let mut info = match client.create_run(client.op_id(), run, job.encode()).await {
        Err(error) if error.kind() == Reason::RunExists => current().await?,
        created => created?,
    };
    loop {
        check_existing(&info, job)?;
        if info.status != RunStatus::Open {
            return Ok(info);
        }
        let registered = usize::try_from(info.roots).unwrap_or(usize::MAX);
        info = match register_next(client, run, roots, registered).await {
            Ok(info) => info,
            Err(error) => match current().await {
                // Another `run create` made progress, or our own request took effect despite the error.
                Ok(now) if now.roots != info.roots || now.status != info.status => now,
                _ => return Err(with_remedy(error, run)),
            },
        };
    }
}

/// Explains that a job whose shards were not all registered still takes space.
fn with_remedy(mut failure: Failure, run: &str) -> Failure {
    if let Failure::Call { error, .. } = &mut failure
        && error.kind() != Reason::RunExists
    {
        error.message += &format!(
            "\n{run} is only partly stored, has not started, and counts against the quota. Repeat this command to continue. \
             To remove it: gossipctl run cancel {run} && gossipctl run delete {run}"
        );
    }
    failure
}

/// The last request also starts the run.
async fn register_next(client: &Client, run: &str, roots: &[ShardSpec], registered: usize) -> Result<RunInfo, Failure> {
    check_registered(client, run, roots, registered).await?;
    let end = roots.len().min(registered + SHARDS_PER_REQUEST);
    if registered == end {
        return Ok(client.start_run(client.op_id(), run).await?);
    }
    Ok(client.register_shards(client.op_id(), run, roots[registered..end].to_vec(), end == roots.len()).await?)
}

fn check_existing(info: &RunInfo, job: &Job) -> Result<(), Failure> {
    let run = &info.run;
    let exists = |message: String| Err(Failure::rejected("RUN_EXISTS", message));
    let is_same = |other: &Job| other.kind == job.kind && other.items == job.items && other.input == job.input;
    if !super::of(info)?.as_ref().is_some_and(is_same) {
        return exists(format!(
            "{run} already exists with different items; choose another name, or cancel and delete it"
        ));
    }
    if matches!(info.status, RunStatus::Failed | RunStatus::Cancelled) {
        return exists(format!("{run} has ended as {}; delete it to start again", info.status));
    }
    Ok(())
}

/// Another build may have split the same list at different positions. Resuming its registration would then leave a gap.
async fn check_registered(client: &Client, run: &str, roots: &[ShardSpec], registered: usize) -> Result<(), Failure> {
    let Some(last) = registered.checked_sub(1) else { return Ok(()) };
    if let Some(expected) = roots.get(last) {
        match client.get_shard(run, &expected.shard, Consistency::Linearizable).await {
            Ok(shard) if shard.value.range == expected.range => return Ok(()),
            Err(error) if error.kind() != Reason::ShardNotFound => return Err(error.into()),
            _ => {}
        }
    }
    Err(Failure::rejected(
        "RUN_EXISTS",
        format!("{run} already exists with different shards; cancel and delete it, then create it again"),
    ))
}
