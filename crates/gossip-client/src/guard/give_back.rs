//! Releases the lease of a dropped guard, even while the program is exiting.

use std::sync::mpsc;
use std::thread;
use std::time::Instant;

use tokio::runtime::{Builder, Handle};

use crate::client::Client;
use crate::opid::OpId;
use crate::options::Options;
use crate::types::LeaseRef;

/// A lease whose guard was dropped.
#[derive(Debug)]
pub(super) struct ReleaseOnDrop {
    client: Client,
    op: OpId,
    run: String,
    lease: LeaseRef,
    answered: bool,
}

impl ReleaseOnDrop {
    pub(super) fn new(client: &Client, run: &str, lease: &LeaseRef) -> Self {
        ReleaseOnDrop {
            client: client.clone(),
            op: client.op_id(),
            run: run.into(),
            lease: lease.clone(),
            answered: false,
        }
    }

    /// Releases the lease in a background task. If the runtime shuts down first, it drops the task, and `drop` releases the lease
    /// instead.
    pub(super) fn on(self, runtime: &Handle) {
        runtime.spawn(self.release());
    }

    async fn release(mut self) {
        // If the release fails, the lease is left to expire.
        let _ = self.client.release(self.op, &self.run, &self.lease).await;
        self.answered = true;
    }
}

impl Drop for ReleaseOnDrop {
    /// The runtime is shutting down, and the process may exit as soon as this returns. This call therefore blocks until
    /// the lease is released. The total wait for all of a client's leases is at most [`crate::LAST_WAIT`].
    fn drop(&mut self) {
        // A simulation cannot run another thread.
        #[cfg(feature = "unstable-simulation")]
        if crate::simulation::HOOKS.get().is_some() {
            return;
        }
        let left = self.client.pool().last_wait();
        if self.answered || left.is_zero() {
            return;
        }
        let begun = Instant::now();
        // The old connections were closed with the runtime.
        let client = self.client.afresh(Options { deadline: left, ..self.client.options().clone() });
        let op = self.op;
        let run = std::mem::take(&mut self.run);
        let lease = self.lease.clone();
        let (answered, answer) = mpsc::channel();
        let thread = thread::Builder::new().name("gossip-release".into()).spawn(move || {
            if let Ok(runtime) = Builder::new_current_thread().enable_all().build() {
                let _ = runtime.block_on(client.release(op, &run, &lease));
            }
            let _ = answered.send(());
        });
        if thread.is_ok() {
            let _ = answer.recv_timeout(left);
        }
        self.client.pool().waited(begun.elapsed());
    }
}
