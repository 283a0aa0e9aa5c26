//! The state that all clones of a client share.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::call::flow::Flow;
use crate::route::routing::Routing;

/// How long a runtime shutdown may wait for the leases of dropped guards to be released, in total
/// for all guards of a client.
pub const LAST_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) routing: Arc<Routing>,
    pub(crate) flow: Flow,
    has_succeeded: AtomicBool,
    /// The part of [`LAST_WAIT`] that is left.
    last_wait: Mutex<Duration>,
}

impl Shared {
    pub(super) fn new(routing: Routing) -> Self {
        Shared {
            routing: Arc::new(routing),
            flow: Flow::default(),
            has_succeeded: AtomicBool::new(false),
            last_wait: Mutex::new(LAST_WAIT),
        }
    }

    pub(super) fn note_success(&self) {
        self.has_succeeded.store(true, Ordering::Relaxed);
    }

    /// Whether the client's credentials were ever accepted.
    pub(crate) fn has_succeeded(&self) -> bool {
        self.has_succeeded.load(Ordering::Relaxed)
    }

    /// How long a runtime shutdown may still wait for a lease to be released.
    pub(crate) fn last_wait(&self) -> Duration {
        *self.last_wait.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Deducts `time` from that.
    pub(crate) fn note_wait(&self, time: Duration) {
        let mut left = self.last_wait.lock().unwrap_or_else(PoisonError::into_inner);
        *left = left.saturating_sub(time);
    }
}
