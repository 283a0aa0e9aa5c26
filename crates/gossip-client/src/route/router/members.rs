//! Decides when and where the client asks for the members, so that it outlives the nodes that it was configured with.
//!
//! One request waits at the node that the calls use, until the members change. It causes no traffic meanwhile.

use std::time::Duration;

use tokio::time::Instant;

use crate::timer::Timer;

#[derive(Debug)]
pub(super) struct MembersRequest {
    /// The address that the calls used when the request began.
    address: Option<String>,
    /// When a new request replaces it.
    pub(super) due: Option<Instant>,
    /// The delay after the next failure.
    pause: Duration,
}

impl MembersRequest {
    pub(super) fn new() -> Self {
        MembersRequest { address: None, due: None, pause: Timer::FirstMembers.duration() }
    }

    pub(super) fn is_at(&self, address: &str) -> bool {
        self.address.as_deref() == Some(address)
    }

    /// This never extends a delay, or a client that keeps changing its node would not learn the members.
    pub(super) fn restart_soon(&mut self, now: Instant) {
        let soon = Timer::FirstMembers.after(now);
        self.due = Some(self.due.map_or(soon, |due| due.min(soon)));
    }

    /// Returns whether a new request is due, and if so records it.
    pub(super) fn start(&mut self, now: Instant, address: &str) -> bool {
        let is_due = self.due.take_if(|due| *due <= now).is_some();
        if is_due {
            self.address = Some(address.into());
        }
        is_due
    }

    pub(super) fn failed(&mut self, now: Instant) {
        self.due.get_or_insert(now + self.pause);
        self.pause = Timer::LastMembers.duration().min(2 * self.pause);
    }

    /// Ends the long pauses, because the cluster responds again.
    pub(super) fn recover(&mut self, now: Instant) {
        self.pause = Timer::FirstMembers.duration();
        if self.due.is_some() {
            self.restart_soon(now);
        }
    }
}
