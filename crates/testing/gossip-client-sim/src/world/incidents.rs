//! Collects the injected events that have no end of their own, for the next step of the timeline.

use std::cell::RefCell;

use super::hosts::Host;
use super::time::Millis;

thread_local! {
    pub(super) static INCIDENTS: RefCell<Vec<Incident>> = RefCell::default();
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Incident {
    /// A connection between these hosts has died, or a client has used it for the first time since.
    DeadConnection(Host, Host),
    /// A connection between these hosts delivers nothing for this long.
    Stall(Host, Host, Millis),
    /// A transfer of the leadership that was requested may begin now.
    Transfer,
}

impl Incident {
    pub(crate) fn record(self) {
        INCIDENTS.with_borrow_mut(|incidents| incidents.push(self));
    }
}
