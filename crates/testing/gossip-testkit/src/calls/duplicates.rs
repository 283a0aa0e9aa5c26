//! Duplicated requests: while the fault is active, every mutation is sent twice.
//!
//! A duplicate has the same op id and payload. It uses its own connection, is first sent to a random node,
//! and may be delayed beyond the lease. The history records it as a separate call by a separate process.
//! The checker compares the two responses (invariant S5), and treats both calls as one operation (linearizability).

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::JoinSet;

use crate::record::recorder::FirstProcess;

/// How many unanswered calls are resent at once. An outage leaves hundreds. On a busy machine, resending them all
/// overloads the harness and its proxies, so that the outage never ends.
const PARALLEL_RESENDS: usize = 12;

/// The state and counters of the fault. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Duplicates(Arc<State>);

#[derive(Debug, Default)]
struct State {
    on: std::sync::atomic::AtomicBool,
    sent: AtomicU64,
    answered: AtomicU64,
    processes: AtomicI64,
    tasks: Mutex<JoinSet<()>>,
    resends: Resends,
}

#[derive(Debug)]
struct Resends(Semaphore);

impl Default for Resends {
    fn default() -> Self {
        Resends(Semaphore::new(PARALLEL_RESENDS))
    }
}

impl Duplicates {
    /// Turns duplication on or off.
    pub fn set(&self, on: bool) {
        self.0.on.store(on, Ordering::Relaxed);
    }

    /// Whether mutations are currently duplicated.
    pub fn wanted(&self) -> bool {
        self.0.on.load(Ordering::Relaxed)
    }

    /// How many duplicates were sent so far, and how many of them the service answered.
    pub fn counts(&self) -> [u64; 2] {
        [&self.0.sent, &self.0.answered].map(|count| count.load(Ordering::Relaxed))
    }

    /// A new process number for one duplicate.
    pub(super) fn process(&self) -> i64 {
        FirstProcess::Duplicates as i64 + self.0.processes.fetch_add(1, Ordering::Relaxed)
    }

    /// Waits until one more unanswered call may be resent.
    pub(super) async fn resend_permit(&self) -> SemaphorePermit<'_> {
        self.0.resends.0.acquire().await.expect("the semaphore is never closed")
    }

    pub(super) fn note_sent(&self) {
        self.0.sent.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn note_answered(&self) {
        self.0.answered.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn spawn(&self, duplicate: impl Future<Output = ()> + Send + 'static) {
        self.0.tasks.lock().unwrap_or_else(PoisonError::into_inner).spawn(duplicate);
    }

    /// Waits until every duplicate has completed, for at most `limit`.
    /// Returns an error for each that panicked, and one if any is still pending.
    pub async fn end(&self, limit: Duration) -> Vec<String> {
        let mut tasks = std::mem::take(&mut *self.0.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        let mut wrong = Vec::new();
        let all = async {
            while let Some(ended) = tasks.join_next().await {
                wrong.extend(ended.err().map(|error| format!("a duplicate request: {error}")));
            }
        };
        if tokio::time::timeout(limit, all).await.is_err() {
            wrong.push(format!("duplicate requests have no response after {limit:?}"));
        }
        wrong
    }
}

/// The maximum delay of a duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DuplicateDelay {
    /// While the op id is still in the service's op log. Later, a request without a fence would count as a new
    /// request.
    Soon,
    /// Possibly after the lease has ended, when the duplicate's fence is stale.
    PastTheLease,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_end_waits_for_duplicates_and_reports_a_panic() {
        let duplicates = Duplicates::default();
        let counted = duplicates.clone();
        duplicates.spawn(async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            counted.note_sent();
        });
        assert_eq!(duplicates.end(Duration::from_secs(5)).await, Vec::<String>::new());
        assert_eq!(duplicates.counts(), [1, 0]);
        duplicates.spawn(async { panic!("planted") });
        assert_eq!(duplicates.end(Duration::from_secs(5)).await.len(), 1);
        duplicates.spawn(std::future::pending());
        assert!(duplicates.end(Duration::from_millis(20)).await[0].contains("no response"));
    }
}
