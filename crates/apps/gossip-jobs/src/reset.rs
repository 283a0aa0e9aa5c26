//! `run reset`: deletes a job and creates it again, so that all of its items run again.
//!
//! The cluster may have the only copy of the list. So the job is first copied to a second run, which is removed last.
//! At every step one of the two runs has all items, and repeating the command continues from there.
//! A lease on the copy keeps a concurrent reset from removing it.

mod keep;

use std::path::Path;
use std::time::Duration;

use gossip_client::{
    Client, Consistency, Error, LeaseGuard, LeaseOptions, Reason, RunInfo, RunLoad, RunStatus, ShardSpec,
};
use gossip_common::format::count;
use gossip_common::job::{Job, Usage};
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::{self, Report};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::job::blocks::Block;
use crate::job::progress::Progress;
use crate::job::{self, create, load};
use crate::results;

/// A repeated reset waits this long at most for the lease of an interrupted one.
const LEASE: Duration = Duration::from_secs(10);

/// The settings that a reset keeps. They are the metadata of the copy.
#[derive(Debug, Serialize, Deserialize)]
struct Settings {
    reset_of: String,
    metadata: String,
    limit: Option<u32>,
    retention: Option<Duration>,
}

struct Plan {
    job: Job,
    roots: Vec<ShardSpec>,
    settings: Settings,
}

/// Items with an intact result in the folder `keep_results` stay done.
pub(crate) async fn reset(client: &Client, run: &str, keep_results: Option<&Path>) -> Result<Report, Failure> {
    let copy = &job::reset_copy(run);
    let (mut plan, is_resumed) = plan(client, run, copy).await?;

    let mut usage = None;
    match keep_results {
        // The id selects the job's subfolder of results.
        None => plan.job.id = client.op_id().to_string(),
        Some(_) if is_resumed => {}
        Some(root) => {
            let info = client.get_run(run, Consistency::Linearizable).await?.value;
            if !results::folder(root, &client.options().tenant, &info).is_dir() {
                return Err(Failure::Usage(format!(
                    "{} has no results of {run}, so nothing was reset",
                    root.display()
                )));
            }
            let progress = Progress::read(client, run, Consistency::Linearizable).await?;
            usage = progress.finishers().first().cloned();
        }
    }

    let prepared = async {
        let guard = make_copy(client, copy, &plan).await?;
        Ok((guard, load(client, run).await?))
    };
    let (guard, current) = match prepared.await {
        Ok(prepared) => prepared,
        Err(failure) if is_resumed => return Err(interrupted(failure, run, copy)),
        Err(failure) => {
            // A started copy may belong to a concurrent reset.
            if load(client, copy).await.is_ok_and(|copy| copy.is_some_and(|copy| copy.run.status == RunStatus::Open)) {
                let _ = remove(client, copy).await;
            }
            return Err(explain(failure, &format!("{run} was not reset. A reset first copies the job to {copy}")));
        }
    };

    if let Some(current) = &current {
        check_replaceable(client, current, copy, &plan).await?;
    }

    let replaced = async {
        if current.is_some_and(|current| current.run.status != RunStatus::Open) {
            guard.check().map_err(|lost| Failure::Internal(format!("{lost}; repeat this command")))?;
            remove(client, run).await?;
        }
        let info = recreate(client, run, &plan).await?;
        guard.check().map_err(|lost| Failure::Internal(format!("{run} was reset, but {copy} remains: {lost}")))?;
        remove(client, copy).await?;
        Ok(info)
    };
    let info = replaced.await.map_err(|failure| interrupted(failure, run, copy))?;

    let mut kept = 0;
    if let Some(root) = keep_results {
        let advice = "Some items with a result would run again. Stop the workers, and repeat this command";
        kept = keep_stored(client, &info, &plan, root, usage).await.map_err(|failure| changed(failure, advice))?;
    }

    let mut json = show::run(&info).json;
    show::add(&mut json, json!({ "items": plan.job.items, "kept": kept }));
    Ok(show::done(format!("{run}: {} to run again", count(plan.job.items - kept, "item")), json))
}

/// Fails if the run is another job, or still has workers.
async fn check_replaceable(client: &Client, current: &RunLoad, copy: &str, plan: &Plan) -> Result<(), Failure> {
    let run = &current.run.run;
    if !job::of(&current.run)?.is_some_and(|job| has_same_items(&job, &plan.job)) {
        return Err(in_the_way(run, copy));
    }

    // Such a worker could continue in the new job, with its old command.
    if current.run.status == RunStatus::Active && current.leased.is_some_and(|leased| leased > 0) {
        remove(client, copy).await?;
        let message = format!("{run} has workers. Stop them, or use `{GOSSIPCTL} run cancel {run}` first");
        return Err(Failure::rejected("LEASE_HELD", message));
    }
    Ok(())
}

/// Returns the number of items that stay done.
async fn keep_stored(
    client: &Client,
    info: &RunInfo,
    plan: &Plan,
    root: &Path,
    usage: Option<Usage>,
) -> Result<u64, Failure> {
    let kept = results::intact(&results::folder(root, &client.options().tenant, info), &plan.job)?;
    // A paused job grants no lease.
    let is_paused = plan.settings.limit == Some(0);
    if is_paused {
        client.set_run_limit(client.op_id(), &info.run, Some(1)).await?;
    }
    let completed = keep::complete(client, &info.run, &plan.job, &plan.roots, &kept, usage).await;
    if is_paused {
        client.set_run_limit(client.op_id(), &info.run, Some(0)).await?;
    }
    completed?;
    Ok(kept.iter().map(|items| items.end - items.start).sum())
}

