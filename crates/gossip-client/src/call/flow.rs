//! Flow control for the calls that the library makes by itself, or under a guard. Each attempt waits for the window.

mod window;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use gossip_proto::errors::Again;
use tokio::time::{Instant, timeout};

use self::window::{CallId, Window};
pub(crate) use self::window::{Class, Group};
use crate::error::Error;
use crate::reason::Reason;
use crate::route::router::Outage;

/// A waiter without a response for this long is assumed to be in the node's queue.
const TIME_TO_QUEUE: Duration = Duration::from_millis(100);

/// The window of a client and its clones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flow(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    window: Window,
    wakers: BTreeMap<CallId, Waker>,
}

/// How a client's calls use the window.
#[derive(Clone, Debug)]
pub(crate) enum Admission {
    /// The application limits the calls that it makes itself.
    Unlimited,
    Queued(Group),
    /// The client is for one call, which has been admitted.
    Admitted(Arc<Ticket>),
}

/// One call's place in the window. Dropping it frees that place.
#[derive(Debug)]
pub(crate) struct Ticket {
    flow: Flow,
    call: CallId,
}

impl Flow {
    /// Queues a call whose response is needed within this time.
    pub(crate) fn enter(&self, group: Group, time_left: Duration) -> Arc<Ticket> {
        let call = self.update(|state, now| state.window.add(group, now + time_left));
        Arc::new(Ticket { flow: self.clone(), call })
    }

    /// Changes the state, and wakes the calls that may now send.
    fn update<T>(&self, change: impl FnOnce(&mut State, Instant) -> T) -> T {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let result = change(&mut state, now);

        let mut admitted = Vec::new();
        while let Some(call) = state.window.admit(now) {
            admitted.extend(state.wakers.remove(&call));
        }
        drop(state);
        admitted.into_iter().for_each(Waker::wake);
        result
    }
}

impl Ticket {
    pub(crate) fn class(&self) -> Class {
        self.call.class
    }

    /// Resolves when the call may send an attempt.
    pub(crate) async fn admitted(&self) {
        poll_fn(|context| {
            self.flow.update(|state, _| {
                if !state.window.is_queued(self.call) {
                    return Poll::Ready(());
                }
                state.wakers.insert(self.call, context.waker().clone());
                Poll::Pending
            })
        })
        .await;
    }

    /// Awaits an admitted attempt. A waiter soon frees its slot, because it may rightly take minutes.
    pub(crate) async fn run<F: Future>(&self, mut attempt: Pin<&mut F>) -> F::Output {
        if self.class() == Class::Waiter {
            match timeout(TIME_TO_QUEUE, &mut attempt).await {
                Ok(outcome) => return outcome,
                Err(_) => self.flow.update(|state, _| state.window.park(self.call)),
            }
        }
        attempt.await
    }

    pub(crate) fn least_timeout(&self) -> Duration {
        self.flow.update(|state, _| state.window.least_timeout(self.class()))
    }

    /// Whether the node may queue the next attempt. Otherwise the call polls.
    pub(crate) fn may_wait(&self) -> bool {
        self.class() == Class::Waiter && self.flow.update(|state, _| state.window.has_streams_for_all())
    }

    pub(crate) fn answered(&self) {
        self.flow.update(|state, now| state.window.answered(self.call, now));
    }

    /// Records an error after which the call pauses. The router decides whether it is part of an outage. A node's
    /// rejection concerns only the call's own group.
    pub(crate) fn failed(&self, error: &Error, outage: Option<Outage>) {
        self.flow.update(|state, now| match (error.again(), error.kind()) {
            (Again::AtLeader | Again::Elsewhere, _) => {
                outage.into_iter().for_each(|outage| state.window.failed(self.call, now, outage));
            }
            (_, Reason::LeaseHeld | Reason::NoShardFree) => state.window.responded(self.call, false),
            _ => state.window.responded(self.call, true),
        });
    }

    pub(crate) fn requeue(&self) {
        self.flow.update(|state, _| state.window.requeue(self.call));
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.flow.update(|state, _| {
            state.window.remove(self.call);
            state.wakers.remove(&self.call)
        });
    }
}
