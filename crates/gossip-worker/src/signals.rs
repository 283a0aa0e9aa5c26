//! The signals that stop a node.

use std::io::{self, IsTerminal};

use gossip_common::signals::is_ignored;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// What asks a process to stop.
#[derive(Debug)]
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// Of the terminal that the node was started from. Without one it asks a server to read its settings again, and there is nothing to read.
    hangup: Signal,
    has_terminal: bool,
}

impl Signals {
    pub(crate) fn new() -> io::Result<Self> {
        // A log or a store that may not grow any more: the write fails instead of the process.
        let _ = signal(SignalKind::from_raw(nix::libc::SIGXFSZ))?;
        // First: who listens to a signal no longer ignores it.
        let has_terminal = io::stdin().is_terminal() && !is_ignored(nix::libc::SIGHUP);
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
            has_terminal,
        })
    }

    /// Returns when the process is to stop.
    pub(crate) async fn asked(&mut self) {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return tracing::info!("SIGTERM: stopping"),
                _ = self.interrupt.recv() => return tracing::info!("SIGINT: stopping"),
                _ = self.hangup.recv() => {
                    if self.has_terminal {
                        return tracing::info!("SIGHUP: stopping");
                    }
                    tracing::info!("SIGHUP: nothing to read again");
                }
            }
        }
    }
}
