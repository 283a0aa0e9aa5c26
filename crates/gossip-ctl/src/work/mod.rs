//! `gossipctl work`: any command as a worker.
//!
//! Two gossipctl processes run each command. This one talks to the cluster and sends the lease deadline to the *supervisor*,
//! which starts the command. The supervisor kills the command and its descendants before that deadline, or as soon as this
//! process dies. So no failure here can leave a command running after its lease.

mod command;
mod environment;
mod last_line;
mod messages;
pub(super) mod supervisor;
pub(super) mod todo;

use std::convert::Infallible;
use std::io;
use std::process;
use std::time::Duration;

use gossip_client::{Client, Consistency, Finish, LeaseGuard, LeaseOptions, RunInfo};
use gossip_common::logs;
use serde_json::json;
use tokio::time::sleep;

use super::Failure;
use super::args::{Global, Work};
use super::show::{self, Report};
use command::{Ended, Signals};

/// The exit code that releases the shard: `EX_TEMPFAIL` in `sysexits.h`.
const TRY_LATER: i32 = 75;

/// After a shard was given back, so that another worker can take it before this one does again.
const AFTER_RELEASE: Duration = Duration::from_secs(1);

/// A command gets its stop signal this long before the lease may be lost, or a fifth of the lease if that is less.
const LONGEST_NOTICE: Duration = Duration::from_millis(1_500);

/// After this long without a shard, the worker prints what it is waiting for.
const SILENT_WAIT: Duration = Duration::from_secs(3);

pub(super) async fn work(client: &Client, global: &Global, work: Work) -> Result<(), Failure> {
    let mut signals = Signals::new().map_err(own)?;
    let worker = work.worker.filter(|name| !name.is_empty()).unwrap_or_else(whoami);
    let notice = (work.lease / 5).min(LONGEST_NOTICE);
    let options = LeaseOptions { notice: Some(notice), ..LeaseOptions::lease(work.lease) };
    // Report a wrong address or name immediately. Later outages are retried.
    tokio::select! {
        biased;
        signal = signals.next() => return Err(Failure::Stopped(signal)),
        run = client.get_run(&work.run, Consistency::Linearizable) => drop(run?),
    }
    loop {
        let claimed = tokio::select! {
            biased;
            signal = signals.next() => return Err(Failure::Stopped(signal)),
            claimed = LeaseGuard::next(client, &work.run, &worker, options) => claimed?,
            never = explain_waiting(client, global, &work.run) => match never {},
        };
        let Some(guard) = claimed else { return Ok(()) };
        let ended = command::run(&guard, notice, client, &work.command, &mut signals).await.map_err(own)?;
        let shard = &guard.lease().shard;
        match ended {
            Ended::Left => {
                log_outcome(global, shard, "left", "the lease could not be kept; another worker will continue")
            }
            Ended::Stopped(signal) => {
                give_back(global, &guard).await;
                return Err(Failure::Stopped(signal));
            }
            Ended::NotStarted(why) => {
                give_back(global, &guard).await;
                return Err(Failure::Line(why));
            }
            Ended::With { code: Some(TRY_LATER), .. } => {
                give_back(global, &guard).await;
                sleep(AFTER_RELEASE).await;
            }
            Ended::With { code: Some(0), .. } => {
                let done = guard.finish(Finish::Complete).await?;
                log_outcome(global, shard, if done { "completed" } else { "lost" }, "");
            }
            Ended::With { reason, .. } => {
                let parked = guard.finish(Finish::Park(reason.clone())).await?;
                log_outcome(global, shard, if parked { "parked" } else { "lost" }, &reason);
            }
        }
    }
}

fn own(error: io::Error) -> Failure {
    Failure::Own(format!("cannot run a command: {error}"))
}

/// Where this fails, the lease runs out by itself.
async fn give_back(global: &Global, guard: &LeaseGuard) {
    let outcome = guard.give_back().await;
    let why = outcome.err().map(|error| error.to_string()).unwrap_or_default();
    log_outcome(global, &guard.lease().shard, "released", &why);
}

/// One line on stderr: stdout is the command's.
fn log_outcome(global: &Global, shard: &str, end: &str, why: &str) {
    let colon = if why.is_empty() { "" } else { ": " };
    let json = json!({ "shard": shard, "end": end, "reason": why });
    write(global, &show::done(format!("{shard} {end}{colon}{why}"), json));
}

fn write(global: &Global, report: &Report) {
    let text = if global.json { report.json.to_string() } else { format!("gossipctl: {}", report.text) };
    // A reader that has gone or hangs is no reason to stop the work.
    logs::say(&text);
}

/// Explains why the worker is idle: the remaining shards are leased or parked.
async fn explain_waiting(client: &Client, global: &Global, run: &str) -> Infallible {
    let mut last_printed = String::new();
    loop {
        sleep(SILENT_WAIT).await;
        let report = match client.get_run(run, Consistency::Stale).await {
            Ok(run) => with_way_out(show::progress(&run.value), &run.value),
            Err(error) => show::done(error.to_string(), show::error(&error, None)),
        };
        if report.text != last_printed {
            let text = format!("waiting for a shard; {}", report.text);
            last_printed = report.text;
            write(global, &Report { text, json: report.json });
        }
    }
}

/// Adds a hint on how to unpark shards.
fn with_way_out(report: Report, run: &RunInfo) -> Report {
    if run.counts.parked == 0 {
        return report;
    }
    let hint = format!(
        "`gossipctl shard list {} --status parked` lists them, and `gossipctl unpark` reactivates them",
        run.run
    );
    Report { text: format!("{}. {hint}", report.text), ..report }
}

/// A name for a worker that was given none.
fn whoami() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host = if host.trim().is_empty() { "worker" } else { host.trim() };
    format!("{host}/{}", process::id())
}
