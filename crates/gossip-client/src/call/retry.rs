//! The client's only retry loop. Callers choose a [`Policy`], and never repeat a failed request themselves.

mod policy;
#[cfg(test)]
mod tests;

use std::future::Future;
use std::ops::ControlFlow::{Break, Continue};
use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use self::policy::Budget;
pub(crate) use self::policy::{ExtraRetries, Kind, Policy};
use crate::call::flow::Ticket;
use crate::call::overdue::{Late, Overdue, Rejection};
use crate::error::{DEADLINE, Error, UNREACHABLE};
use crate::route::router::Outage;

/// An attempt's timeouts.
#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) is_retry: bool,
    /// How long the service may queue this attempt.
    pub(crate) wait: Duration,
    /// The time after which the attempt is overdue.
    pub(crate) time: Duration,
    /// The time after which the attempt is abandoned.
    pub(crate) limit: Duration,
}

/// An attempt that failed or is overdue.
pub(crate) struct Failed<L> {
    pub(crate) error: Error,
    /// The router's view after this failure.
    pub(crate) outage: Option<Outage>,
    pub(crate) late: Option<Late<L>>,
}

/// No retry starts with less time than this. It would time out, and turn a definite error into an indefinite one.
const LEAST_TIME: Duration = Duration::from_millis(5);

