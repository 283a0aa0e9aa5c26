//! Indirect probes on behalf of other nodes.

use super::machine::{Membership, ProbeMessage};
use super::member::NodeId;
use crate::time::Time;

/// The maximum number of concurrent relayed probes. Further requests are ignored.
const MAX_RELAYS: usize = 256;

#[derive(Debug)]
struct Relay {
    target: NodeId,
    seq: u32,
    requester: NodeId,
    requester_seq: u32,
    /// When to send the nack. `None` once it was sent.
    nack_at: Option<Time>,
    ends: Time,
}

/// The probes that this node runs for others.
#[derive(Debug, Default)]
pub(super) struct Relays(Vec<Relay>);

impl Relays {
    pub(super) fn deadline(&self) -> Time {
        self.0.iter().map(|relay| relay.nack_at.unwrap_or(relay.ends)).min().unwrap_or(Time::MAX)
    }
}

impl Membership {
    pub(super) fn relay(&mut self, now: Time, requester: NodeId, requester_seq: u32, target: NodeId) {
        if self.relays.0.len() >= MAX_RELAYS || !self.members.contains_key(&target) {
            return;
        }
        let seq = self.next_seq();
        self.relays.0.push(Relay {
            target,
            seq,
            requester,
            requester_seq,
            // Send the nack before the prober times out (Lifeguard, section IV.A: at 80 % of the timeout).
            nack_at: Some(now + self.config.probe_timeout.mul_f64(0.8)),
            ends: now + self.config.max_indirect_wait(),
        });
        self.send(target, ProbeMessage::Ping { seq });
    }

    pub(super) fn relay_acked(&mut self, from: NodeId, seq: u32) {
        let Some(at) = self.relays.0.iter().position(|relay| relay.seq == seq && relay.target == from) else { return };
        let relay = self.relays.0.swap_remove(at);
        self.send(relay.requester, ProbeMessage::Ack { seq: relay.requester_seq });
    }

    pub(super) fn tick_relays(&mut self, now: Time) {
        self.relays.0.retain(|relay| relay.ends > now);
        let mut nacks = Vec::new();
        for relay in &mut self.relays.0 {
            if relay.nack_at.take_if(|at| *at <= now).is_some() {
                nacks.push((relay.requester, relay.requester_seq));
            }
        }
        for (requester, seq) in nacks {
            self.send(requester, ProbeMessage::Nack { seq });
        }
    }
}
