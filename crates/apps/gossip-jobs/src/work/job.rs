//! The worker loop for a job: one command per item or batch, with retries, checkpoints and automatic splits.

mod arguments;
mod attempt;
mod capture;
mod claim;
mod context;
mod health;
mod identity;
mod items;
mod lease;
mod output;
mod persistent;
mod progress_line;
mod rate;
mod runner;
mod shard;
mod shell;
pub(super) mod supervisor;
pub(super) mod template;

use std::time::Duration;

use gossip_client::{Consistency, Lost, RunStatus};
use gossip_common::job::Job;
use gossip_ctl::failure::Failure;
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show;
use serde_json::json;
use tokio::time::sleep;

use super::worker::Worker;
use crate::job::wait::read_with_retries;
use crate::results;
use context::Context;
use lease::Abort;
use runner::Runner;
use shard::Next;

const END_POLL: Duration = Duration::from_millis(250);

/// Succeeds only if every item of the job is done or skipped.
pub(super) async fn work(worker: &Worker, job: Job) -> Result<(), Failure> {
    worker.drain_on_signal()?;
    let cx = Context::new(worker, job).await?;
    if let Some(progress) = worker.shutdown.unless_stopping(read_with_retries(&worker.client, worker.run())).await {
        identity::check_start(worker, &progress?)?;
    }

    let slot = async |slot| {
        let mut runner = Runner::new(slot);
        let outcome = process_shards(&cx, &mut runner).await;
        // A persistent command may be slow to exit, and the other slots must not continue meanwhile.
        worker.shutdown.drain();
        outcome.and(runner.close(&cx).await)
    };
    let outcome = tokio::select! {
        outcome = worker.in_parallel(slot) => outcome,
        never = stop_when_only_failures_remain(worker) => match never {},
        never = rate::grant_starts(worker, cx.rate_limit.as_ref()) => match never {},
        never = progress_line::show(worker, &cx.output) => match never {},
    };
    cx.output.end_progress().await;
    outcome?;

    if worker.shutdown.signal().is_some() {
        return Ok(());
    }

    let progress = read_with_retries(&worker.client, worker.run()).await?;
    worker.log(&progress.report(None));
    let outcome = progress.outcome();
    if outcome.is_some() {
        identity::check_end(worker, &progress)?;
    }
    if let (Some(Ok(())), Some(writer)) = (&outcome, cx.output.results())
        && let Some(warning) =
            results::finish(&worker.client, worker.run(), &cx.job, writer, worker.args.shared_results).await?
    {
        worker.notice(worker.run(), &warning);
    }

    match outcome {
        None if worker.shutdown.was_drained_by_signal() => Err(worker.drained()),
        None => Err(Failure::Incomplete("failed items were retried while this worker stopped; start it again".into())),
        Some(Ok(())) if cx.health.started() == 0 => {
            let run = worker.run();
            let text = format!(
                "this worker ran 0 items, because all were already done. `{GOSSIPCTL} run reset {run}` starts over"
            );
            worker.notice(run, &text);
            Ok(())
        }
        Some(outcome) => {
            if cx.health.started() == 0 {
                worker.notice(worker.run(), "this worker ran 0 items");
            }
            outcome
        }
    }
}

async fn process_shards(cx: &Context<'_>, runner: &mut Runner) -> Result<(), Failure> {
    let mut ready = None;
    while let Some(guard) = claim::next(cx, ready.take()).await? {
        if !cx.worker.verify_run(&guard, Some(&cx.job)).await? {
            continue;
        }
        let next = match identity::check_shard(cx.worker, &cx.job, &guard) {
            Ok(()) => shard::process(cx, &guard, runner).await,
            Err(failure) => Err(Abort::Fatal(failure)),
        };
        // The next step may acquire this shard again, or wait for another worker to take it.
        if guard.check() != Err(Lost::Finished) {
            let _ = guard.give_back().await;
        }
        match next {
            Ok(Next::Claim) => {}
            Ok(Next::Acquire(shard)) => ready = Some(shard),
            Ok(Next::Wait(time)) => cx.worker.shutdown.sleep(time).await,
            Err(Abort::Fatal(failure)) => return Err(failure),
            Err(Abort::LeaseLost) => {
                let shard = &guard.lease().shard;
                let text = format!("lost the lease on {shard}; its next holder continues from the last checkpoint");
                cx.worker.log(&show::done(text, json!({ "shard": shard, "end": "lost", "reason": "" })));
            }
        }
    }
    Ok(())
}

/// Stops the worker when only parked shards remain, because a claim would wait for them forever. Also reports when the
/// run is paused.
async fn stop_when_only_failures_remain(worker: &Worker) -> ! {
    let mut was_paused = false;
    let mut consistency = Consistency::Stale;
    loop {
        let Ok(read) = worker.client.run_load(worker.run(), consistency).await else {
            sleep(END_POLL).await;
            continue;
        };
        let load = read.value;
        let is_paused = load.limit == Some(0);
        if is_paused && !was_paused {
            let text = format!("{0} is paused; `{GOSSIPCTL} run limit {0} none` resumes it", worker.run());
            worker.log(&show::done(text, show::progress(&load.run).json));
        }
        was_paused = is_paused;
        let is_stuck =
            load.run.status == RunStatus::Active && load.run.counts.active == 0 && load.run.counts.parked > 0;
        // A stale read may predate `run retry`, so a linearizable one confirms it.
        if is_stuck && consistency == Consistency::Linearizable {
            worker.shutdown.drain();
        }
        consistency = if is_stuck { Consistency::Linearizable } else { Consistency::Stale };
        sleep(END_POLL).await;
    }
}
