//! Which failures of a call are retried, after which pause, and for how long.

use std::sync::Arc;
use std::time::Duration;

use gossip_proto::errors::Again;
use tokio::time::Instant;

use crate::call::flow::{Class, Ticket};
use crate::error::Error;
use crate::reason::Reason;

/// The first pause between attempts, which doubles up to [`LONGEST_PAUSE`]. It is short because an election takes
/// only a few hundred milliseconds.
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// No caller awaits a background release.
const LONGEST_RELEASE_PAUSE: Duration = Duration::from_millis(400);

/// The pauses after a request for a held lease. Each request costs the service a log entry.
const FIRST_HELD_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_HELD_PAUSE: Duration = Duration::from_secs(1);

/// The pause after a rejection for the cluster's level or for the credentials.
const REJECTED_PAUSE: Duration = Duration::from_millis(200);
/// A new cluster starts at level 0, and raises it within moments.
const LEVEL_WAIT: Duration = Duration::from_secs(2);

/// Determines when a call can be retried safely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The call has no side effects, so every failure is definite and every retry is safe.
    Read,
    /// The call has an op id, so a retry gets the original response.
    Mutation,
    /// The call has no op id, so it is retried only after definite errors.
    Once,
}

/// Whether a call is still retried after this time.
type Condition = Arc<dyn Fn(Duration) -> bool + Send + Sync>;

/// The retries of a call beyond those that the client's options allow.
#[derive(Clone)]
pub(crate) struct ExtraRetries {
    transient: Option<Condition>,
    credentials: Option<Condition>,
}

impl ExtraRetries {
    pub(crate) const NONE: Self = ExtraRetries { transient: None, credentials: None };

    /// Retries transient errors while `condition` holds. It gets the time since the call began.
    pub(crate) fn transient_while(self, condition: impl Fn(Duration) -> bool + Send + Sync + 'static) -> Self {
        ExtraRetries { transient: Some(Arc::new(condition)), ..self }
    }

    /// Retries rejected credentials, which may be about to be renewed. `condition` gets the time since the rejection.
    pub(crate) fn credentials_while(self, condition: impl Fn(Duration) -> bool + Send + Sync + 'static) -> Self {
        ExtraRetries { credentials: Some(Arc::new(condition)), ..self }
    }
}

/// The limits on time and retries.
#[derive(Clone, Copy)]
pub(crate) struct Policy<'a> {
    pub(crate) kind: Kind,
    /// The timeout for the whole call, not including `wait`.
    pub(crate) call_timeout: Duration,
    /// The time after which an attempt is overdue, not including `wait`.
    pub(crate) attempt_timeout: Duration,
    /// How long the service may queue the call, in total for all attempts.
    pub(crate) wait: Duration,
    /// The maximum number of retries after transient errors.
    pub(crate) retries: u32,
    /// Whether the call needs a level that a new cluster has yet to reach.
    pub(crate) needs_level: bool,
    pub(crate) extra: &'a ExtraRetries,
    /// The call's place in the client's window.
    pub(crate) ticket: Option<&'a Ticket>,
}

/// The remaining time and retries of a call, and its backoff state.
pub(super) struct Budget<'a> {
    policy: Policy<'a>,
    started: Instant,
    wait_end: Instant,
    deadline: Instant,
    /// The time of the first rejection for the level or the credentials.
    rejected_at: Option<Instant>,
    held_pause: Duration,
    backoff: Backoff,
}

/// Counts transient errors. It restarts after a rejection, which shows that the cluster responds.
#[derive(Default)]
struct Backoff {
    retries: u32,
    redirects: u32,
    last_pause: Duration,
}

impl<'a> Budget<'a> {
    pub(super) fn new(policy: Policy<'a>) -> Self {
        let started = Instant::now();
        let wait_end = started + policy.wait;
        let deadline = wait_end + policy.call_timeout;
        let backoff = Backoff::default();
        Budget { policy, started, wait_end, deadline, rejected_at: None, held_pause: FIRST_HELD_PAUSE, backoff }
    }

    /// Whether transient errors are now retried regardless of the deadline and the number of retries.
    pub(super) fn is_extended(&self) -> bool {
        self.policy.extra.transient.as_ref().is_some_and(|holds| holds(self.started.elapsed()))
    }

    /// The time after which an attempt that starts now is abandoned.
    pub(super) fn end(&self) -> Instant {
        if self.is_extended() { self.wait_end.max(Instant::now()) + self.policy.call_timeout } else { self.deadline }
    }

    pub(super) fn wait_left(&self) -> Duration {
        self.wait_end.saturating_duration_since(Instant::now())
    }

    pub(super) fn has_time(&self, time: Duration) -> bool {
        self.is_extended() || Instant::now() + time < self.deadline
    }

    pub(super) fn has_retries(&self) -> bool {
        self.is_extended() || self.backoff.retries < self.policy.retries
    }

    /// Decides whether the call continues after a rejection that is not transient.
    pub(super) fn continues_after(&mut self, rejection: &Error) -> bool {
        let Policy { retries, needs_level, extra, call_timeout, .. } = self.policy;
        let mut rejected_for = || self.rejected_at.get_or_insert_with(Instant::now).elapsed();
        let continues = match rejection.kind() {
            Reason::Unauthenticated => extra.credentials.as_ref().is_some_and(|holds| holds(rejected_for())),
            Reason::LevelTooLow => retries > 0 && needs_level && rejected_for() < LEVEL_WAIT,
            // The service limits each wait.
            Reason::LeaseHeld | Reason::NoShardFree => retries > 0 && self.held_pause < self.wait_left(),
            _ => false,
        };

        if continues {
            self.backoff = Backoff::default();
        }
        // The pauses for a held lease are part of the wait. The others must not use up the deadline.
        if continues && self.rejected_at.is_some() {
            self.deadline = self.deadline.max(Instant::now() + 2 * REJECTED_PAUSE + call_timeout);
        }
        continues
    }

    /// The pause after an attempt that has failed with `error` after the time `taken`.
    pub(super) fn pause_after(&mut self, error: &Error, taken: Duration) -> Duration {
        let pause = match error.kind() {
            _ if error.is_passing() => self.pause_after_transient(error),
            // After a long wait, a pause would only let others overtake this call.
            Reason::LeaseHeld | Reason::NoShardFree if taken >= LONGEST_HELD_PAUSE => Duration::ZERO,
            Reason::LeaseHeld | Reason::NoShardFree => {
                let next = LONGEST_HELD_PAUSE.min(2 * self.held_pause);
                std::mem::replace(&mut self.held_pause, next)
            }
            _ => REJECTED_PAUSE,
        };
        // Clients that failed together must not retry together.
        pause.mul_f64(1.0 + rand::random::<f64>() / 4.0)
    }

    fn pause_after_transient(&mut self, error: &Error) -> Duration {
        let Backoff { retries, redirects, last_pause } = &mut self.backoff;
        let is_redirect = error.again() == Again::AtLeader && error.leader_address().is_some();
        *retries = retries.saturating_add(1);
        *redirects = redirects.saturating_add(is_redirect.into());

        // Follow a redirect immediately, but only twice: two nodes may point at each other.
        if is_redirect && *redirects <= 2 {
            return Duration::ZERO;
        }

        let is_release = self.policy.ticket.is_some_and(|ticket| ticket.class() == Class::Release);
        let longest = if is_release { LONGEST_RELEASE_PAUSE } else { LONGEST_PAUSE };
        *last_pause = (2 * *last_pause).clamp(FIRST_PAUSE, longest);
        error.retry_after.unwrap_or(*last_pause)
    }
}
