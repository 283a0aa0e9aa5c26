//! Signals shutdown to all of a worker's loops, after a signal or when one of the loops exits.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use gossip_ctl::failure::Failure;
use nix::sys::signal::Signal;
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::watch;
use tokio::time::sleep;

use super::signals::{Signals, stop_signals};
use super::supervisor;

/// The time to release leases after `--grace`. After it, the worker exits and leaves them to expire.
const RELEASE_TIME: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Shutdown {
    stopping: watch::Sender<bool>,
    /// The latest signal.
    signal: watch::Sender<Option<Signal>>,
    was_drained_by_signal: Arc<AtomicBool>,
    got_ctrl_c: Arc<AtomicBool>,
}

impl Shutdown {
    /// Call it before the process starts any thread: see [`Signals::new`].
    pub(super) fn new() -> io::Result<Shutdown> {
        let shutdown = Shutdown {
            stopping: watch::Sender::new(false),
            signal: watch::Sender::new(None),
            was_drained_by_signal: Arc::default(),
            got_ctrl_c: Arc::default(),
        };
        let mut signals = Signals::new(stop_signals())?;
        let stopping = shutdown.stopping.clone();
        let latest = shutdown.signal.clone();
        let got_ctrl_c = shutdown.got_ctrl_c.clone();
        tokio::spawn(async move {
            loop {
                let received = signals.next().await;
                got_ctrl_c.store(received.is_from_keyboard && received.signal == Signal::SIGINT, Ordering::Relaxed);
                latest.send_replace(Some(received.signal));
                stopping.send_replace(true);
            }
        });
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

    /// The outcome of a worker that a signal has stopped.
    pub(super) fn failure(&self) -> Option<Failure> {
        let signal = self.signal()?;
        Some(if self.got_ctrl_c.load(Ordering::Relaxed) { Failure::Interrupted } else { Failure::Stopped(signal) })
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
        // An exit would end the lease that covers such a process.
        while supervisor::has_unkillable_process() {
            sleep(RELEASE_TIME).await;
        }
    }
}
