//! Simulates a pause of a worker's process, between its decision to write and the request.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::watch;

/// The set of paused workers. Clones share it.
#[derive(Clone, Debug)]
pub struct PauseBarrier {
    stopped: watch::Sender<BTreeSet<usize>>,
    /// The workers that waited here since the barrier was last opened.
    stood: Arc<Mutex<BTreeSet<usize>>>,
}

impl Default for PauseBarrier {
    fn default() -> Self {
        PauseBarrier { stopped: watch::channel(BTreeSet::new()).0, stood: Arc::default() }
    }
}

impl PauseBarrier {
    /// Pauses these workers at their next step, in addition to those already paused.
    pub fn stop(&self, workers: &[usize]) {
        self.stopped.send_modify(|stopped| stopped.extend(workers));
    }

    /// Lets all workers continue, and returns those that waited.
    /// A worker that never reached the barrier was not paused.
    pub fn open(&self) -> BTreeSet<usize> {
        self.stopped.send_modify(BTreeSet::clear);
        std::mem::take(&mut *self.stood.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Waits while `worker` is paused. Returns whether it was.
    pub async fn pass(&self, worker: usize) -> bool {
        let mut stopped = self.stopped.subscribe();
        if !stopped.borrow_and_update().contains(&worker) {
            return false;
        }
        self.stood.lock().unwrap_or_else(PoisonError::into_inner).insert(worker);
        // Fails only if every sender is dropped, and `self` holds a sender.
        let _ = stopped.wait_for(|stopped| !stopped.contains(&worker)).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_paused_worker_waits_until_the_gate_opens_and_others_pass() {
        let gate = PauseBarrier::default();
        gate.stop(&[1]);
        assert!(!gate.pass(0).await);
        let standing = tokio::spawn({
            let gate = gate.clone();
            async move { gate.pass(1).await }
        });
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert!(!standing.is_finished());
        assert_eq!(gate.open(), [1].into());
        assert!(standing.await.unwrap());
        assert!(!gate.pass(1).await);
        gate.stop(&[2]);
        assert_eq!(gate.open(), BTreeSet::new(), "the worker never reached the barrier");
    }
}
