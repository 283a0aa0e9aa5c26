//! Produces the messages for a supervisor while its command runs: lease deadlines and signals.

use std::time::Duration;

use gossip_client::clock::Moment;
use gossip_client::{Client, LeaseGuard, Lost};
use nix::sys::signal::Signal;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::messages::{Deadline, Request};
use super::worker::{self, Worker};

/// How often the lease and the timeouts are checked.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Why gossipctl interrupted a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interruption {
    Signal,
    Stalled,
}

#[derive(Debug)]
pub(super) struct Control<'a> {
    worker: &'a Worker,
    deadlines: Deadlines<'a>,
    signals: watch::Receiver<Option<Signal>>,
    next_check: Instant,
    last_progress: Instant,
    interrupted: Option<Interruption>,
}

impl<'a> Control<'a> {
    pub(super) fn new(worker: &'a Worker, guard: &'a LeaseGuard) -> Self {
        let now = Instant::now();
        Control {
            worker,
            deadlines: Deadlines::new(&worker.client, guard, worker::notice(worker.args.lease)),
            signals: worker.shutdown.signals(),
            next_check: now + CHECK_INTERVAL,
            last_progress: now,
            interrupted: None,
        }
    }

    /// The deadline to start the command with.
    pub(super) fn deadline(&self) -> Deadline {
        self.deadlines.current()
    }

    pub(super) fn note_progress(&mut self) {
        self.last_progress = Instant::now();
    }

    /// Why the command was interrupted, if it was. Exit code 0 then does not mean success, because many programs exit
    /// with 0 on a signal.
    pub(super) fn interruption(&self) -> Option<Interruption> {
        self.interrupted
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

    /// Asks the command to exit within the grace period, unless a signal or the loss of the lease already does.
    pub(super) fn stop(&mut self) -> Option<Request> {
        let is_stopping = self.interrupted.is_some() || self.worker.shutdown.signal().is_some();
        (!is_stopping && self.deadlines.guard.check().is_ok())
            .then(|| self.interrupt(Interruption::Signal, Signal::SIGTERM))
    }

    fn interrupt(&mut self, interruption: Interruption, signal: Signal) -> Request {
        self.interrupted.get_or_insert(interruption);
        Request::Signal(signal as i32)
    }

    fn check(&mut self) -> Option<Request> {
        let has_stalled = self.worker.args.stall.is_some_and(|stall| self.last_progress.elapsed() >= stall);
        if has_stalled && self.interrupted.is_none() {
            return Some(self.interrupt(Interruption::Stalled, Signal::SIGTERM));
        }
        self.deadlines.check()
    }
}

/// Follows a lease, to keep the supervisor's deadline up to date.
#[derive(Debug)]
pub(super) struct Deadlines<'a> {
    client: &'a Client,
    guard: &'a LeaseGuard,
    notice: Duration,
    /// The deadline that was last sent to the supervisor.
    until: Moment,
    is_revoked: bool,
}

impl<'a> Deadlines<'a> {
    pub(super) fn new(client: &'a Client, guard: &'a LeaseGuard, notice: Duration) -> Self {
        Deadlines { client, guard, notice, until: guard.believed_until(), is_revoked: false }
    }

    pub(super) fn current(&self) -> Deadline {
        Deadline { until: self.until.as_nanos(), notice: self.notice }
    }

    /// The message for the supervisor, if the deadline has changed.
    pub(super) fn check(&mut self) -> Option<Request> {
        let until = match self.guard.check() {
            // Another worker may hold the shard, or the run has ended. Allow the command only the SIGTERM notice period
            // to exit.
            Err(Lost::Refused(_)) if !self.is_revoked => {
                self.is_revoked = true;
                self.client.now().after(self.notice).min(self.until)
            }
            Err(_) => return None,
            Ok(()) => self.guard.believed_until(),
        };
        (std::mem::replace(&mut self.until, until) != until).then_some(Request::Until(until.as_nanos()))
    }
}
