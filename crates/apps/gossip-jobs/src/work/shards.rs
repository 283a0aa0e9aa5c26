//! The worker loop for a run whose shards were registered by hand: one command per shard.

use std::cell::Cell;
use std::time::Duration;

use gossip_client::{Consistency, Finish, LeaseGuard, RunInfo};
use gossip_common::job::Cause;
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::{self, Report};
use serde_json::json;
use tokio::time::sleep;

use super::shard_command::{self, Ended};
use super::supervisor;
use super::worker::{Worker, backoff};
use crate::job::wait::read_with_retries;

/// The exit code that releases the shard: `EX_TEMPFAIL` in `sysexits.h`.
pub(super) const TRY_LATER: i32 = 75;

/// The first delay after a release or a failure. It gives other workers time to claim shards.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);

/// After this long without a shard, the worker prints what it is waiting for.
const SILENT_WAIT: Duration = Duration::from_secs(3);

/// Succeeds only if every shard is done or skipped.
pub(super) async fn work(worker: &Worker) -> Result<(), Failure> {
    worker.reject_job_flags("has shards from `shard register`")?;
    worker.drain_on_signal()?;

    // The number of consecutive commands that ended without progress.
    let failures = Cell::new(0);
    let busy = Cell::new(0);
    let has_run = Cell::new(false);
    let slot = async |slot| {
        while let Some(guard) = worker.claim().await? {
            if !worker.verify_run(&guard, None).await? {
                continue;
            }
            busy.set(busy.get() + 1);
            has_run.set(true);
            let delay = process(worker, &guard, slot, &failures).await;
            busy.set(busy.get() - 1);
            drop(guard);
            if let Some(delay) = delay? {
                worker.shutdown.sleep(delay).await;
            }
        }
        Ok(())
    };

    tokio::select! {
        outcome = worker.in_parallel(slot) => outcome?,
        never = explain_waiting(worker, &busy) => match never {},
    }

    if worker.shutdown.signal().is_some() {
        return Ok(());
    }
    read_with_retries(&worker.client, worker.run()).await?.outcome().unwrap_or_else(|| Err(worker.drained()))?;
    if !has_run.get() {
        worker.notice(worker.run(), "this worker ran nothing, because no shard was left");
    }
    Ok(())
}

/// Returns how long to wait before the next shard.
async fn process(
    worker: &Worker,
    guard: &LeaseGuard,
    slot: u16,
    failures: &Cell<u32>,
) -> Result<Option<Duration>, Failure> {
    let (ended, has_moved) = shard_command::run(worker, guard, slot).await.map_err(supervisor::failed)?;
    let log = |end, reason: &str| log_outcome(worker, guard, end, reason);
    failures.set(if has_moved { 1 } else { failures.get().saturating_add(1) });

    match ended {
        Ended::Abandoned => log("left", "the lease may have been lost; another worker will continue"),
        Ended::Stopped | Ended::Exited { cause: Cause::ExitCode(TRY_LATER), .. } => {
            release(worker, guard).await;
        }
        Ended::NotStarted(message) => {
            release(worker, guard).await;
            return Err(Failure::Usage(message));
        }
        Ended::Exited { cause: Cause::ExitCode(0), .. } => {
            log(if finish(guard, Finish::Complete).await? { "completed" } else { "lost" }, "");
            failures.set(0);
            return Ok(None);
        }
        Ended::Exited { cause, last_line } => {
            let reason = match (&cause, last_line) {
                (Cause::ExitCode(_), Some(line)) => line,
                (_, Some(line)) => format!("{cause}; last output: {line}"),
                (_, None) => cause.to_string(),
            };
            log(if finish(guard, Finish::Park(reason.clone())).await? { "parked" } else { "lost" }, &reason);
        }
    }
    Ok(Some(backoff(FIRST_BACKOFF, failures.get())))
}

/// Returns `false` if the lease is lost, even if the shard may have ended. The worker then claims the next one.
async fn finish(guard: &LeaseGuard, how: Finish) -> Result<bool, Failure> {
    match guard.finish(how).await {
        Err(_) if guard.check().is_err() => Ok(false),
        outcome => Ok(outcome?),
    }
}

async fn release(worker: &Worker, guard: &LeaseGuard) {
    let error = guard.give_back().await.err().map(|error| error.to_string());
    log_outcome(worker, guard, "released", &error.unwrap_or_default());
}

fn log_outcome(worker: &Worker, guard: &LeaseGuard, end: &str, reason: &str) {
    let shard = &guard.lease().shard;
    let colon = if reason.is_empty() { "" } else { ": " };
    let json = json!({ "shard": shard, "end": end, "reason": reason });
    worker.log(&show::done(format!("{shard} {end}{colon}{reason}"), json));
}

/// Logs why the worker is idle: the remaining shards are leased or parked. Also ends a backoff when the run has ended.
async fn explain_waiting(worker: &Worker, busy: &Cell<u32>) -> ! {
    let mut last_printed = String::new();
    loop {
        sleep(SILENT_WAIT).await;
        if busy.get() > 0 {
            continue;
        }
        let report = match worker.client.get_run(worker.run(), Consistency::Stale).await {
            Ok(run) if has_ended(&run.value) => {
                worker.shutdown.drain();
                continue;
            }
            Ok(run) => with_unpark_hint(show::progress(&run.value), &run.value),
            Err(error) => show::done(error.to_string(), show::error(&error, None)),
        };
        if report.text != last_printed {
            let text = format!("waiting for a shard; {}", report.text);
            last_printed = report.text;
            worker.log(&Report { text, json: report.json });
        }
    }
}

fn has_ended(run: &RunInfo) -> bool {
    use gossip_client::RunStatus::{Cancelled, Done, Failed};
    matches!(run.status, Done | Failed | Cancelled)
}

fn with_unpark_hint(report: Report, run: &RunInfo) -> Report {
    if run.counts.parked == 0 {
        return report;
    }
    let hint =
        format!("`{GOSSIPCTL} run failed {0}` lists them, and `{GOSSIPCTL} run retry {0}` unparks them", run.run);
    Report { text: format!("{}. {hint}", report.text), ..report }
}
