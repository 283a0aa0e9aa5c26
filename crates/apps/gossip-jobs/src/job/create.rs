//! `run create` for a job: creates the run, registers its shards and starts it.
//!
//! Every step starts from the run's current state. So the command can be repeated after an interruption,
//! or run on several machines at once.

use encoding_rs::Encoding;
use gossip_client::{Client, Consistency, Reason, RunInfo, RunStatus, ShardSpec};
use gossip_common::format::count;
use gossip_common::job::{FORMAT, Job, Kind};
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::{self, Report};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::layout::Layout;
use super::list::{self, List};
use super::sequence::Sequence;
use super::{blocks, jsonl, table, text};
use crate::args::{CsvOptions, JobInput};

/// Limits a request to 1 MiB.
const SHARDS_PER_REQUEST: usize = 64;

pub(crate) async fn create(
    client: &Client,
    run: &str,
    input: &JobInput,
    encoding: Option<&'static Encoding>,
    options: &CsvOptions,
    metadata: String,
) -> Result<Report, Failure> {
    let list = read_list(input, encoding, options).map_err(Failure::Usage)?;
    let plan = match &list {
        Some((kind, list)) => plan_list(*kind, list, metadata),
        None => plan_range(input, metadata),
    };
    let (job, roots) = plan.map_err(Failure::Usage)?;
    let (layout, notes) = list.map(|(_, list)| (list.layout, list.notes)).unwrap_or_default();
    let job = Job { id: client.op_id().to_string(), ..job };
    let info = open(client, run, &job).await?;
    let info = fill(client, info, &job, &roots).await.map_err(|failure| with_remedy(failure, run))?;
    if usize::try_from(info.roots).is_ok_and(|stored| stored < roots.len()) {
        let message =
            format!("{run} is {}, but not all items were stored. Delete it, and create it again", info.status);
        return Err(Failure::rejected("RUN_EXISTS", message));
    }

    let mut json = show::run(&info).json;
    show::add(&mut json, json!({ "items": job.items }));
    let mut lines = vec![format!("{run}: {}, {}", count(job.items, "item"), info.status)];
    if let Some(layout) = layout {
        show::add(&mut json, json!({ "columns": layout.names(), "notes": notes }));
        lines.extend((!layout.names().is_empty()).then(|| format!("columns: {}", layout.placeholders())));
        lines.extend(notes.iter().map(|note| format!("note: {}", show::printable(note))));
    }
    Ok(Report { text: lines.join("\n"), json })
}

/// Returns `None` for a range.
fn read_list(
    input: &JobInput,
    encoding: Option<&'static Encoding>,
    options: &CsvOptions,
) -> Result<Option<(Kind, List)>, String> {
    let read_table = |bytes: Vec<u8>| table::parse(&text::decode_rows(&bytes, encoding)?, options);
    let read_values = |bytes: Vec<u8>| jsonl::parse(&text::decode_rows(&bytes, encoding)?);
    Ok(match (&input.lines, &input.csv, &input.jsonl) {
        (Some(path), ..) => Some((Kind::Lines, List { items: list::read(path, encoding)?, ..List::default() })),
        (_, Some(path), _) => Some((Kind::Csv, list::read_with(path, read_table)?)),
        (.., Some(path)) => Some((Kind::Jsonl, list::read_with(path, read_values)?)),
        _ => None,
    })
}

fn plan_list(kind: Kind, list: &List, metadata: String) -> Result<(Job, Vec<ShardSpec>), String> {
    let blocks = blocks::pack(&list.items, list.layout.as_ref())?;
    let items = blocks.last().map_or(0, |block| block.positions.end);
    let layout = list.layout.as_ref().map(Layout::encode).unwrap_or_default();
    let input = hex::encode(Sha256::new().chain_update(layout).chain_update(&list.items).finalize());
    let job = Job { gossip_job: FORMAT, kind, items, input, metadata, id: String::new() };
    let roots = blocks.into_iter().map(|block| root(&job, block.positions, block.bytes)).collect();
    Ok((job, roots))
}

fn plan_range(input: &JobInput, metadata: String) -> Result<(Job, Vec<ShardSpec>), String> {
    let range =
        |(sequence, items): (Sequence, u64)| (items, format!("{}..{}", sequence.value(0), sequence.value(items)));
    let (kind, (items, input)) = match (&input.ids, &input.dates) {
        (Some(ids), _) => (Kind::Ids, range(Sequence::ids(ids)?)),
        (_, Some(dates)) => (Kind::Dates, range(Sequence::dates(dates)?)),
        _ => (Kind::Uuids, (input.uuids.unwrap_or(1), String::new())),
    };
    let job = Job { gossip_job: FORMAT, kind, items, input, metadata, id: String::new() };
    // Start with one root shard. Workers split it as needed, at batch boundaries.
    let roots = vec![root(&job, 0..items, Vec::new())];
    Ok((job, roots))
}

pub(crate) fn root(job: &Job, positions: std::ops::Range<u64>, metadata: Vec<u8>) -> ShardSpec {
    let name = super::root_name(job, positions.start);
    ShardSpec { metadata, ..ShardSpec::new(name, job.key(positions.start), job.key(positions.end)) }
}

/// Creates the run, or returns it if it exists with the same items.
pub(crate) async fn open(client: &Client, run: &str, job: &Job) -> Result<RunInfo, Failure> {
    let info = match client.create_run(client.op_id(), run, job.encode()).await {
        Err(error) if error.kind() == Reason::RunExists => client.get_run(run, Consistency::Linearizable).await?.value,
        created => created?,
    };
    check_existing(&info, job)?;
    Ok(info)
}

/// Registers the shards that the run lacks, and starts it.
pub(crate) async fn fill(
    client: &Client,
    mut info: RunInfo,
    job: &Job,
    roots: &[ShardSpec],
) -> Result<RunInfo, Failure> {
    let run = &info.run.clone();
    let current = async || client.get_run(run, Consistency::Linearizable).await.map(|read| read.value);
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
                _ => return Err(error),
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
             To remove it: {GOSSIPCTL} run cancel {run} && {GOSSIPCTL} run delete {run}"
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
        return exists(format!("{run} has ended as {}; use `run reset`, or delete it to start again", info.status));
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
