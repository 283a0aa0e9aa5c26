//! Receives the signals for a lock's command. Unlike tokio's handlers, a signalfd also tells who sent a signal.

use std::{io, thread};

use nix::libc::SI_KERNEL;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::work::shutdown::stop_signals;

pub(super) struct Signals(UnboundedReceiver<Received>);

pub(super) struct Received {
    pub(super) signal: Signal,
    /// Whether the terminal sent it to the whole process group, after Ctrl-C or Ctrl-\.
    pub(super) is_from_keyboard: bool,
}

impl Signals {
    /// Blocks the signals in this thread, and in the threads that it starts. A thread that exists already would be killed by them.
    pub(super) fn new() -> io::Result<Signals> {
        let set: SigSet = stop_signals().chain([Signal::SIGUSR1, Signal::SIGUSR2]).collect();
        set.thread_block()?;
        let file = SignalFd::with_flags(&set, SfdFlags::SFD_CLOEXEC)?;
        let (sender, receiver) = unbounded_channel();
        thread::Builder::new().name("signals".into()).spawn(move || {
            for info in file {
                let Ok(signal) = Signal::try_from(info.ssi_signo.cast_signed()) else { continue };
                let is_from_keyboard = info.ssi_code == SI_KERNEL && matches!(signal, Signal::SIGINT | Signal::SIGQUIT);
                let _ = sender.send(Received { signal, is_from_keyboard });
            }
        })?;
        Ok(Signals(receiver))
    }

    /// Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<Received> {
        self.0.recv().await
    }
}
