//! The signals that stop a node.

use std::io::{self, IsTerminal};

use gossip_common::signals::is_ignored;
use tokio::signal::unix::{Signal, SignalKind, signal};

#[derive(Debug)]
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// SIGHUP stops the node only if it was started from a terminal.
    hangup: Signal,
    has_terminal: bool,
}

impl Signals {
    pub(crate) fn new() -> io::Result<Self> {
        // At the file size limit, the write should fail instead of killing the process.
        let _ = signal(SignalKind::from_raw(nix::libc::SIGXFSZ))?;
        // Check this first, because once a handler is installed, the signal no longer counts as ignored.
        let has_terminal = io::stdin().is_terminal() && !is_ignored(nix::libc::SIGHUP);
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
            has_terminal,
        })
    }

    /// Returns when shutdown is requested.
    pub(crate) async fn shutdown_requested(&mut self) {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return tracing::info!("SIGTERM: stopping"),
                _ = self.interrupt.recv() => return tracing::info!("SIGINT: stopping"),
                _ = self.hangup.recv() => {
                    if self.has_terminal {
                        return tracing::info!("SIGHUP: stopping");
                    }
                    tracing::info!("SIGHUP: ignored; credential files are reloaded automatically");
                }
            }
        }
    }
}