/// Calls `attempt` until it succeeds, fails permanently, or runs out of time or retries. `attempt` returns when it is
/// overdue, and its late response still counts.
///
/// The error is definite only if every attempt's error was. An unanswered attempt may take effect, and cause a later
/// rejection such as `SHARD_TERMINAL`.
pub(crate) async fn with_retries<T, F, L>(policy: Policy<'_>, mut attempt: impl FnMut(Attempt) -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Failed<L>>>,
    L: Future<Output = Result<T, Error>> + Unpin,
{
    let Policy { kind, call_timeout, ticket, .. } = policy;
    let mut budget = Budget::new(policy);
    if !is_admitted(ticket, &budget).await {
        return Err(Error::own(DEADLINE, true, "nothing was sent, because this client's earlier calls are unanswered"));
    }

    let mut is_retry = false;
    let mut overdue = Overdue::new(call_timeout);
    // A node's recent rejection is more informative than a later connection error.
    let mut last_response: Option<(Error, Instant)> = None;

    // The loop ends with the last error, and the time until which overdue attempts are still awaited.
    let (error, until) = loop {
        let sent_at = Instant::now();
        let next = next_attempt(&policy, &budget, is_retry);
        let dequeued = sent_at + next.wait;
        let sent = pin!(attempt(next));
        let outcome = match ticket {
            Some(ticket) => overdue.during(pin!(ticket.run(sent))).await,
            None => overdue.during(sent).await,
        };
        let Failed { error, outage, late } = match outcome {
            Break(answer) | Continue(Ok(answer)) => return Ok(answer),
            Continue(Err(failed)) => failed,
        };

        let failed_at = Instant::now();
        let last_commit = late.as_ref().map(|late| late.last_commit.clone());
        overdue.record(dequeued, &error, late);
        if !is_silence(&error, kind) {
            last_response = error.is_passing().then(|| (error.clone(), failed_at));
        }
        let is_rejected = overdue.has_final_rejection(|rejection| budget.continues_after(rejection));
        if is_rejected || error.is_passing() && !budget.has_retries() || kind == Kind::Once && !overdue.is_definite() {
            break (error, sent_at);
        }

        let pause = budget.pause_after(&error, failed_at - sent_at);
        if !budget.has_time(pause) {
            break (error, budget.end());
        }
        if !pause.is_zero()
            && let Break(answer) = overdue.during(pin!(back_off(pause, &error, outage, ticket, &budget))).await
        {
            return Ok(answer);
        }
        is_retry = true;

        // A narrow link delivers in batches, so the earlier writes may have been answered since the timeout.
        let end = budget.end();
        let queued_until = || Some(end.min(last_commit.as_ref()?.ahead_of(sent_at)? + policy.attempt_timeout));
        if let Some(answer) = overdue.finish_while(queued_until).await {
            return Ok(answer);
        }
        // The pauses may have lasted until the deadline.
        if overdue.has_final_rejection(|rejection| budget.continues_after(rejection)) || !budget.has_time(LEAST_TIME) {
            break (error, budget.end());
        }
    };

    let recent = last_response.filter(|(_, at)| at.elapsed() <= policy.wait + 2 * call_timeout);
    let error = final_error(error, kind, recent.map(|(response, _)| response));
    await_overdue(&mut overdue, &policy, error, until, budget.end()).await
}

fn next_attempt(policy: &Policy<'_>, budget: &Budget<'_>, is_retry: bool) -> Attempt {
    let left = budget.end().saturating_duration_since(Instant::now());
    let wait = if policy.ticket.is_none_or(Ticket::may_wait) { budget.wait_left() } else { Duration::ZERO };
    let least_timeout = policy.ticket.map_or(Duration::ZERO, Ticket::least_timeout);
    let time = policy.attempt_timeout.max(least_timeout).saturating_add(wait).min(left);
    let limit = if budget.has_retries() { left } else { time };
    Attempt { is_retry, wait, time, limit }
}

/// Ends a call that sends no more attempts. Unless an overdue one succeeds or is rejected, it fails with `error`.
async fn await_overdue<T, L>(
    overdue: &mut Overdue<L>,
    &Policy { kind, attempt_timeout, .. }: &Policy<'_>,
    error: Error,
    until: Instant,
    end: Instant,
) -> Result<T, Error>
where
    L: Future<Output = Result<T, Error>> + Unpin,
{
    let answer = match overdue.rejection() {
        Some(_) if kind == Kind::Read => overdue.finish(Instant::now()).await,
        // A rejection is definite only once the other attempts have failed too. A pause may have delayed it, so its
        // duration alone does not show that they are slow.
        Some(&Rejection { at, grace_end, .. }) => {
            overdue.finish_unless_silent(at + attempt_timeout, end.min(grace_end)).await
        }
        None => overdue.finish(until).await,
    };
    if let Some(answer) = answer {
        return Ok(answer);
    }

    let error = overdue.rejection().map_or(error, |rejection| rejection.error.clone());
    Err(Error { definite: kind == Kind::Read || overdue.is_definite(), ..error })
}

/// Waits for the window, while the call has time.
async fn is_admitted(ticket: Option<&Ticket>, budget: &Budget<'_>) -> bool {
    let Some(ticket) = ticket else { return true };
    while timeout_at(budget.end(), ticket.admitted()).await.is_err() {
        if !budget.is_extended() {
            return false;
        }
    }
    true
}

/// Pauses before a retry. A call with a ticket then waits for the window again.
async fn back_off(
    pause: Duration,
    error: &Error,
    outage: Option<Outage>,
    ticket: Option<&Ticket>,
    budget: &Budget<'_>,
) {
    let Some(ticket) = ticket else { return sleep(pause).await };
    ticket.failed(error, outage);
    sleep(pause).await;
    ticket.requeue();
    is_admitted(Some(ticket), budget).await;
}

/// Whether an attempt got no response and had no effect. An unanswered mutation may still take effect.
fn is_silence(error: &Error, kind: Kind) -> bool {
    error.reason == UNREACHABLE || kind == Kind::Read && error.reason == DEADLINE
}

/// The error for a call whose last attempt failed with `error`.
fn final_error(error: Error, kind: Kind, rejection: Option<Error>) -> Error {
    match rejection {
        Some(rejection) if is_silence(&error, kind) => {
            Error { message: format!("{}; then {}", rejection.message, error.message), ..rejection }
        }
        _ => error,
    }
}
