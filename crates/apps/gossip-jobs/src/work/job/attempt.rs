//! Runs a batch with retries, and narrows a failure down to one item.

use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use gossip_common::job::{Cause, ItemFailure};
use gossip_ctl::failure::Failure;
use gossip_ctl::show::{self, printable};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use super::context::Context;
use super::health::is_same_failure;
use super::items::Items;
use super::lease::{Abort, ShardLease, output_failed};
use super::persistent;
use super::runner::{Finished, Runner, Status, Task};
use super::template::Template;
use crate::results::Origin;
use crate::work::worker::backoff;
use crate::work::{environment, supervisor};

const FIRST_BACKOFF: Duration = Duration::from_millis(500);

/// The result of a batch. All items before the contained position are done.
#[derive(Debug)]
pub(super) enum BatchResult {
    Done,
    /// The worker is stopping, or the lease may be lost.
    Interrupted(u64),
    /// This item has exhausted its retries.
    Failed(u64, ItemFailure),
    /// This item failed, but the machine may be at fault, so another worker should try it.
    Deferred(u64, ItemFailure),
}

enum Attempt {
    Succeeded,
    Failed(Cause, Vec<String>),
    /// The command says that another try would not help.
    Rejected(Cause, Vec<String>),
    Interrupted,
}

pub(super) struct BatchRun<'a, 'b> {
    pub(super) cx: &'a Context<'a>,
    pub(super) items: &'a Items,
    pub(super) lease: &'b mut ShardLease<'a>,
    pub(super) runner: &'b mut Runner,
    /// The caller holds [`Context::running`] exclusively.
    pub(super) is_exclusive: bool,
}

impl BatchRun<'_, '_> {
    pub(super) async fn run(&mut self, batch: Range<u64>) -> Result<BatchResult, Abort> {
        // A stack of sub-batches to run. Only the whole batch and single items are retried.
        let mut parts = vec![batch.clone()];
        while let Some(part) = parts.pop() {
            let length = part.end - part.start;
            let result = match length {
                1 => self.run_item(part.start).await?,
                _ => self.run_several(&part, if part == batch { self.cx.tries } else { 1 }).await?,
            };
            match result {
                BatchResult::Done => {}
                BatchResult::Failed(..) if length > 1 => {
                    let middle = part.start + length / 2;
                    parts.extend([middle..part.end, part.start..middle]);
                }
                result => return Ok(result),
            }
        }
        Ok(BatchResult::Done)
    }

    async fn run_several(&mut self, part: &Range<u64>, limit: u32) -> Result<BatchResult, Abort> {
        let mut tries = 0;
        loop {
            tries += 1;
            let failure = match self.attempt(part).await? {
                Attempt::Succeeded => return Ok(BatchResult::Done),
                Attempt::Interrupted => return Ok(BatchResult::Interrupted(part.start)),
                Attempt::Rejected(cause, stderr) => {
                    return Ok(BatchResult::Failed(part.start, self.failure(part, tries, cause, stderr)));
                }
                Attempt::Failed(cause, stderr) => self.failure(part, tries, cause, stderr),
            };
            if tries >= limit {
                return Ok(BatchResult::Failed(part.start, failure));
            }
            self.back_off(part, tries).await?;
        }
    }

    /// Runs one item with retries. See the `health` module for when an item is deferred.
    async fn run_item(&mut self, position: u64) -> Result<BatchResult, Abort> {
        let cx = self.cx;
        let item = position..position + 1;
        let history = self.lease.history_of(position);
        let was_deferred_here = history.failed_on.iter().any(|failed| failed.process == cx.process);
        // Failed attempts do not count against the item if no command has ever succeeded on that machine.
        let counts = was_deferred_here || history.failed_on.last().is_some_and(|failed| failed.successes > 0);
        let mut tries = history.failure.as_ref().filter(|_| counts).map_or(0, |failure| failure.tries);
        if let Some(failure) = history.failure.as_ref().filter(|_| was_deferred_here && tries >= cx.tries) {
            return Ok(BatchResult::Failed(position, failure.clone()));
        }

        let mut started_at_failure = None;
        loop {
            tries += 1;
            let failure = match self.attempt(&item).await? {
                Attempt::Succeeded => return Ok(BatchResult::Done),
                Attempt::Interrupted => return Ok(BatchResult::Interrupted(position)),
                Attempt::Rejected(cause, stderr) => {
                    return Ok(BatchResult::Failed(position, self.failure(&item, tries, cause, stderr)));
                }
                Attempt::Failed(cause, stderr) => self.failure(&item, tries, cause, stderr),
            };

            let started = *started_at_failure.get_or_insert(cx.health.started());
            let has_evidence = match &history.failure {
                _ if was_deferred_here || cx.health.has_success_after(started) => true,
                // The item was parked earlier, and `run retry` has requeued it.
                Some(earlier) if history.failed_on.is_empty() => is_same_failure(earlier, &failure),
                // The item has failed on another machine too.
                Some(_) => cx.health.successes() > 0,
                None => false,
            };

            if has_evidence && tries >= cx.tries {
                return Ok(BatchResult::Failed(position, failure));
            }
            let saved_tries = u32::from(cx.health.saves_last_try(cx.worker.args.slots()));
            if !has_evidence && tries + saved_tries >= cx.tries {
                return Ok(BatchResult::Deferred(position, failure));
            }
            self.back_off(&item, tries).await?;
        }
    }

