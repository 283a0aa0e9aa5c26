//! The attempts of one call that are overdue, but may still get a response.
//!
//! A timeout does not distinguish a dead node from a slow commit. So the client tries another node and also keeps
//! listening. Otherwise each retry would wait for a new commit, and none would be answered.

use std::future::{Future, poll_fn};
use std::ops::ControlFlow::{self, Break, Continue};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use gossip_proto::errors::Again;
use tokio::time::{Instant, sleep_until};

use crate::error::Error;
use crate::transport::last_commit::LastCommit;

/// Each overdue attempt occupies a slot at a node. The oldest ones are kept, because they are the
/// closest to their commit.
pub(crate) const MOST_OVERDUE: usize = 4;

/// The least time for which a rejection waits for the other attempts.
const LEAST_GRACE: Duration = Duration::from_millis(100);

/// An overdue attempt.
pub(crate) struct Late<L> {
    pub(crate) response: L,
    pub(crate) last_commit: LastCommit,
    /// Probes the attempt's node, and resolves when that does not respond.
    pub(crate) silence: BoxFuture<'static, ()>,
}

/// A permanent rejection of one attempt.
pub(crate) struct Rejection {
    pub(crate) error: Error,
    pub(crate) at: Instant,
    /// Until when another attempt is likely to get its response.
    pub(crate) grace_end: Instant,
}

/// The overdue attempts, and what the finished ones revealed.
pub(crate) struct Overdue<L> {
    /// Each attempt, with the time at which it left the service's queue at the latest.
    attempts: Vec<(Instant, Late<L>)>,
    /// How long after that time an attempt keeps its place.
    lifetime: Duration,
    /// Whether an attempt that is no longer awaited may have taken effect.
    has_lost_one: bool,
    rejection: Option<Rejection>,
    /// Whether an attempt is abandoned once its node is silent.
    is_probing: bool,
}

impl<T, L: Future<Output = Result<T, Error>> + Unpin> Overdue<L> {
    pub(crate) fn new(lifetime: Duration) -> Self {
        Overdue { attempts: Vec::new(), lifetime, has_lost_one: false, rejection: None, is_probing: false }
    }

    /// Records a failed attempt. `late` is its response, if that may still arrive.
    pub(crate) fn record(&mut self, dequeued: Instant, error: &Error, late: Option<Late<L>>) {
        if late.is_some() && self.attempts.first().is_some_and(|(oldest, _)| oldest.elapsed() > self.lifetime) {
            self.attempts.remove(0);
            self.has_lost_one = true;
        }

        match late {
            Some(late) if self.attempts.len() < MOST_OVERDUE => self.attempts.push((dequeued, late)),
            _ => self.has_lost_one |= !error.definite,
        }
        if error.again() == Again::No {
            // At a slow node, a later attempt may have to wait for this one's commit and then for its own.
            let grace = (dequeued.elapsed() * 2).max(LEAST_GRACE);
            let at = Instant::now();
            let grace_end = at + grace;

            // A quicker rejection shows that an earlier one was late for another reason, such as a pause.
            let first = self.rejection.get_or_insert(Rejection { error: error.clone(), at, grace_end });
            first.grace_end = grace_end.min(first.grace_end);
        }
    }

    /// The first permanent rejection.
    pub(crate) fn rejection(&self) -> Option<&Rejection> {
        self.rejection.as_ref()
    }

    /// Whether a rejection ends the call. One that the call continues after is forgotten.
    pub(crate) fn has_final_rejection(&mut self, continues_after: impl FnOnce(&Error) -> bool) -> bool {
        self.rejection.take_if(|rejection| continues_after(&rejection.error));
        self.rejection.is_some()
    }

    /// Whether no attempt has taken effect, and none will.
    pub(crate) fn is_definite(&self) -> bool {
        !self.has_lost_one && self.attempts.is_empty()
    }

    /// Runs `step`, unless an overdue attempt succeeds first.
    pub(crate) async fn during<S: Future>(&mut self, mut step: Pin<&mut S>) -> ControlFlow<T, S::Output> {
        poll_fn(|cx| match self.poll_success(cx) {
            Some(response) => Poll::Ready(Break(response)),
            None => step.as_mut().poll(cx).map(Continue),
        })
        .await
    }

    /// Waits until an attempt succeeds, all have failed, or the time is up.
    pub(crate) async fn finish(&mut self, until: Instant) -> Option<T> {
        let mut timer = pin!(sleep_until(until));
        poll_fn(|cx| match self.poll_success(cx) {
            None if !self.attempts.is_empty() => timer.as_mut().poll(cx).map(|()| None),
            response => Poll::Ready(response),
        })
        .await
    }

    /// Like `finish`, but from `probe_at` on, an attempt is awaited only while its node responds.
    pub(crate) async fn finish_unless_silent(&mut self, probe_at: Instant, until: Instant) -> Option<T> {
        let response = self.finish(probe_at.min(until)).await;
        if response.is_some() || until <= probe_at {
            return response;
        }
        self.is_probing = true;
        self.finish(until).await
    }

    /// Waits until the time that `until` returns has passed. That time may move.
    pub(crate) async fn finish_while(&mut self, until: impl Fn() -> Option<Instant>) -> Option<T> {
        while !self.attempts.is_empty() {
            let until = until().filter(|until| *until > Instant::now())?;
            if let Some(response) = self.finish(until).await {
                return Some(response);
            }
        }
        None
    }

    fn poll_success(&mut self, cx: &mut Context<'_>) -> Option<T> {
        let mut next = 0;
        while let Some((_, attempt)) = self.attempts.get_mut(next) {
            match Pin::new(&mut attempt.response).poll(cx) {
                Poll::Pending if self.is_probing && attempt.silence.as_mut().poll(cx).is_ready() => {
                    self.attempts.remove(next);
                    self.has_lost_one = true;
                }
                Poll::Pending => next += 1,
                Poll::Ready(Ok(response)) => return Some(response),
                Poll::Ready(Err(error)) => {
                    let (dequeued, _) = self.attempts.remove(next);
                    self.record(dequeued, &error, None);
                }
            }
        }
        None
    }
}
