//! Delays the shutdown of the caller's runtime for a release, because the process may exit right afterwards.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use tokio::runtime::{Handle, Id};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::client::shared::{LAST_WAIT, Shared};

/// The endpoints for which a runtime's shutdown has waited in vain. It does not wait again for each of their clients.
static UNRESPONSIVE: Mutex<Vec<(Id, Vec<String>)>> = Mutex::new(Vec::new());

/// The owner task holds this until the release is answered.
#[derive(Debug)]
pub(super) struct Releasing {
    _blocked_thread: mpsc::Sender<()>,
    waiting_task: oneshot::Sender<()>,
}

/// Dropping this blocks until its [`Releasing`] is dropped, for at most [`LAST_WAIT`].
#[derive(Debug)]
pub(super) struct ExitDelay {
    shared: Arc<Shared>,
    runtime: Id,
    started: Instant,
    released_blocking: mpsc::Receiver<()>,
    released: oneshot::Receiver<()>,
}

pub(super) fn delay(shared: Arc<Shared>, runtime: &Handle) -> (Releasing, ExitDelay) {
    let (_blocked_thread, released_blocking) = mpsc::channel();
    let (waiting_task, released) = oneshot::channel();
    let delay = ExitDelay { shared, runtime: runtime.id(), started: Instant::now(), released_blocking, released };
    (Releasing { _blocked_thread, waiting_task }, delay)
}

impl Releasing {
    /// Resolves shortly after the caller's runtime has shut down.
    pub(super) async fn abandoned(&mut self) {
        self.waiting_task.closed().await;
        sleep(LAST_WAIT).await;
    }
}

impl ExitDelay {
    /// Run this as a task. A runtime drops its tasks when it shuts down.
    pub(super) async fn until_released(mut self) {
        let _ = (&mut self.released).await;
    }
}

impl Drop for ExitDelay {
    fn drop(&mut self) {
        if self.released.is_terminated() || !self.shared.routing.is_in_background() {
            return;
        }
        let unresponsive = || UNRESPONSIVE.lock().unwrap_or_else(PoisonError::into_inner);
        let cluster = (self.runtime, self.shared.routing.endpoints().to_vec());
        if unresponsive().contains(&cluster) {
            return;
        }
        let limit = LAST_WAIT.saturating_sub(self.started.elapsed()).min(self.shared.last_wait());
        let begun = Instant::now();
        let outcome = self.released_blocking.recv_timeout(limit);
        self.shared.note_wait(begun.elapsed());
        // A short wait says nothing about the cluster.
        if outcome == Err(RecvTimeoutError::Timeout) && limit > LAST_WAIT / 2 {
            unresponsive().push(cluster);
        }
    }
}
