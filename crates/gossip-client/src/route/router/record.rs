//! The router's knowledge of one address.

use gossip_proto::identity::ClusterIdentity;
use tokio::time::Instant;

use crate::timer::{Backoff, Timer};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It was never tried, or its connection has broken.
    Unknown,
    Up,
    Down,
}

#[derive(Debug)]
pub(super) struct Record {
    pub(super) address: String,
    /// Whether the user has configured it. Otherwise it is from a redirect or a list of members.
    pub(super) is_endpoint: bool,
    /// For an endpoint: the own address of the node that it leads to. They differ behind NAT or a proxy.
    pub(super) own_address: Option<String>,
    pub(super) state: State,
    /// When the state began.
    pub(super) since: Instant,
    /// Whether it has ever responded.
    pub(super) has_responded: bool,
    /// Whether an attempt has failed there during the present outage.
    pub(super) has_failed: bool,
    /// The cluster that has answered the last probe, if that is not the client's.
    pub(super) other_cluster: Option<ClusterIdentity>,
    /// When the oldest unanswered probe was sent.
    pub(super) probed: Option<Instant>,
    probes: Backoff,
    /// The time of the last reason for a new connection, and the pauses between those.
    reconnects: Option<(Instant, Backoff)>,
}

impl Record {
    pub(super) fn new(now: Instant, address: &str, is_endpoint: bool) -> Self {
        Record {
            address: address.into(),
            is_endpoint,
            own_address: None,
            state: State::Unknown,
            since: now,
            has_responded: false,
            has_failed: false,
            other_cluster: None,
            probed: None,
            probes: Backoff::new(now),
            reconnects: None,
        }
    }

    pub(super) fn is_down(&self) -> bool {
        self.state == State::Down
    }

    pub(super) fn leads_to(&self, address: &str) -> bool {
        self.address == address || self.own_address.as_deref() == Some(address)
    }

    /// Whether this is an endpoint that may lead to any node.
    pub(super) fn is_unidentified(&self) -> bool {
        self.is_endpoint && self.own_address.is_none() && !self.is_down()
    }

    pub(super) fn set_state(&mut self, now: Instant, state: State) {
        if self.state == state {
            return;
        }
        self.state = state;
        self.since = now;
        self.has_responded |= state == State::Up;
        self.probes = Backoff::new(if self.is_down() { Timer::FirstPause.after(now) } else { now });
    }

    /// Lets the next probe go without a pause.
    pub(super) fn reset_probes(&mut self, now: Instant) {
        self.probes = Backoff::new(now);
    }

    /// Returns whether a probe may be sent now, and if so records it.
    pub(super) fn start_probe(&mut self, now: Instant) -> bool {
        let is_due = self.probes.take_turn(now, Timer::Recheck);
        if is_due {
            self.probed.get_or_insert(now);
        }
        is_due
    }

    pub(super) fn is_probe_late(&self, now: Instant) -> bool {
        self.probed.is_some_and(|sent| Timer::Grace.after(sent) <= now)
    }

    /// Records a reason for a new connection, and returns whether one is due. The first of a series is due at `first`.
    pub(super) fn start_reconnect(&mut self, now: Instant, first: Instant) -> bool {
        self.reconnects.take_if(|(last_reason, _)| Timer::Reconnect.after(*last_reason) < now);
        let (last_reason, pauses) = self.reconnects.get_or_insert((now, Backoff::new(first)));
        *last_reason = now;
        pauses.take_turn(now, Timer::Reconnect)
    }
}
