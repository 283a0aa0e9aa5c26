//! Computes whether callers can use this node, and the reason if they cannot.
//! Health checks, `Status`, the status page and gossip all use this result.

use gossip_core::consensus::Unhealthy;
use tokio::sync::watch;

use crate::auth::Auth;

/// Everything that this node's readiness depends on.
#[derive(Clone, Debug)]
pub(crate) struct Readiness {
    consensus: watch::Receiver<Result<(), Unhealthy>>,
    draining: watch::Receiver<bool>,
    auth: Auth,
}

impl Readiness {
    /// `draining` is set when the node begins to shut down.
    pub(crate) fn new(
        consensus: watch::Receiver<Result<(), Unhealthy>>,
        draining: watch::Receiver<bool>,
        auth: Auth,
    ) -> Self {
        Readiness { consensus, draining, auth }
    }

    /// Fails with a sentence that says why the node is not ready.
    pub(crate) fn check(&self) -> Result<(), String> {
        let sentence = |reason: Unhealthy| format!("the node {}", reason.text());
        if *self.draining.borrow() {
            return Err(sentence(Unhealthy::Stopped));
        }
        if let Some(reason) = self.auth.unready_reason() {
            return Err(reason.into());
        }
        self.consensus.borrow().map_err(sentence)
    }

    /// Calls `report` now and after each change, until consensus has stopped.
    pub(crate) async fn follow<F: Future<Output = ()>>(mut self, report: impl Fn(bool) -> F) {
        let mut expired = self.auth.expired();
        let mut lacks_keys = self.auth.lacks_keys();
        loop {
            report(self.check().is_ok()).await;
            tokio::select! {
                changed = self.consensus.changed() => if changed.is_err() { return },
                Ok(()) = self.draining.changed() => {}
                Ok(()) = expired.changed() => {}
                Ok(()) = lacks_keys.changed() => {}
            }
        }
    }
}