    fn failure(&self, part: &Range<u64>, tries: u32, cause: Cause, stderr: Vec<String>) -> ItemFailure {
        let item = self.items.name(part);
        let text = format!("{}: {cause}, try {tries}", printable(&item));
        let json = json!({ "item": item, "end": "failed", "reason": cause.to_string(), "tries": tries });
        self.cx.worker.log(&show::done(text, json));
        ItemFailure { item, worker: self.cx.worker.name.clone(), tries, cause, stderr }
    }

    async fn back_off(&mut self, part: &Range<u64>, tries: u32) -> Result<(), Abort> {
        if self.lease.checkpoint_due(part).is_some() {
            self.lease.save_running(part).await?;
        }
        self.cx.worker.shutdown.sleep(backoff(FIRST_BACKOFF, tries)).await;
        Ok(())
    }

    /// Runs the command once, and writes its output.
    async fn attempt(&mut self, part: &Range<u64>) -> Result<Attempt, Abort> {
        let cx = self.cx;
        if !self.wait_for_rate_limit(part).await? {
            return Ok(Attempt::Interrupted);
        }

        let shared = if self.is_exclusive { None } else { Some(cx.running.read().await) };
        if self.lease.checkpoint_due(part).is_some_and(|due| due <= Instant::now()) {
            self.lease.save_running(part).await?;
        }
        if cx.worker.shutdown.is_stopping() || self.lease.guard.check().is_err() {
            return Ok(Attempt::Interrupted);
        }

        let fence = self.lease.fence()?;
        let task = match self.task(part, fence) {
            Ok(task) => task,
            Err(message) => return Ok(Attempt::Failed(Cause::NotStarted(message), Vec::new())),
        };

        let command = cx.health.record_start();
        let items = self.items;
        let name = || items.name(part);
        let run = self.runner.run(cx, self.lease.guard, &name, task);
        let (finished, saved) = with_checkpoint(self.lease, part, run).await;
        drop(shared);
        let Finished { status, stdout, mut stderr } =
            finished.map_err(|error| Abort::Fatal(supervisor::failed(error)))?;

        let is_final =
            |cause: &Cause| cx.worker.args.no_retry.iter().any(|code| *cause == Cause::ExitCode((*code).into()));
        let attempt = match status {
            Status::Succeeded => Attempt::Succeeded,
            Status::Interrupted => Attempt::Interrupted,
            Status::Failed(cause) if !is_final(&cause) => Attempt::Failed(cause, stderr.last_lines()),
            Status::Failed(cause) | Status::Rejected(cause) => Attempt::Rejected(cause, stderr.last_lines()),
            Status::CannotStart(message) if cx.template.as_ref().is_some_and(Template::has_variable_program) => {
                Attempt::Failed(Cause::NotStarted(message), Vec::new())
            }
            Status::CannotStart(message) => {
                self.lease.stop_at(part.start).await?;
                return Err(Abort::Fatal(Failure::Usage(message)));
            }
        };

        let has_succeeded = matches!(attempt, Attempt::Succeeded);
        let origin = Origin { items: part.clone(), fence };
        if let Err(error) = cx.output.write(stdout, stderr, has_succeeded.then_some(origin)).await {
            self.lease.stop_at(part.start).await?;
            return Err(output_failed(error));
        }
        if has_succeeded {
            cx.health.record_success(command);
        }
        saved.map(|()| attempt)
    }

    /// Returns `false` if the worker stops or loses the lease first.
    async fn wait_for_rate_limit(&mut self, part: &Range<u64>) -> Result<bool, Abort> {
        let (cx, guard) = (self.cx, self.lease.guard);
        let Some(limit) = &cx.rate_limit else { return Ok(true) };
        let wait = async {
            tokio::select! {
                allowed = cx.worker.shutdown.unless_stopping(limit.wait()) => allowed,
                _ = guard.lost() => None,
            }
        };
        let (allowed, saved) = with_checkpoint(self.lease, part, wait).await;
        saved?;
        if let Some(Err(failure)) = allowed {
            self.lease.stop_at(part.start).await?;
            return Err(Abort::Fatal(failure));
        }
        Ok(allowed.is_some())
    }

    fn task(&self, part: &Range<u64>, fence: u64) -> Result<Task, String> {
        let guard = self.lease.guard;
        let Some(template) = &self.cx.template else {
            let id = self.cx.health.started() + 1;
            return Ok(Task::Ask { id, line: persistent::request(id, self.items, part, guard, fence) });
        };
        let mut variables = environment::of_lease(guard, fence);
        variables.push(environment::of_slot(self.runner.slot));
        template.expand(self.items, part, variables).map(Task::Run)
    }
}

/// If `future` outlasts the checkpoint interval, the items before `part` are saved while it runs.
async fn with_checkpoint<T>(
    lease: &mut ShardLease<'_>,
    part: &Range<u64>,
    future: impl Future<Output = T>,
) -> (T, Result<(), Abort>) {
    let mut future = pin!(future);
    let Some(due) = lease.checkpoint_due(part) else { return (future.await, Ok(())) };
    tokio::select! {
        biased;
        output = &mut future => (output, Ok(())),
        () = sleep_until(due) => tokio::join!(future, lease.save_running(part)),
    }
}
