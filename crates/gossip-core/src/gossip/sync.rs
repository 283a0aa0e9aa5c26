//! Push-pull anti-entropy: digest, answer, push. One exchange brings both nodes up to date.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;

use super::api::Event;
use super::machine::Node;
use super::message::{Body, Entry};
use crate::gossip::facts::{Delta, Version};
use crate::gossip::membership::{Claim, NodeId, Status};
use crate::time::Time;

/// The differences that one side of an exchange has found.
#[derive(Debug, Default)]
struct Difference {
    claims: Vec<Claim>,
    facts: Vec<(NodeId, Version)>,
    wants: Vec<Entry>,
}

impl Node {
    pub(super) fn tick_sync(&mut self, now: Time) {
        if now < self.next_sync {
            return;
        }
        self.next_sync = now + self.sync_interval();
        if let Some(peer) = self.membership.pick() {
            self.open_sync(peer);
        }
        // Two sides that consider each other dead would never reconnect. So occasionally contact an unreachable node,
        // as Serf does, with a probability that grows with their number.
        let unreachable = self.unreachable();
        if !unreachable.is_empty() && self.random.random_range(0..self.membership.live()) < unreachable.len() {
            let peer = unreachable[self.random.random_range(0..unreachable.len())];
            self.open_sync(peer);
        }
    }

    fn sync_interval(&self) -> Duration {
        let nodes = self.membership.live();
        let above = self.config.sync_stretch_above.max(1);
        if nodes <= above {
            return self.config.sync_interval;
        }
        self.config.sync_interval.mul_f64((nodes as f64 / above as f64).log2() + 1.0)
    }

    fn unreachable(&self) -> Vec<NodeId> {
        let members = self.membership.members();
        let dead = members.iter().filter(|(_, member)| member.state.status == Status::Dead).map(|(id, _)| *id);
        dead.chain(self.seeds.keys().filter(|id| !members.contains_key(id)).copied()).collect()
    }

    pub(super) fn open_sync(&mut self, peer: NodeId) {
        let mut digest = vec![self.entry(self.config.id)];
        digest.extend(self.membership.members().keys().map(|id| self.entry(*id)));
        // A peer that does not know this node needs its address for the response.
        let introduction = if self.membership.members().contains_key(&peer) { None } else { self.own_claim() };
        self.send(peer, Body::Digest(digest), introduction.into_iter().collect());
    }

    fn own_claim(&self) -> Option<Claim> {
        self.membership.claim(self.config.id)
    }

    pub(super) fn entry(&self, node: NodeId) -> Entry {
        Entry { node, state: self.membership.state(node), facts: self.facts.version(node) }
    }

    pub(super) fn answer(&mut self, from: NodeId, digest: &[Entry]) {
        let mut difference = Difference::default();
        let mut listed = BTreeSet::new();
        for theirs in digest {
            listed.insert(theirs.node);
            self.detect_earlier_process(theirs);
            self.compare(theirs, &mut difference);
        }
        let members = self.membership.members().iter();
        let unlisted = members.filter(|(id, member)| !listed.contains(id) && member.state.status.is_live());
        let mut unlisted: Vec<NodeId> = unlisted.map(|(id, _)| *id).collect();
        unlisted.extend((!listed.contains(&self.config.id)).then_some(self.config.id));
        for node in unlisted {
            difference.claims.extend(self.membership.claim(node));
            difference.facts.push((node, Version::default()));
        }
        let deltas = self.deltas(difference.facts);
        if !(difference.claims.is_empty() && deltas.is_empty() && difference.wants.is_empty()) {
            self.send(from, Body::Answer { deltas, wants: difference.wants }, difference.claims);
        }
    }

    fn compare(&self, theirs: &Entry, difference: &mut Difference) {
        let ours = self.entry(theirs.node);
        if ours.state.is_none() && !theirs.state.is_some_and(|state| state.status.is_live()) {
            return;
        }
        if ours.state > theirs.state {
            difference.claims.extend(self.membership.claim(theirs.node));
        }
        if self.facts.has_more(theirs.node, theirs.facts) {
            difference.facts.push((theirs.node, theirs.facts));
        }
        if ours.state < theirs.state || ours.facts < theirs.facts {
            difference.wants.push(ours);
        }
    }

    /// If a peer has newer metadata for this node than this node does, it dates from before a restart. Raise the
    /// incarnation above the earlier process's incarnation.
    fn detect_earlier_process(&mut self, theirs: &Entry) {
        if theirs.node == self.config.id && theirs.facts > self.facts.version(theirs.node) {
            let incarnation = self.membership.rise_above(theirs.facts.incarnation);
            self.facts.republish(incarnation);
        }
    }

    pub(super) fn push(&mut self, to: NodeId, wants: &[Entry]) {
        let mut difference = Difference::default();
        for theirs in wants {
            self.detect_earlier_process(theirs);
            self.compare(theirs, &mut difference);
        }
        let deltas = self.deltas(difference.facts);
        if !(difference.claims.is_empty() && deltas.is_empty()) {
            self.send(to, Body::Push(deltas), difference.claims);
        }
    }

    /// The missing deltas, as many as fit into one message.
    fn deltas(&mut self, mut missing: Vec<(NodeId, Version)>) -> Vec<Delta> {
        if missing.len() > 1 {
            // Start at a random owner, so that the size limit does not always starve the same owners.
            let start = self.random.random_range(0..missing.len());
            missing.rotate_left(start);
        }
        let mut left = self.config.delta_bytes;
        let mut deltas = Vec::new();
        for (owner, theirs) in missing {
            if left == 0 {
                break;
            }
            let Some(delta) = self.facts.delta(owner, theirs) else { continue };
            let size: usize = delta.facts.iter().map(|fact| fact.key.len() + fact.value.len() + 8).sum();
            left = left.saturating_sub(size);
            deltas.push(delta);
        }
        deltas
    }

    pub(super) fn apply(&mut self, deltas: &[Delta]) {
        for delta in deltas {
            // Ignore metadata from an unknown or removed node, because it would never be cleaned up.
            if self.membership.state(delta.owner).is_none() {
                continue;
            }
            for key in self.facts.apply(delta) {
                self.event(Event::FactChanged { owner: delta.owner, key });
            }
        }
    }
}
