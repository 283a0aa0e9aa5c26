//! `gossipctl work` and `gossipctl lock`: run any command under a lease. The `job` and `pool` modules run it
//! for each item, the `shards` module for each shard of any other run, and the `lock` module once.
//!
//! Two gossipctl processes run each command. This one talks to the cluster and sends the lease deadline
//! to the *supervisor*, which starts the command. The supervisor stops the command and its descendants before that
//! deadline, or when this process dies. So no failure here can leave a command running after its lease.

mod checkpoint_pipe;
mod control;
mod dry_run;
mod environment;
mod exec;
mod job;
mod last_lines;
mod lock;
mod messages;
mod monitor;
mod pipes;
mod pool;
mod process_tree;
mod review;
mod secrets;
mod shard_command;
mod shard_supervisor;
mod shards;
mod shutdown;
mod signals;
mod supervisor;
pub(super) mod todo;
mod worker;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::time::Duration;

use gossip_client::{Client, Consistency, DEADLINE, Reason, RunLoad, RunStatus, TRANSPORT};
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show;
use tokio::time::sleep;

use crate::args::Work;
pub(super) use dry_run::dry_run;
pub(super) use lock::lock;
use shutdown::Shutdown;
use worker::Worker;

const POLL: Duration = Duration::from_millis(250);

const TIMEOUT_HINT: &str = "--timeout only limits the retries of a request. To stop a command that hangs, use --stall";

pub(super) async fn work(client: Client, json: bool, has_timeout: bool, args: Work) -> Result<(), Failure> {
    let shutdown = Shutdown::new().map_err(supervisor::failed)?;
    let worker = Worker::new(client, json, args, shutdown);
    if has_timeout && worker.args.stall.is_none() {
        worker.log(&review::warning(TIMEOUT_HINT.into()));
    }
    tokio::spawn(warn_of_ignored_input());
    let work = async {
        let Some(run) = worker.shutdown.unless_stopping(started_run(&worker)).await else { return Ok(()) };
        let load = run?;
        for warning in review::review(&worker.client, &load, &worker.args).await? {
            worker.log(&warning);
        }
        if load.pool {
            return pool::work(&worker).await;
        }
        match crate::job::of(&load.run)? {
            Some(job) => job::work(&worker, job).await,
            None => shards::work(&worker).await,
        }
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = worker.shutdown.timeout(worker.args.grace) => Ok(()),
    };
    worker.shutdown.failure().map_or(outcome.map_err(without_earlier_attempts), Err)
}

/// Makes a worker's exit code depend only on its last failure.
///
/// The client keeps an error indefinite after any unanswered attempt, but the caller needs to know why the worker
/// stopped.
fn without_earlier_attempts(mut failure: Failure) -> Failure {
    if let Failure::Call { error, .. } = &mut failure {
        let is_unanswered = [DEADLINE, TRANSPORT].contains(&error.reason.as_str())
            || matches!(error.kind(), Reason::LeadershipLost | Reason::Timeout);
        error.definite |= !is_unanswered;
    }
    failure
}

/// Waits until the run has started, because workers may come up while shards are still being registered.
async fn started_run(worker: &Worker) -> Result<RunLoad, Failure> {
    let read = async || worker.client.run_load(worker.run(), Consistency::Linearizable).await.map(|read| read.value);
    // Report a wrong address or name immediately. Later outages are retried.
    let mut load = read().await?;
    if load.run.status == RunStatus::Open {
        worker.log(&show::done(format!("waiting for {} to start", load.run.run), show::progress(&load.run).json));
    }
    while load.run.status == RunStatus::Open {
        sleep(POLL).await;
        match read().await {
            Err(error) if error.is_passing() => {}
            outcome => load = outcome?,
        }
    }
    Ok(load)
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
            return worker::warn(&format!(
                "`work` ignores its stdin. To process a list, use `{GOSSIPCTL} run create RUN --lines -`"
            ));
        }
        sleep(POLL).await;
    }
}

/// Runs an internal subcommand that `gossipctl` uses for its child processes.
/// Returns `None` for any other command line.
pub(super) fn run_internal(line: &[OsString]) -> Option<io::Result<()>> {
    let (word, rest) = line.get(1..)?.split_first()?;
    match word.to_str()? {
        shard_supervisor::SUPERVISE => Some(shard_supervisor::supervise(rest)),
        shard_supervisor::EXEC => Some(Err(shard_supervisor::exec_command(rest))),
        job::supervisor::SUPERVISE => Some(job::supervisor::supervise(rest)),
        lock::supervisor::SUPERVISE => Some(lock::supervisor::supervise(rest)),
        lock::supervisor::EXEC => lock::supervisor::exec_command(rest),
        _ => None,
    }
}
