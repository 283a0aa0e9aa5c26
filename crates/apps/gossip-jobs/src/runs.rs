//! `run list` and `run get`. For a job, they also count items.

mod report;

use futures::{StreamExt, TryStreamExt, stream};
use gossip_client::{Client, Consistency, Reason, RunInfo, with_place};
use gossip_common::job::Job;
use gossip_ctl::failure::Failure;
use gossip_ctl::pages;
use gossip_ctl::show::Report;

use crate::job::progress::Progress;
use report::ItemCounts;

/// The number of jobs that are counted at once.
const CONCURRENCY: usize = 16;

pub(crate) async fn list(client: &Client, consistency: Consistency) -> Result<Report, Failure> {
    let page = async |after: Option<String>| client.list_runs(after.as_deref(), pages::SIZE, consistency).await;
    let runs = pages::all(page).await?;
    let counts = stream::iter(&runs.value).map(|run| count_items(client, run, consistency));
    let counts: Vec<_> = counts.buffered(CONCURRENCY).try_collect().await?;
    Ok(report::runs(&runs, &counts))
}

pub(crate) async fn get(client: &Client, run: &str, consistency: Consistency) -> Result<Report, Failure> {
    let load = client.run_load(run, consistency).await?.value;
    Ok(report::run_details(&load, count_items(client, &load.run, consistency).await?))
}

/// Returns `None` unless the run is a job that this version can read.
async fn count_items(client: &Client, run: &RunInfo, consistency: Consistency) -> Result<Option<ItemCounts>, Failure> {
    let Ok(Some(_)) = Job::decode(&run.metadata) else { return Ok(None) };
    // These reads get their own scope, so that they do not overwrite the log position of the first one.
    match with_place(Progress::read(client, &run.run, consistency)).await.0 {
        Ok(progress) => Ok(serde_json::from_value(progress.report(None).json["items"].take()).ok()),
        Err(Failure::Call { error, .. }) if matches!(error.kind(), Reason::RunNotFound | Reason::WrongRunKind) => {
            Ok(None)
        }
        Err(failure) => Err(failure),
    }
}
