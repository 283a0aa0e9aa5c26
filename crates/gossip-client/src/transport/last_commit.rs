//! Tells a request that is queued on its connection from one that is lost.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::time::Instant;

/// The last successful write on a connection. While earlier writes are still being answered, a request is only queued
/// behind them, and a duplicate would lengthen that queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastCommit(Arc<Mutex<Option<Commit>>>);

#[derive(Clone, Copy, Debug)]
struct Commit {
    sent: Instant,
    answered: Instant,
}

impl LastCommit {
    pub(crate) fn record(&self, sent: Instant) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Commit { sent, answered: Instant::now() });
    }

    /// When that write was answered, unless it was sent after this time.
    pub(crate) fn ahead_of(&self, sent: Instant) -> Option<Instant> {
        let commit = (*self.0.lock().unwrap_or_else(PoisonError::into_inner))?;
        (commit.sent <= sent).then_some(commit.answered)
    }
}
