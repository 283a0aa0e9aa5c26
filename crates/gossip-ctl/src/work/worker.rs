//! The settings and state that all parallel loops of one `gossipctl work` share.

use std::time::Duration;

use futures::future::join_all;
use gossip_client::{Client, Consistency, Cursor, Error, LeaseGuard, LeaseOptions, Reason};
use gossip_common::job::Job;
use gossip_common::logs;
use tokio::time::sleep;

use super::shutdown::Shutdown;
use crate::args::Work;
use crate::failure::Failure;
use crate::show::Report;

/// A command gets SIGTERM this long before the lease may be lost, or a fifth of the lease if that is less.
const MAX_NOTICE: Duration = Duration::from_millis(1_500);

const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Worker {
    pub(super) client: Client,
    pub(super) name: String,
    pub(super) args: Work,
    pub(super) shutdown: Shutdown,
    json: bool,
}

impl Worker {
    pub(super) fn new(client: Client, json: bool, args: Work, shutdown: Shutdown) -> Worker {
        let name = name(args.worker.as_deref());
        Worker { client, name, args, shutdown, json }
    }

    pub(super) fn run(&self) -> &str {
        &self.args.run
    }

    /// `kind` says what the run is instead of a job.
    pub(super) fn reject_job_flags(&self, kind: &str) -> Result<(), Failure> {
        if self.args.batch.is_none() && self.args.tries.is_none() && self.args.max_failures.is_none() {
            return Ok(());
        }
        Err(Failure::Usage(format!(
            "--batch, --tries and --max-failures need a job from `run create --lines`, `--ids`, `--dates` or `--uuids`, \
             but {} {kind}",
            self.run()
        )))
    }

    /// Waits for a free shard. Returns `None` when the run has ended or the worker is stopping.
    pub(super) async fn claim(&self) -> Result<Option<LeaseGuard>, Error> {
        let claim = LeaseGuard::next(&self.client, self.run(), &self.name, lease_options(self.args.lease));
        self.shutdown.unless_stopping(claim).await.unwrap_or(Ok(None))
    }

    /// Acquires this shard if it is free.
    pub(super) async fn try_acquire(&self, shard: &str) -> Option<LeaseGuard> {
        LeaseGuard::acquire(&self.client, self.run(), shard, &self.name, lease_options(self.args.lease)).await.ok()
    }

    /// Checks that the run's job definition, or its absence, is unchanged since this worker started. The run may have
    /// been deleted and recreated, and its positions would then refer to other items. Returns `false` if the lease was
    /// lost first.
    pub(super) async fn verify_run(&self, guard: &LeaseGuard, expected: Option<&Job>) -> Result<bool, Failure> {
        while guard.check().is_ok() {
            match self.client.get_run(self.run(), Consistency::Linearizable).await {
                Ok(run) if crate::job::of(&run.value)?.as_ref() == expected => return Ok(true),
                Ok(_) => {
                    let _ = guard.give_back().await;
                    let message = format!("{} was deleted and created again with different items", self.run());
                    return Err(Failure::Incomplete(message));
                }
                Err(error) if error.is_passing() || error.kind() == Reason::Unauthenticated => sleep(RETRY_DELAY).await,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(false)
    }

    /// Saves a checkpoint, retrying while the lease is held. Returns `false` if the lease was lost first.
    pub(super) async fn checkpoint(&self, guard: &LeaseGuard, cursor: Cursor) -> Result<bool, Error> {
        let op = self.client.op_id();
        loop {
            match guard.checkpoint(op, cursor.clone()).await {
                Ok(_) => return Ok(true),
                Err(_) if guard.check().is_err() => return Ok(false),
                Err(error) if error.is_passing() => sleep(RETRY_DELAY).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Runs `--jobs` copies of a loop. When one ends, the others finish their current command and end too.
    pub(super) async fn in_parallel(&self, work: impl AsyncFn() -> Result<(), Failure>) -> Result<(), Failure> {
        let slot = async |_| {
            let outcome = work().await;
            self.shutdown.drain();
            outcome
        };
        join_all((0..self.args.slots()).map(slot)).await.into_iter().collect()
    }

    /// Writes one line to stderr, because stdout belongs to the command. A blocked reader does not stop the work.
    pub(super) fn log(&self, report: &Report) {
        if self.json { logs::say(&report.json.to_string()) } else { warn(&report.text) }
    }
}

pub(super) fn warn(text: &str) {
    logs::say(&format!("gossipctl: {text}"));
}

/// The delay after this many failures in a row: `first`, doubled each time, up to 30 s.
pub(super) fn backoff(first: Duration, failures: u32) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(Duration::from_secs(30))
}

pub(super) fn notice(lease: Duration) -> Duration {
    (lease / 5).min(MAX_NOTICE)
}

pub(super) fn lease_options(lease: Duration) -> LeaseOptions {
    LeaseOptions { notice: Some(notice(lease)), ..LeaseOptions::lease(lease) }
}

/// The value of `--worker`, or its default.
pub(super) fn name(flag: Option<&str>) -> String {
    flag.filter(|name| !name.is_empty()).map_or_else(default_name, String::from)
}

fn default_name() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host = if host.trim().is_empty() { "worker" } else { host.trim() };
    format!("{host}/{}", std::process::id())
}
