//! Produces the messages for a supervisor while its command runs: lease deadlines, signals and the end of the grace
//! period.

use std::time::Duration;

use gossip_client::clock::Moment;
use gossip_client::{LeaseGuard, Lost};
use nix::sys::signal::Signal;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::messages::{Deadline, Request};
use super::worker::Worker;

/// How often the lease and the timeouts are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Why gossipctl interrupted a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interruption {
    Signal,
    Stalled,
}

#[derive(Debug)]
pub(super) struct Control<'a> {
    worker: &'a Worker,
    guard: &'a LeaseGuard,
    signals: watch::Receiver<Option<Signal>>,
    /// The lease deadline that was last sent to the supervisor.
    until: Moment,
    is_revoked: bool,
    next_check: Instant,
    last_progress: Instant,
    interrupted: Option<(Interruption, Instant)>,
}

impl<'a> Control<'a> {
    pub(super) fn new(worker: &'a Worker, guard: &'a LeaseGuard) -> Self {
        let now = Instant::now();
        Control {
            worker,
            guard,
            signals: worker.shutdown.signals(),
            until: guard.believed_until(),
            is_revoked: false,
            next_check: now + CHECK_INTERVAL,
            last_progress: now,
            interrupted: None,
        }
    }

    /// The deadline to start the command with.
    pub(super) fn deadline(&self) -> Deadline {
        Deadline { until: self.until.as_nanos(), notice: self.worker.notice() }
    }

    pub(super) fn note_progress(&mut self) {
        self.last_progress = Instant::now();
    }

    /// Why the command was interrupted, if it was. Exit code 0 then does not mean success, because many programs exit
    /// with 0 on a signal.
    pub(super) fn interruption(&self) -> Option<Interruption> {
        self.interrupted.map(|(interruption, _)| interruption)
    }

    /// The next message for the supervisor. Cancel-safe.
    pub(super) async fn next(&mut self) -> Request {
        loop {
            tokio::select! {
                Ok(()) = self.signals.changed() => {
                    let signal = self.signals.borrow_and_update().unwrap_or(Signal::SIGTERM);
                    return self.interrupt(Interruption::Signal, signal);
                }
                () = sleep_until(self.next_check) => {}
            }
            self.next_check = Instant::now() + CHECK_INTERVAL;
            if let Some(request) = self.check() {
                return request;
            }
        }
    }

    fn interrupt(&mut self, interruption: Interruption, signal: Signal) -> Request {
        self.interrupted.get_or_insert((interruption, Instant::now()));
        Request::Signal(signal as i32)
    }

    fn check(&mut self) -> Option<Request> {
        let args = &self.worker.args;
        let now = self.worker.client.now();
        match self.interrupted {
            Some((_, since)) if since.elapsed() >= args.grace => return Some(Request::Until(now.as_nanos())),
            None if args.stall.is_some_and(|stall| self.last_progress.elapsed() >= stall) => {
                return Some(self.interrupt(Interruption::Stalled, Signal::SIGTERM));
            }
            _ => {}
        }
        let until = match self.guard.check() {
            // Another worker may hold the shard, or the run has ended. Allow the command only the SIGTERM notice period
            // to exit.
            Err(Lost::Refused(_)) if !self.is_revoked => {
                self.is_revoked = true;
                now.after(self.worker.notice())
            }
            Err(_) => return None,
            Ok(()) => self.guard.believed_until(),
        };
        (std::mem::replace(&mut self.until, until) != until).then_some(Request::Until(until.as_nanos()))
    }
}
