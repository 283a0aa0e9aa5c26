//! Receives `gossipctl`'s signals. Unlike tokio's handlers, a signalfd tells who sent a signal, and keeps its default
//! action for [`Failure::Interrupted`].

use std::fs::File;
use std::future::pending;
use std::io;

use gossip_common::signals::is_ignored;
use nix::libc::SI_KERNEL;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use tokio::io::unix::AsyncFd;

/// The signals that stop a worker.
pub(super) const STOP_SIGNALS: [Signal; 4] = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGQUIT, Signal::SIGHUP];

/// [`STOP_SIGNALS`], but without SIGHUP under `nohup`.
pub(super) fn stop_signals() -> impl Iterator<Item = Signal> {
    STOP_SIGNALS.into_iter().filter(|signal| *signal != Signal::SIGHUP || !is_ignored(*signal as i32))
}

pub(super) fn has_terminal() -> bool {
    File::open("/dev/tty").is_ok()
}

pub(super) struct Signals {
    file: AsyncFd<SignalFd>,
    had_terminal: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Received {
    pub(super) signal: Signal,
    /// Whether the terminal sent it to the whole process group, after Ctrl-C or Ctrl-\.
    pub(super) is_from_keyboard: bool,
}

impl Signals {
    /// Blocks the signals in this thread, and in the threads that it starts. A thread that exists already would be
    /// killed by them.
    pub(super) fn new(signals: impl Iterator<Item = Signal>) -> io::Result<Signals> {
        let set: SigSet = signals.collect();
        set.thread_block()?;
        let file = SignalFd::with_flags(&set, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
        #[allow(deprecated, reason = "its replacement is unsafe, and a SignalFd owns its descriptor")]
        let file = AsyncFd::new(file)?;
        Ok(Signals { file, had_terminal: has_terminal() })
    }

    /// Cancel-safe.
    pub(super) async fn next(&mut self) -> Received {
        // This fails only while the runtime shuts down.
        while let Ok(mut readiness) = self.file.readable().await {
            match self.pending() {
                Some(received) => return received,
                None => readiness.clear_ready(),
            }
        }
        pending().await
    }

    /// Takes a signal that has arrived already.
    pub(super) fn pending(&self) -> Option<Received> {
        let info = self.file.get_ref().read_signal().ok()??;
        let signal = Signal::try_from(info.ssi_signo.cast_signed()).ok()?;
        let is_from_keyboard = info.ssi_code == SI_KERNEL && matches!(signal, Signal::SIGINT | Signal::SIGQUIT);
        Some(Received { signal, is_from_keyboard })
    }

    pub(super) fn has_lost_terminal(&self) -> bool {
        self.had_terminal && !has_terminal()
    }
}
