//! The failure detector's state, timers and effects.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use super::config::Config;
use super::dissemination::{DisseminationQueue, retransmit_limit};
use super::health::Health;
use super::member::{Claim, Member, MemberState, NodeId, Status};
use super::probes::Probe;
use super::relays::Relays;
use super::ring::Ring;
use super::suspicion::Suspicion;
use crate::gossip::rules;
use crate::mutants::Planted;
use crate::time::Time;

/// A message between failure detectors. Membership updates are piggybacked, see [`Effect::Send`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeMessage {
    /// Requests a [`ProbeMessage::Ack`] with the same sequence number.
    Ping {
        /// The sender's probe sequence number.
        seq: u32,
    },
    /// The response to a ping. Also the response to [`ProbeMessage::PingReq`] when its target answered.
    Ack {
        /// The sequence number of the request.
        seq: u32,
    },
    /// Asks the recipient to ping `target`.
    PingReq {
        /// The sender's probe sequence number.
        seq: u32,
        /// The node to ping.
        target: NodeId,
    },
    /// The relaying node has received the ping request, but the target has not responded yet.
    Nack {
        /// The sequence number of the request.
        seq: u32,
    },
    /// Carries only piggybacked membership updates.
    Gossip,
}

/// An output of the failure detector. Effects must be handled in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a message. It may be lost.
    Send {
        /// The recipient.
        to: NodeId,
        message: ProbeMessage,
        /// The piggybacked membership updates.
        claims: Vec<Claim>,
    },
    /// The status or incarnation of a node, possibly this one, changed.
    Changed {
        node: NodeId,
        /// The new status.
        status: Status,
    },
    /// A dead or departed node was removed from the member list.
    Forgotten(NodeId),
    /// This node's departure has been fully disseminated.
    Departed,
}

/// The number of low bits of an incarnation that are random and fixed for each process. Without them, two processes
/// that both started below an earlier one could raise their incarnations to the same value, and peers could not
/// distinguish their metadata. With 12 bits, an incarnation based on the wall clock is still exact as a JSON number.
const MARK_BITS: u32 = 12;
/// The cap on the initial incarnation. It leaves half of the range for refutations.
const MAX_INITIAL_INCARNATION: u64 = (u64::MAX / 2) >> MARK_BITS;

/// The failure detector of one node.
#[derive(Debug)]
pub struct Membership {
    pub(super) id: NodeId,
    pub(super) address: String,
    pub(super) config: Config,
    pub(super) random: ChaCha8Rng,
    pub(super) planted: Planted,
    pub(super) incarnation: u64,
    /// The random low bits of all incarnations of this process.
    mark: u64,
    pub(super) leaving: bool,
    departed: bool,
    pub(super) members: BTreeMap<NodeId, Member>,
    pub(super) ring: Ring,
    pub(super) suspicions: BTreeMap<NodeId, Suspicion>,
    /// When each dead or departed node is removed from the member list.
    pub(super) tombstones: BTreeSet<(Time, NodeId)>,
    pub(super) health: Health,
    pub(super) probe: Option<Probe>,
    pub(super) next_probe: Time,
    pub(super) last_seq: u32,
    pub(super) relays: Relays,
    pub(super) broadcasts: DisseminationQueue,
    next_gossip: Time,
    pub(super) effects: VecDeque<Effect>,
}

