//! `gossipctl work`: runs any command as a worker. The `job` module runs it for each item of a job, and the `shards`
//! module for each shard of any other run.
//!
//! Two gossipctl processes run each command. This one talks to the cluster and sends the lease deadline to the *supervisor*,
//! which starts the command. The supervisor kills the command and its descendants before that deadline, or as soon as this
//! process dies. So no failure here can leave a command running after its lease.

mod control;
mod environment;
mod job;
mod last_lines;
mod messages;
mod process_tree;
mod shard_command;
mod shard_supervisor;
mod shards;
mod shutdown;
mod supervisor;
pub(super) mod todo;
mod worker;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::time::Duration;

use gossip_client::{Client, Consistency, RunInfo, RunStatus};
use tokio::time::sleep;

use crate::args::Work;
use crate::failure::Failure;
use crate::show;
use shutdown::Shutdown;
use worker::Worker;

const POLL: Duration = Duration::from_millis(250);

pub(super) async fn work(client: Client, json: bool, args: Work) -> Result<(), Failure> {
    let shutdown = Shutdown::new().map_err(supervisor::failed)?;
    let worker = Worker::new(client, json, args, shutdown);
    tokio::spawn(warn_of_ignored_input());
    let work = async {
        let Some(run) = worker.shutdown.unless_stopping(started_run(&worker)).await else { return Ok(()) };
        match crate::job::of(&run?)? {
            Some(job) => job::work(&worker, job).await,
            None => shards::work(&worker).await,
        }
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = worker.shutdown.timeout(worker.args.grace) => Ok(()),
    };
    worker.shutdown.signal().map_or(outcome, |signal| Err(Failure::Stopped(signal)))
}

/// Waits until the run has started, because workers may come up while shards are still being registered.
async fn started_run(worker: &Worker) -> Result<RunInfo, Failure> {
    let read = async || worker.client.get_run(worker.run(), Consistency::Linearizable).await.map(|read| read.value);
    // Report a wrong address or name immediately. Later outages are retried.
    let mut run = read().await?;
    if run.status == RunStatus::Open {
        worker.log(&show::done(format!("waiting for {} to start", run.run), show::progress(&run).json));
    }
    while run.status == RunStatus::Open {
        sleep(POLL).await;
        match read().await {
            Err(error) if error.is_passing() => {}
            outcome => run = outcome?,
        }
    }
    Ok(run)
}

/// Warns if stdin has data, because users of xargs expect a piped list to be processed. This does not consume the
/// input.
async fn warn_of_ignored_input() {
    if io::stdin().is_terminal() {
        return;
    }
    // This fails for a device such as /dev/null.
    while let Ok(waiting) = rustix::io::ioctl_fionread(io::stdin()) {
        if waiting > 0 {
            return worker::warn(
                "`work` ignores its stdin. To process a list, use `gossipctl run create RUN --lines -`",
            );
        }
        sleep(POLL).await;
    }
}

/// Runs an internal subcommand that `gossipctl work` uses for its child processes. Returns `None` for any other command line.
pub(super) fn run_internal(line: &[OsString]) -> Option<io::Result<()>> {
    let (word, rest) = line.get(1..)?.split_first()?;
    match word.to_str()? {
        shard_supervisor::SUPERVISE => Some(shard_supervisor::supervise(rest)),
        shard_supervisor::EXEC => Some(Err(shard_supervisor::exec_command(rest))),
        job::supervisor::SUPERVISE => Some(job::supervisor::supervise()),
        _ => None,
    }
}