/// Reads the job from its run. If an interrupted reset has deleted that run,
/// reads it from the copy, and returns `true`.
async fn plan(client: &Client, run: &str, copy: &str) -> Result<(Plan, bool), Failure> {
    let original = load(client, run).await?;
    let mut saved = None;
    if let Some(RunLoad { run: info, .. }) = load(client, copy).await? {
        let job = job::of(&info)?.ok_or_else(|| in_the_way(run, copy))?;
        let settings = serde_json::from_str::<Settings>(&job.metadata).ok().filter(|settings| settings.reset_of == run);
        saved = Some((info.status, job, settings.ok_or_else(|| in_the_way(run, copy))?));
    }
    let Some(original) = original.filter(|original| original.run.status != RunStatus::Open) else {
        let Some((_, job, settings)) = saved else {
            client.get_run(run, Consistency::Linearizable).await?;
            return Err(Failure::rejected("WRONG_RUN_KIND", format!("{run} has not started, so it has no progress")));
        };
        let job = Job { metadata: settings.metadata.clone(), ..job };
        return Ok((Plan { roots: roots(client, copy, &job).await?, job, settings }, true));
    };
    let job = job::of(&original.run)?.filter(|_| !original.pool);
    let job = job.ok_or_else(|| Failure::rejected("WRONG_RUN_KIND", format!("{run} is not a job")))?;
    let roots = roots(client, run, &job).await?;
    match saved {
        Some((_, other, _)) if !has_same_items(&job, &other) => return Err(in_the_way(run, copy)),
        // An earlier reset was interrupted while it removed its copy.
        Some((RunStatus::Cancelled, ..)) => remove(client, copy).await?,
        _ => {}
    }
    let RunLoad { limit, retention, .. } = original;
    let settings = Settings { reset_of: run.into(), metadata: job.metadata.clone(), limit, retention };
    Ok((Plan { job, roots, settings }, false))
}

fn has_same_items(a: &Job, b: &Job) -> bool {
    (a.kind, a.items, &a.input) == (b.kind, b.items, &b.input)
}

/// The root shards as they were registered. Fails unless they have every item.
async fn roots(client: &Client, run: &str, job: &Job) -> Result<Vec<ShardSpec>, Failure> {
    if !job.kind.is_list() {
        return Ok(vec![create::root(job, 0..job.items, Vec::new())]);
    }
    let incomplete =
        || Failure::Incomplete(format!("{run} does not have its whole list; delete it and create it again"));
    let mut roots = Vec::new();
    let mut start = 0;
    while start < job.items {
        let metadata = match client.get_shard(run, &job::root_name(job, start), Consistency::Linearizable).await {
            Err(error) if error.kind() == Reason::ShardNotFound => return Err(incomplete()),
            shard => shard?.value.metadata,
        };
        // A split shortens the root's range, but not its block.
        let end = Block::unpack(&metadata, &(start..start + 1)).ok_or_else(incomplete)?.end();
        roots.push(create::root(job, start..end, metadata));
        start = end;
    }
    Ok(roots)
}

async fn make_copy(client: &Client, copy: &str, plan: &Plan) -> Result<LeaseGuard, Failure> {
    let metadata = serde_json::to_string(&plan.settings).expect("settings are always serializable");
    let job = Job { metadata, ..plan.job.clone() };
    create::fill(client, create::open(client, copy, &job).await?, &job, &plan.roots).await?;
    let shard = job::root_name(&job, 0);
    let grant = client.acquire(client.op_id(), copy, &shard, "reset", LEASE, 2 * LEASE).await?;
    Ok(LeaseGuard::keep(client, copy, grant, LeaseOptions::lease(LEASE)).await?)
}

/// The settings come before the start, so that no worker exceeds the limit.
async fn recreate(client: &Client, run: &str, Plan { job, roots, settings }: &Plan) -> Result<RunInfo, Failure> {
    let info = create::open(client, run, job).await?;
    if settings.limit.is_some() {
        client.set_run_limit(client.op_id(), run, settings.limit).await?;
    }
    if settings.retention.is_some() {
        client.set_run_retention(client.op_id(), run, settings.retention).await?;
    }
    create::fill(client, info, job, roots).await
}

async fn remove(client: &Client, run: &str) -> Result<(), Error> {
    // This is refused if the run has ended. If it fails for another reason, so does the deletion.
    let _ = client.cancel_run(client.op_id(), run, "reset").await;
    match client.delete_run(client.op_id(), run).await {
        Err(error) if error.kind() == Reason::RunNotFound => Ok(()),
        deleted => deleted,
    }
}

fn in_the_way(run: &str, copy: &str) -> Failure {
    let message = format!("a reset of {run} needs the name {copy}, but that run has other items; cancel and delete it");
    Failure::rejected("RUN_EXISTS", message)
}

fn interrupted(failure: Failure, run: &str, copy: &str) -> Failure {
    changed(failure, &format!("The items are kept in {copy}. Repeat `{GOSSIPCTL} run reset {run}` with the same flags"))
}

fn changed(failure: Failure, advice: &str) -> Failure {
    let mut failure = explain(failure, advice);
    if let Failure::Call { error, .. } = &mut failure {
        // The command as a whole has changed something.
        error.definite = false;
    }
    failure
}

fn explain(mut failure: Failure, text: &str) -> Failure {
    if let Failure::Call { error, .. } = &mut failure {
        error.message += &format!("\n{text}");
    }
    failure
}
