//! `--rate`: limits how often all workers of a job together start a command.
//!
//! Only the holder of the job's lock starts commands, and it waits one interval *before* each start. So the starts stay
//! apart even if a holder dies. Workers get the lock in turn.

use std::cell::RefCell;
use std::future::pending;
use std::time::Duration;

use gossip_client::{Error, LeaseGuard, LeaseOptions};
use gossip_ctl::failure::Failure;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

use crate::work::worker::Worker;

/// A worker that dies while it holds the lock delays the others for this long.
const LEASE: Duration = Duration::from_secs(5);

/// How long a busy worker keeps the lock.
const TURN: Duration = Duration::from_millis(500);

/// How long a worker keeps the lock while none of its slots waits. Passing it on takes about as long.
const MAX_IDLE: Duration = Duration::from_millis(10);

/// Timers fire up to this late. Adding that to each interval would lower a high rate.
const TIMER_ERROR: Duration = Duration::from_millis(2);

type Waiter = oneshot::Sender<Result<(), Error>>;

#[derive(Debug)]
pub(super) struct RateLimit {
    interval: Duration,
    queue: UnboundedSender<Waiter>,
    waiters: RefCell<Option<UnboundedReceiver<Waiter>>>,
}

impl RateLimit {
    pub(super) fn new(interval: Duration) -> Self {
        let (queue, waiters) = unbounded_channel();
        RateLimit { interval, queue, waiters: RefCell::new(Some(waiters)) }
    }

    /// Waits until one command may start. [`grant_starts`] must be running.
    pub(super) async fn wait(&self) -> Result<(), Failure> {
        let (waiter, granted) = oneshot::channel();
        let _ = self.queue.send(waiter);
        let granted = granted.await.map_err(|_| Failure::Internal("the rate limit has stopped".into()))?;
        Ok(granted.map_err(|error| Error { message: format!("--rate needs a lock: {}", error.message), ..error })?)
    }
}

pub(super) async fn grant_starts(worker: &Worker, limit: Option<&RateLimit>) -> ! {
    let Some((interval, mut waiters)) = limit.and_then(|limit| Some((limit.interval, limit.waiters.take()?))) else {
        pending::<!>().await;
    };
    let name = format!("rate/{}", worker.run());
    let options = LeaseOptions { wait: Duration::MAX, ..LeaseOptions::lease(LEASE) };
    let mut unserved = None;
    loop {
        let waiter = match unserved.take() {
            Some(waiter) => waiter,
            None => waiters.recv().await.expect("the limit owns a sender"),
        };
        match worker.client.lock_with(&name, &worker.name, options).await {
            Ok(guard) => {
                unserved = take_turn(&guard, interval, waiter, &mut waiters).await;
                let _ = guard.release().await;
            }
            Err(error) => drop(waiter.send(Err(error))),
        }
    }
}

/// Returns the current waiter if the lock was lost.
async fn take_turn(
    guard: &LeaseGuard,
    interval: Duration,
    mut waiter: Waiter,
    waiters: &mut UnboundedReceiver<Waiter>,
) -> Option<Waiter> {
    let started = Instant::now();
    let mut due = started;
    loop {
        due += interval;
        sleep_until(due).await;
        if guard.check().is_err() {
            return Some(waiter);
        }
        let _ = waiter.send(Ok(()));
        due = due.max(Instant::now() - TIMER_ERROR);
        if started.elapsed() >= TURN {
            return None;
        }
        waiter = timeout(MAX_IDLE, waiters.recv()).await.ok()??;
    }
}
