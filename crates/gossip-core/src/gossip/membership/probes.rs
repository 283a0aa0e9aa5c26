//! The probe in flight: a direct ping, then indirect pings, then a suspicion.

use super::machine::{Membership, ProbeMessage};
use super::member::{NodeId, Status};
use crate::gossip::rules;
use crate::time::Time;

#[derive(Debug)]
pub(super) struct Probe {
    target: NodeId,
    seq: u32,
    /// When to start the indirect probes. `None` once they have started.
    indirect_at: Option<Time>,
    /// When the target is suspected.
    ends: Time,
    /// The peers that were asked to probe indirectly (helpers). An ack from any of them counts, even after its nack.
    asked: Vec<NodeId>,
    /// The helpers that have sent neither an ack nor a nack.
    silent: Vec<NodeId>,
}

impl Probe {
    pub(super) fn deadline(&self) -> Time {
        self.indirect_at.unwrap_or(self.ends)
    }
}

impl Membership {
    pub(super) fn tick_probe(&mut self, now: Time) {
        if self.probe.as_ref().is_some_and(|probe| probe.ends <= now) {
            self.probe_failed(now);
        } else if self.probe.as_ref().and_then(|probe| probe.indirect_at).is_some_and(|at| at <= now) {
            self.start_indirect_probes();
        }
        if self.next_probe <= now && self.probe.is_none() {
            self.next_probe = now + self.health.scale(self.config.probe_interval);
            if let Some(target) = self.ring.advance(&mut self.random) {
                self.start_probe(now, target);
            }
        }
    }

    fn start_probe(&mut self, now: Time, target: NodeId) {
        let seq = self.next_seq();
        self.probe = Some(Probe {
            target,
            seq,
            indirect_at: Some(now + self.health.scale(self.config.probe_timeout)),
            ends: self.next_probe,
            asked: Vec::new(),
            silent: Vec::new(),
        });
        self.send(target, ProbeMessage::Ping { seq });
    }

    pub(super) fn next_seq(&mut self) -> u32 {
        self.last_seq = self.last_seq.wrapping_add(1);
        self.last_seq
    }

    fn start_indirect_probes(&mut self) {
        let Some((target, seq)) = self.probe.as_mut().map(|probe| {
            probe.indirect_at = None;
            (probe.target, probe.seq)
        }) else {
            return;
        };
        let members = &self.members;
        let helpers = self.ring.sample(self.config.indirect_probes, &mut self.random, |node| {
            node != target && members.get(&node).is_some_and(|member| member.state.status == Status::Alive)
        });
        if let Some(probe) = &mut self.probe {
            probe.asked.clone_from(&helpers);
            probe.silent.clone_from(&helpers);
        }
        for helper in helpers {
            self.send(helper, ProbeMessage::PingReq { seq, target });
        }
    }

    /// Handles an ack for this node's probe, from the target or a helper, or for a probe that it relays.
    pub(super) fn acked(&mut self, from: NodeId, seq: u32) {
        let planted = self.planted;
        let expected = |probe: &mut Probe| {
            let helpers = if rules::remembers_helpers(planted) { &probe.asked } else { &probe.silent };
            probe.seq == seq && (probe.target == from || helpers.contains(&from))
        };
        if self.probe.take_if(expected).is_some() {
            self.health.decrease();
        } else {
            self.relay_acked(from, seq);
        }
    }

    pub(super) fn nacked(&mut self, from: NodeId, seq: u32) {
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.seq == seq) {
            probe.silent.retain(|node| *node != from);
        }
    }

    fn probe_failed(&mut self, now: Time) {
        let Some(probe) = self.probe.take() else { return };
        // If the relaying nodes do not respond either, the fault is probably at this node, not at the target. Without
        // relays the two cases cannot be distinguished.
        let missed = if probe.asked.is_empty() { 1 } else { probe.silent.len() };
        self.health.increase(missed as u32);
        let Some(member) = self.members.get(&probe.target) else { return };
        let incarnation = member.state.incarnation;
        match member.state.status {
            Status::Alive => self.suspect(now, probe.target, incarnation, self.id),
            Status::Suspect => self.confirm(probe.target, incarnation, self.id),
            Status::Dead | Status::Left => {}
        }
    }
}
