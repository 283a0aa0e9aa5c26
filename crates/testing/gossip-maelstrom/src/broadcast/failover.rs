//! Hub election, parent selection and failover.

use std::fmt::Debug;
use std::time::Duration;

use super::api::{NodeIndex, Solicit, View};
use super::engine::Broadcast;
use super::peer::FIRST_PROBE;
use gossip_core::mutants::Mutant;
use gossip_core::time::Time;

/// How long a node that failed to acknowledge is not chosen as a parent. Its link may work in one direction only.
const AVOID: Duration = Duration::from_secs(5);

/// The state of a leaf's liveness check of its parent.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum ParentCheck {
    #[default]
    None,
    /// The parent sent payloads. Probe the parent if it stays silent until this time.
    Listening(Time),
    /// The parent was probed, and must respond by this time.
    Waiting(Time),
    /// Peers were asked whether they can reach the hub, and must respond by this time.
    Asking(Time),
}

impl ParentCheck {
    pub(super) fn deadline(self) -> Option<Time> {
        match self {
            ParentCheck::None => None,
            ParentCheck::Listening(at) | ParentCheck::Waiting(at) | ParentCheck::Asking(at) => Some(at),
        }
    }
}

/// The properties of a received message that failover depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Received {
    pub(super) hears_hub: bool,
    /// The message contained payloads.
    pub(super) has_payloads: bool,
    /// The message is a probe, so its sender is not receiving from this node.
    pub(super) probes: bool,
}

impl<P: Clone + Debug> Broadcast<P> {
    pub(super) fn hears_hub(&self) -> bool {
        // Under load the hub sends once per batching window. Counting older messages as contact would delay a failover.
        let recent = self.config.hub_window() + self.config.min_failover / 2;
        let hub = self.view.hub;
        self.is_hub() || (self.view.epoch > 0 && self.peer(hub).heard.is_some_and(|at| self.now < at + recent))
    }

    /// Updates the view, the parent and the liveness check from a received message.
    pub(super) fn heard_from(&mut self, from: NodeIndex, view: View, received: Received) {
        if (view.hub as usize) < self.peers.len() && view.beats(self.view) {
            return self.adopt(view, from);
        }
        let asking = matches!(self.parent_check, ParentCheck::Asking(_));
        let hub_again = from == self.view.hub && self.view.epoch > 0 && self.parent != Some(from) && !received.probes;
        let usable = !self.is_hub() && view == self.view && !self.peer(from).avoided(self.now);
        if usable && (hub_again || (asking && received.hears_hub)) {
            return self.attach(from);
        }
        if self.parent == Some(from) && !asking {
            self.parent_check = match self.parent_check {
                _ if received.has_payloads => {
                    ParentCheck::Listening(self.now + self.failover_after() + self.config.hub_window())
                }
                ParentCheck::Waiting(_) => ParentCheck::None,
                other => other,
            };
        }
    }

    fn adopt(&mut self, view: View, from: NodeIndex) {
        self.view = view;
        if view.hub == self.me.node {
            return self.lead();
        }
        let direct = view.hub == from || !self.peer(view.hub).avoided(self.now);
        self.attach(if direct { view.hub } else { from });
    }

    /// Switches to a new parent, and immediately notifies it and sends it any missing payloads.
    fn attach(&mut self, parent: NodeIndex) {
        let old = self.parent.replace(parent);
        self.parent_check = ParentCheck::None;
        let peer = self.peer_mut(parent);
        (peer.probe, peer.pulls) = (None, 0);
        if let Some(old) = old.filter(|old| *old != parent && *old != self.view.hub) {
            // Tell the previous relay to stop forwarding.
            self.send_header(old, Solicit::None);
        }
        self.send(parent, Solicit::None);
        if self.peer(parent).known.is_none() {
            self.parent_check = ParentCheck::Waiting(self.now + self.failover_after());
        }
    }

    /// Becomes the hub in a new epoch.
    pub(super) fn take_over(&mut self) {
        if self.view.epoch > 0 && self.planted.is(Mutant::HubNeverReplaced) {
            // The planted bug: the first hub is never replaced.
            self.parent_check = ParentCheck::None;
            return;
        }
        self.view = View { epoch: self.view.epoch.saturating_add(1), hub: self.me.node };
        self.lead();
    }

    fn lead(&mut self) {
        self.parent = None;
        self.parent_check = ParentCheck::None;
        let probe = (self.now + FIRST_PROBE.max(self.config.hub_window()), FIRST_PROBE);
        for p in self.others() {
            self.send_header(p, Solicit::None);
            let peer = self.peer_mut(p);
            (peer.probe, peer.child) = (Some(probe), false);
        }
    }

    pub(super) fn tick_parent_check(&mut self) {
        if self.parent_check.deadline().is_none_or(|at| at > self.now) {
            return;
        }
        match (self.parent_check, self.parent) {
            (ParentCheck::Listening(_), Some(parent)) => {
                self.parent_check = ParentCheck::Waiting(self.now + self.failover_after());
                self.send(parent, Solicit::Reply);
            }
            (ParentCheck::Waiting(_), _) => self.lose_parent(false),
            (ParentCheck::Asking(_), _) => self.take_over(),
            (ParentCheck::None | ParentCheck::Listening(_), _) => self.parent_check = ParentCheck::None,
        }
    }

    /// Starts a failover. `unacknowledged` means that the parent may still be sending, but does not acknowledge.
    pub(super) fn lose_parent(&mut self, unacknowledged: bool) {
        let Some(parent) = self.parent.take() else { return };
        let now = self.now;
        self.peer_mut(parent).give_up(now);
        if unacknowledged {
            self.peer_mut(parent).avoid_until = Some(now + AVOID);
        }
        let hub = self.view.hub;
        let asked = self.pick(self.config.failover_peers, |p| p != parent && p != hub);
        if asked.is_empty() {
            return self.take_over();
        }
        self.parent_check = ParentCheck::Asking(now + self.asking_time());
        for p in asked {
            self.send_header(p, Solicit::Hub);
        }
    }
}
