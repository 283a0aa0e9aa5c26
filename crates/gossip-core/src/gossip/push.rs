//! Sends this node's new metadata entries to every live peer, ahead of anti-entropy.
//!
//! A push is never acknowledged or repeated: anti-entropy repairs a loss. It uses the messages of an exchange, so nodes
//! that do not push understand it.

use super::api::Output;
use super::machine::Node;
use super::message::{Body, Message};
use crate::gossip::facts::{Delta, Version};
use crate::gossip::membership::NodeId;
use crate::time::Time;

/// The versions that this node has pushed, and the time of its next push.
#[derive(Debug)]
pub(super) struct Pushes {
    /// This node's version at the last push.
    sent: Version,
    /// The end of the interval that the last push started.
    earliest: Time,
    /// `Time::MAX` while there is nothing to push.
    pub(super) due: Time,
}

impl Pushes {
    pub(super) const NONE: Pushes =
        Pushes { sent: Version { incarnation: 0, counter: 0 }, earliest: Time::ZERO, due: Time::MAX };
}

impl Node {
    fn is_pushing(&self) -> bool {
        self.membership.live() <= self.config.push_up_to
    }

    pub(super) fn schedule_push(&mut self, now: Time) {
        if self.is_pushing() {
            self.pushes.due = self.pushes.due.min(now.max(self.pushes.earliest));
        }
    }

    pub(super) fn tick_push(&mut self, now: Time) {
        if now < self.pushes.due {
            return;
        }
        let delta = self.facts.delta(self.config.id, self.pushes.sent);
        let sent = self.facts.version(self.config.id);
        self.pushes = Pushes { sent, earliest: now + self.config.push_interval, due: Time::MAX };
        let Some(delta) = delta else { return };
        // Nothing is piggybacked: the peers with the lowest ids would use up each membership update's transmissions.
        let message = Message { claims: Vec::new(), body: Body::Push(vec![delta]) };
        let live = self.membership.members().iter().filter(|(_, member)| member.state.status.is_live());
        self.outputs.extend(live.map(|(to, _)| Output::Send { to: *to, message: message.clone() }));
    }

    /// Asks `from` for its earlier entries if one of its pushes was lost.
    /// Its later pushes are ignored until they arrive.
    pub(super) fn request_missed_push(&mut self, from: NodeId, deltas: &[Delta]) {
        let ours = self.entry(from);
        let leaves_gap = |delta: &Delta| {
            delta.owner == from && ours.facts < Version { incarnation: delta.incarnation, counter: delta.after }
        };
        if self.is_pushing() && ours.state.is_some() && deltas.iter().any(leaves_gap) {
            self.send(from, Body::Answer { deltas: Vec::new(), wants: vec![ours] }, Vec::new());
        }
    }
}
