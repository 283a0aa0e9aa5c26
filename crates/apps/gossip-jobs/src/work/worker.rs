//! The settings and state that all parallel loops of one `gossipctl work` share.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use gossip_client::{Client, Consistency, Cursor, Error, LeaseGuard, LeaseOptions, Reason};
use gossip_common::job::Job;
use gossip_common::logs;
use gossip_ctl::failure::Failure;
use gossip_ctl::show::{self, Report, printable};
use serde_json::json;
use tokio::time::sleep;

use super::process_tree::{Policy, Role};
use super::shutdown::Shutdown;
use super::supervisor;
use crate::args::Work;

/// A command gets SIGTERM this long before the lease may be lost, or a fifth of the lease if that is less.
const MAX_NOTICE: Duration = Duration::from_millis(1_500);

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Whether the terminal's cursor may be at the start of a progress line, which other output must erase first.
pub(super) static HAS_PROGRESS_LINE: AtomicBool = AtomicBool::new(false);

pub(super) const ERASE_LINE: &str = "\x1b[K";

#[derive(Debug)]
pub(super) struct Worker {
    pub(super) client: Client,
    pub(super) name: String,
    pub(super) args: Work,
    pub(super) shutdown: Shutdown,
    pub(super) json: bool,
}

impl Worker {
    pub(super) fn new(client: Client, json: bool, args: Work, shutdown: Shutdown) -> Worker {
        let name = name(args.worker.as_deref());
        let run = args.run.clone();
        let client = client.on_warning(move |text| log(json, &notice_report(&run, text)));
        Worker { client, name, args, shutdown, json }
    }

    pub(super) fn run(&self) -> &str {
        &self.args.run
    }

    pub(super) fn policy(&self, role: Role) -> Policy {
        Policy { role, children: self.args.children, grace: Some(self.args.grace) }
    }

    /// `kind` says what the run is instead of a job.
    pub(super) fn reject_job_flags(&self, kind: &str) -> Result<(), Failure> {
        let Some(flag) = self.args.job_flag() else { return Ok(()) };
        Err(Failure::Usage(format!(
            "{flag} needs a job, such as from `run create --lines` or `--ids`, but {} {kind}",
            self.run()
        )))
    }

    /// From now on, SIGUSR1 lets the running commands finish, and starts no new ones.
    pub(super) fn drain_on_signal(&self) -> Result<(), Failure> {
        let report = notice_report(self.run(), "got SIGUSR1; finishing the running commands, and starting no more");
        let json = self.json;
        self.shutdown.drain_on_signal(move || log(json, &report)).map_err(supervisor::failed)
    }

    /// The outcome of a worker that SIGUSR1 stopped before the end of the run.
    pub(super) fn drained(&self) -> Failure {
        Failure::Incomplete(format!("this worker was drained, and {} is not finished", self.run()))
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
    /// been deleted and recreated, and its positions would then refer to other items. Returns `false` if
    /// the lease was lost first.
    pub(super) async fn verify_run(&self, guard: &LeaseGuard, expected: Option<&Job>) -> Result<bool, Failure> {
        while guard.check().is_ok() {
            match self.client.get_run(self.run(), Consistency::Linearizable).await {
                Ok(run) if crate::job::of(&run.value)?.as_ref() == expected => return Ok(true),
                Ok(_) => {
                    let _ = guard.give_back().await;
                    let message =
                        format!("{} was reset, or deleted and created again; restart this worker", self.run());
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

    /// Runs `--jobs` copies of a loop, which are numbered from 1.
    /// When one ends, the others finish their current command and end too.
    pub(super) async fn in_parallel(&self, work: impl AsyncFn(u16) -> Result<(), Failure>) -> Result<(), Failure> {
        let slot = async |slot| {
            let outcome = work(slot).await;
            self.shutdown.drain();
            outcome
        };
        join_all((1..=self.args.slots()).map(slot)).await.into_iter().collect()
    }

    /// Writes one line to stderr, because stdout belongs to the command. A blocked reader does not stop the work.
    pub(super) fn log(&self, report: &Report) {
        log(self.json, report);
    }

    /// Logs a message about a run, a shard or an item.
    pub(super) fn notice(&self, subject: &str, text: &str) {
        self.log(&notice_report(subject, text));
    }
}

fn notice_report(subject: &str, text: &str) -> Report {
    show::done(printable(&format!("{subject}: {text}")), json!({ "subject": subject, "notice": text }))
}

fn log(json: bool, report: &Report) {
    if json { logs::say(&report.json.to_string()) } else { warn(&report.text) }
}

pub(super) fn warn(text: &str) {
    let erase = if HAS_PROGRESS_LINE.load(Ordering::Relaxed) { ERASE_LINE } else { "" };
    logs::say(&format!("{erase}gossipctl: {text}"));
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
    let host = crate::host::name();
    let host = if host.is_empty() { "worker" } else { &host };
    format!("{host}/{}", std::process::id())
}
