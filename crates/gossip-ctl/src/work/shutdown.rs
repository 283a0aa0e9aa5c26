//! Signals shutdown to all of a worker's loops, after a signal or when one of the loops exits.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use gossip_common::signals::is_ignored;
use nix::sys::signal::Signal;
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::watch;
use tokio::time::sleep;

/// The time to release leases after `--grace`. After it, the worker exits and leaves them to expire.
const RELEASE_TIME: Duration = Duration::from_secs(10);

/// The signals that stop a worker.
pub(super) const SIGNALS: [Signal; 4] = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGQUIT, Signal::SIGHUP];

/// [`SIGNALS`], but without SIGHUP under `nohup`.
pub(super) fn stop_signals() -> impl Iterator<Item = Signal> {
    SIGNALS.into_iter().filter(|signal| *signal != Signal::SIGHUP || !is_ignored(*signal as i32))
}

#[derive(Debug)]
pub(super) struct Shutdown {
    stopping: watch::Sender<bool>,
    /// The latest signal.
    signal: watch::Sender<Option<Signal>>,
    was_drained_by_signal: Arc<AtomicBool>,
}

impl Shutdown {
    pub(super) fn new() -> io::Result<Shutdown> {
        let shutdown = Shutdown {
            stopping: watch::Sender::new(false),
            signal: watch::Sender::new(None),
            was_drained_by_signal: Arc::default(),
        };
        for signal in stop_signals() {
            let mut stream = unix::signal(SignalKind::from_raw(signal as i32))?;
            let stopping = shutdown.stopping.clone();
            let latest = shutdown.signal.clone();
            tokio::spawn(async move {
                while stream.recv().await.is_some() {
                    latest.send_replace(Some(signal));
                    stopping.send_replace(true);
                }
            });
        }
        Ok(shutdown)
    }

    /// Lets running commands finish, and starts no new ones.
    pub(super) fn drain(&self) {
        self.stopping.send_replace(true);
    }

    /// From now on, SIGUSR1 calls `announce` and drains.
    pub(super) fn drain_on_signal(&self, announce: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let mut stream = unix::signal(SignalKind::user_defined1())?;
        let stopping = self.stopping.clone();
        let was_drained = self.was_drained_by_signal.clone();
        tokio::spawn(async move {
            stream.recv().await;
            was_drained.store(true, Ordering::Relaxed);
            stopping.send_replace(true);
            announce();
        });
        Ok(())
    }

    pub(super) fn was_drained_by_signal(&self) -> bool {
        self.was_drained_by_signal.load(Ordering::Relaxed)
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    pub(super) fn signal(&self) -> Option<Signal> {
        *self.signal.borrow()
    }

    /// A receiver that changes with each signal, including one that has arrived already.
    pub(super) fn signals(&self) -> watch::Receiver<Option<Signal>> {
        let mut signals = self.signal.subscribe();
        if self.signal().is_some() {
            signals.mark_changed();
        }
        signals
    }

    /// Cancels the future and returns `None` if the worker stops first.
    pub(super) async fn unless_stopping<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut stopping = self.stopping.subscribe();
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => None,
            output = future => Some(output),
        }
    }

    /// Sleeps, but not beyond the start of a shutdown.
    pub(super) async fn sleep(&self, time: Duration) {
        self.unless_stopping(sleep(time)).await;
    }

    /// Resolves when a shutdown by signal is overdue, for example because stdout is blocked or the cluster is down.
    pub(super) async fn timeout(&self, grace: Duration) {
        let _ = self.signals().changed().await;
        sleep(grace.saturating_add(RELEASE_TIME)).await;
    }
}
