//! The worker loop for a pool: one command per owned item, restarted whenever it exits.
//! `gossip-client` does the balancing.

mod duplicate_name;

use std::cell::{Cell, RefCell};
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt;
use gossip_client::{Consistency, Item, Lost, PoolOptions};
use gossip_common::job::{Cause, Kind};
use gossip_ctl::failure::Failure;
use gossip_ctl::show::{self, printable};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::environment;
use super::job::template::Template;
use super::process_tree::Role;
use super::shard_command::{self, Ended};
use super::worker::{self, Worker, backoff, warn};
use crate::job::progress;
use duplicate_name::OwnItems;

/// The delay before a restart. It doubles with each failure in a row.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// An item is reported after this many failures in a row.
const REPORT_AFTER: u32 = 3;

/// A command has recovered once it runs twice as long as it did before its last failure, within these bounds.
const MIN_RECOVERY: Duration = Duration::from_secs(5);
const MAX_RECOVERY: Duration = Duration::from_secs(10 * 60);

/// How long a restart waits to learn whether the pool is paused.
const LIMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// An item's status, as listed by `run failed`.
#[derive(Clone)]
enum Health {
    Good,
    Failing(String),
    /// A child delays the restart. It may be doing the work, so the item must not move.
    Delayed(String),
}

impl Health {
    async fn report(self, item: &Item) -> Result<(), gossip_client::Error> {
        match self {
            Health::Good => item.report("").await,
            Health::Failing(reason) => item.report(&reason).await,
            Health::Delayed(reason) => item.report_and_keep(&reason).await,
        }
    }
}

struct Pool<'a> {
    worker: &'a Worker,
    template: Template,
    /// Whether any command has been started. If so, a missing program is probably being replaced.
    has_started: Cell<bool>,
    /// Why this worker cannot run any item.
    fatal: RefCell<Option<String>>,
    items: OwnItems,
}

/// Runs until a signal arrives or the pool ends.
pub(super) async fn work(worker: &Worker) -> Result<(), Failure> {
    worker.reject_job_flags("is a pool")?;
    let template = Template::new(&worker.args.command, Kind::Lines, 1).map_err(Failure::Usage)?;
    let pool =
        Pool { worker, template, has_started: Cell::new(false), fatal: RefCell::new(None), items: OwnItems::default() };
    let options =
        PoolOptions { lease: worker::lease_options(worker.args.lease), capacity: worker.args.jobs.map(u32::from) };
    let shutdown = worker.shutdown.unless_stopping(pending::<()>()).map(drop);
    let work = worker.client.work_pool(worker.run(), &worker.name, options, shutdown, |item| pool.own(item));
    tokio::select! {
        outcome = work => outcome?,
        never = duplicate_name::watch(worker, &pool.items) => match never {},
    }
    if let Some(message) = pool.fatal.take() {
        return Err(Failure::Usage(message));
    }
    if worker.shutdown.is_stopping() {
        return Ok(());
    }
    Err(progress::aborted(&worker.client.get_run(worker.run(), Consistency::Linearizable).await?.value))
}