impl Membership {
    /// Creates a detector with no known peers. For `incarnation`, see [`crate::gossip::Config::incarnation`].
    pub fn new(
        id: NodeId,
        address: String,
        incarnation: u64,
        config: Config,
        seed: u64,
        planted: Planted,
        now: Time,
    ) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);

        // Use a separate RNG stream, so that generating the random low bits does not affect other random choices.
        let mut marks = random.clone();
        marks.set_stream(1);
        let mark = if rules::marks_incarnations(planted) { marks.random_range(0..1 << MARK_BITS) } else { 0 };

        // Randomize the first probe time, so that nodes that start together do not probe in lockstep.
        let next_probe = now + config.probe_interval.mul_f64(random.random_range(0.0..1.0));

        let mut membership = Membership {
            id,
            address,
            incarnation: (incarnation.min(MAX_INITIAL_INCARNATION) << MARK_BITS) | mark,
            mark,
            leaving: false,
            departed: false,
            members: BTreeMap::new(),
            ring: Ring::default(),
            suspicions: BTreeMap::new(),
            tombstones: BTreeSet::new(),
            health: Health::new(if rules::tracks_own_health(planted) { config.max_health } else { 0 }),
            probe: None,
            next_probe,
            last_seq: 0,
            relays: Relays::default(),
            broadcasts: DisseminationQueue::default(),
            next_gossip: now,
            effects: VecDeque::new(),
            config,
            random,
            planted,
        };
        membership.announce();
        membership
    }

    /// Handles a probe message.
    pub fn receive(&mut self, now: Time, from: NodeId, message: ProbeMessage) {
        match message {
            ProbeMessage::Ping { seq } => self.send(from, ProbeMessage::Ack { seq }),
            ProbeMessage::PingReq { seq, target } => self.relay(now, from, seq, target),
            ProbeMessage::Ack { seq } => self.acked(from, seq),
            ProbeMessage::Nack { seq } => self.nacked(from, seq),
            ProbeMessage::Gossip => {}
        }
    }

    /// Fires the timers that are due.
    pub fn tick(&mut self, now: Time) {
        self.tick_relays(now);
        self.tick_probe(now);
        let overdue: Vec<NodeId> =
            self.suspicions.iter().filter(|(_, s)| s.deadline() <= now).map(|(node, _)| *node).collect();
        for node in overdue {
            self.declare_dead(now, node);
        }
        while let Some((at, node)) = self.tombstones.first().copied().filter(|(at, _)| *at <= now) {
            self.tombstones.remove(&(at, node));
            self.members.remove(&node);
            self.broadcasts.remove(node);
            self.effects.push_back(Effect::Forgotten(node));
        }
        if self.has_pending_claims() && self.next_gossip <= now {
            self.next_gossip = now + self.config.gossip_interval;
            self.send_gossip();
        }
        if self.leaving && !self.departed && (self.ring.len() == 0 || !self.broadcasts.holds(self.id)) {
            self.departed = true;
            self.effects.push_back(Effect::Departed);
        }
    }

    /// When [`Membership::tick`] must be called next.
    pub fn deadline(&self) -> Time {
        let mut at = self.next_probe;
        at = at.min(self.probe.as_ref().map_or(Time::MAX, Probe::deadline));
        at = at.min(self.relays.deadline());
        at = self.suspicions.values().map(Suspicion::deadline).fold(at, Time::min);
        at = at.min(self.tombstones.first().map_or(Time::MAX, |(at, _)| *at));
        if self.has_pending_claims() { at.min(self.next_gossip) } else { at }
    }

    /// Returns the next pending effect.
    pub fn poll(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Extends all timeouts after a pause of `by`, because the responses may be waiting unread.
    pub fn stalled(&mut self, now: Time, by: Duration) {
        if !rules::detects_stalls(self.planted) {
            return;
        }
        self.health.increase(1);
        self.relays = Relays::default();
        for suspicion in self.suspicions.values_mut() {
            suspicion.delay(by);
        }
        if self.probe.take().is_some() {
            self.next_probe = now + self.config.probe_timeout;
        }
    }

    /// Announces this node's departure. [`Effect::Departed`] follows when that has been disseminated.
    pub fn leave(&mut self, now: Time) {
        if self.leaving {
            return;
        }
        self.leaving = true;
        self.probe = None;
        self.next_probe = Time::MAX;
        self.effects.push_back(Effect::Changed { node: self.id, status: Status::Left });
        self.announce();
        self.next_gossip = now;
        self.tick(now);
    }

    /// All known peers, by id.
    pub fn members(&self) -> &BTreeMap<NodeId, Member> {
        &self.members
    }

    /// The lowest incarnation of this process whose high bits exceed `incarnation`'s high bits.
    pub(super) fn above(&self, incarnation: u64) -> u64 {
        let next = (incarnation >> MARK_BITS).saturating_add(1).min(u64::MAX >> MARK_BITS);
        (next << MARK_BITS) | self.mark
    }

    /// This node's current incarnation.
    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// The state of any node, including this one. `None` if it is unknown.
    pub fn state(&self, node: NodeId) -> Option<MemberState> {
        if node == self.id {
            let status = if self.leaving { Status::Left } else { Status::Alive };
            return Some(MemberState { incarnation: self.incarnation, status });
        }
        self.members.get(&node).map(|member| member.state)
    }

    /// The membership update that this node would send about a known node.
    pub fn claim(&self, node: NodeId) -> Option<Claim> {
        let state = self.state(node)?;
        let address = if node == self.id { self.address.clone() } else { self.members.get(&node)?.address.clone() };
        let suspicion = self.suspicions.get(&node).filter(|_| rules::names_accuser(self.planted));
        let by = suspicion.map_or(self.id, |suspicion| suspicion.accuser(self.id));
        Some(Claim { node, state, by, address })
    }

    /// The number of confirmations of this node's suspicion of `node`, or `None` if it is not suspected.
    pub fn confirmations(&self, node: NodeId) -> Option<usize> {
        self.suspicions.get(&node).map(Suspicion::confirmations)
    }

    /// A live peer, chosen uniformly at random.
    pub fn pick(&mut self) -> Option<NodeId> {
        self.ring.pick(&mut self.random)
    }

    /// The number of live nodes, including this one.
    pub fn live(&self) -> usize {
        self.ring.len() + 1
    }

    /// The local health score: 0 is healthy, [`Config::max_health`] the worst.
    pub fn health(&self) -> u32 {
        self.health.score()
    }

    /// The membership updates to piggyback on the next message to `to`:
    /// first any update about `to` itself, then recent ones.
    pub fn piggyback_claims(&mut self, to: NodeId) -> Vec<Claim> {
        let mut claims = Vec::new();
        // The "buddy system" of Lifeguard (section IV.C):
        // a suspected node learns of the suspicion from the very next message.
        if self.members.get(&to).is_some_and(|member| member.state.status != Status::Alive) {
            claims.extend(self.claim(to));
        }
        let limit = retransmit_limit(self.config.retransmit, self.live());
        claims.extend(self.broadcasts.take(self.config.piggyback, limit, Some(to)));
        claims
    }

    pub(super) fn send(&mut self, to: NodeId, message: ProbeMessage) {
        let claims = self.piggyback_claims(to);
        self.effects.push_back(Effect::Send { to, message, claims });
    }

    /// Whether any membership update still has to be sent to a live peer.
    pub fn has_pending_claims(&self) -> bool {
        self.ring.any(|node| self.broadcasts.is_for(node))
    }

    fn send_gossip(&mut self) {
        for to in self.ring.sample(self.config.gossip_fanout, &mut self.random, |node| self.broadcasts.is_for(node)) {
            self.send(to, ProbeMessage::Gossip);
        }
    }
}