impl Pool<'_> {
    /// Returns when the item's command has exited for good, and its last cursor is saved.
    async fn own(&self, item: Item) {
        self.log(&item, "acquired", "");
        self.items.add(&item);
        let (cursor, cursors) = watch::channel(item.cursor().unwrap_or_default().to_vec());
        let (health, reports) = watch::channel(Health::Good);
        let item = &item;
        tokio::join!(
            self.keep_running(item, cursor, health),
            send_latest(item, "cursor", cursors, async |cursor: Vec<u8>| item.save(cursor).await),
            send_latest(item, "report", reports, async |health: Health| health.report(item).await),
        );
        match item.guard().check() {
            Ok(()) => self.log(item, "released", ""),
            Err(lost) => self.log(item, "lost", &lost.to_string()),
        }
    }

    async fn keep_running(&self, item: &Item, cursor: watch::Sender<Vec<u8>>, health: watch::Sender<Health>) {
        let mut failures = 0;
        let mut recovery = MIN_RECOVERY;
        let recover = |failures: &mut u32| {
            self.has_started.set(true);
            *failures = 0;
            if matches!(*health.borrow(), Health::Failing(_)) {
                health.send_replace(Health::Good);
            }
        };

        while item.stopping().now_or_never().is_none() && !self.worker.shutdown.is_stopping() {
            let started = Instant::now();
            let mut run = pin!(self.run_once(item, &cursor, &health));
            let ended = tokio::select! {
                ended = &mut run => ended,
                () = sleep(recovery) => {
                    recover(&mut failures);
                    run.await
                }
            };
            if matches!(*health.borrow(), Health::Delayed(_)) {
                health.send_replace(Health::Good);
            }

            let failure = match ended {
                Ended::Stopped => return,
                Ended::Abandoned if item.guard().check().is_err() => return,
                Ended::Abandoned => Some("the lease was not renewed in time, or the supervisor was killed".into()),
                Ended::Exited { cause: Cause::ExitCode(0), .. } => None,
                Ended::Exited { cause, last_line } => {
                    Some(last_line.map_or_else(|| cause.to_string(), |line| format!("{cause}: {line}")))
                }
                Ended::NotStarted(message) if self.has_started.get() || self.template.has_variable_program() => {
                    Some(message)
                }
                Ended::NotStarted(message) => {
                    self.fatal.replace(Some(message));
                    return self.worker.shutdown.drain();
                }
            };

            match failure {
                None => recover(&mut failures),
                Some(failure) => {
                    failures = failures.saturating_add(1);
                    recovery = started.elapsed().saturating_mul(2).clamp(MIN_RECOVERY, MAX_RECOVERY);
                    self.log(item, "failed", &failure);
                    if failures >= REPORT_AFTER {
                        health.send_replace(Health::Failing(format!("{failures} failures in a row; {failure}")));
                    }
                }
            }

            tokio::select! {
                () = item.stopping() => return,
                () = sleep(backoff(RESTART_DELAY, failures)) => {}
            }
            if self.is_over_limit().await {
                return;
            }
        }
    }

    /// Whether the pool has more leases than `run limit` allows. The service checks that only for a grant, which a
    /// restart does not need. An outage does not prevent restarts.
    async fn is_over_limit(&self) -> bool {
        let read = self.worker.client.run_load(self.worker.run(), Consistency::Linearizable);
        let Ok(Ok(load)) = timeout(LIMIT_TIMEOUT, read).await else { return false };
        load.value.limit.zip(load.value.leased).is_some_and(|(limit, leased)| leased > u64::from(limit))
    }

    async fn run_once(&self, item: &Item, cursor: &watch::Sender<Vec<u8>>, health: &watch::Sender<Health>) -> Ended {
        // Such a failure concerns this item, so the worker continues with the others.
        let not_started = |message| Ended::Exited { cause: Cause::NotStarted(message), last_line: None };
        let variables = environment::of_item(item.guard(), &cursor.borrow());
        let invocation = match self.template.expand_item(item.bytes(), variables) {
            Ok(invocation) => invocation,
            Err(message) => return not_started(message),
        };
        let save = |latest| drop(cursor.send_replace(latest));
        let report = |reason| drop(health.send_replace(Health::Delayed(reason)));
        let ended =
            shard_command::supervise(self.worker, item.guard(), &invocation, Role::Item, item.stopping(), save, report);
        ended.await.unwrap_or_else(|error| not_started(format!("cannot run the command: {error}")))
    }

    fn log(&self, item: &Item, event: &str, reason: &str) {
        let name = String::from_utf8_lossy(item.bytes());
        let colon = if reason.is_empty() { "" } else { ": " };
        let json = json!({ "item": name, "event": event, "reason": reason });
        self.worker.log(&show::done(printable(&format!("{name} {event}{colon}{reason}")), json));
    }
}

/// Sends the latest value, with one request in flight at a time. Returns after the final value.
async fn send_latest<T: Clone>(
    item: &Item,
    what: &str,
    mut values: watch::Receiver<T>,
    send: impl AsyncFn(T) -> Result<(), gossip_client::Error>,
) {
    while values.changed().await.is_ok() {
        let value = values.borrow_and_update().clone();
        // After an outage, the client sends the last cursor again.
        if let Err(error) = send(value).await
            && item.guard().check() != Err(Lost::Unconfirmed)
        {
            warn(&printable(&format!("{}: a {what} was not saved: {error}", String::from_utf8_lossy(item.bytes()))));
        }
    }
}
