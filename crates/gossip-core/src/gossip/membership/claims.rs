//! Handles membership updates, and refutes false ones about this node.

use super::machine::{Effect, Membership};
use super::member::{Claim, MAX_MEMBERS, Member, MemberState, NodeId, Status};
use super::suspicion::Suspicion;
use crate::gossip::rules;
use crate::time::Time;

impl Membership {
    /// Handles a membership update received from `from`.
    pub fn handle_claim(&mut self, now: Time, from: NodeId, claim: &Claim) {
        if claim.node == self.id {
            return self.handle_claim_about_self(from, claim);
        }
        // Ignore what a dead node reports about other nodes, because a node that cannot receive suspects everyone.
        if claim.node != from && (self.is_ignored(from) || (self.is_ignored(claim.by) && claim.by != claim.node)) {
            return;
        }
        let Some(current) = self.members.get(&claim.node).map(|member| member.state) else {
            return self.handle_unknown_node(now, claim);
        };
        if claim.state < current {
            return;
        }
        match claim.state.status {
            Status::Alive | Status::Left if claim.state > current => self.apply_directly(now, claim),
            Status::Alive | Status::Left => {}
            Status::Suspect => self.handle_suspicion(now, claim, current),
            Status::Dead => self.handle_death(now, claim, current),
        }
    }

    /// Applies a membership update directly, without waiting for the affected node to refute it.
    fn apply_directly(&mut self, now: Time, claim: &Claim) {
        self.set(now, claim.node, claim.state);
        if let Some(member) = self.members.get_mut(&claim.node).filter(|_| !claim.address.is_empty()) {
            member.address.clone_from(&claim.address);
        }
        self.broadcasts.push(claim.clone());
    }

    fn handle_unknown_node(&mut self, now: Time, claim: &Claim) {
        // Ignore the death of an unknown node. Otherwise dead nodes would stay in memory forever: a node that has
        // removed one would relearn it from a peer that still lists it.
        if !claim.state.status.is_live() || claim.address.is_empty() || self.members.len() >= MAX_MEMBERS {
            return;
        }
        let alive = MemberState { incarnation: claim.state.incarnation, status: Status::Alive };
        self.members.insert(claim.node, Member { address: claim.address.clone(), state: alive, since: now });
        self.ring.insert(claim.node, &mut self.random);
        self.effects.push_back(Effect::Changed { node: claim.node, status: Status::Alive });
        self.broadcasts.push(Claim { state: alive, ..claim.clone() });
        if claim.state.status == Status::Suspect {
            self.handle_suspicion(now, claim, alive);
        }
    }

    fn handle_suspicion(&mut self, now: Time, claim: &Claim, current: MemberState) {
        if claim.state > current {
            self.suspect(now, claim.node, claim.state.incarnation, claim.by);
            return;
        }
        if current.status == Status::Suspect {
            self.confirm(claim.node, current.incarnation, claim.by);
        }
    }

    /// Records another node that confirms a suspicion. The confirmation is disseminated, so that it shortens the
    /// timeout on every node.
    pub(super) fn confirm(&mut self, node: NodeId, incarnation: u64, by: NodeId) {
        let Some(suspicion) = self.suspicions.get_mut(&node) else { return };
        if rules::counts_confirmations(self.planted) && suspicion.confirm(&self.config, by) {
            let state = MemberState { incarnation, status: Status::Suspect };
            self.broadcasts.push(Claim { node, state, by, address: String::new() });
        }
    }

    /// A reported death counts as a fully confirmed suspicion, so the minimum timeout still applies. A node that was
    /// paused or partitioned therefore cannot declare healthy peers dead.
    fn handle_death(&mut self, now: Time, claim: &Claim, current: MemberState) {
        if !rules::delays_reported_death(self.planted) && claim.state > current {
            return self.apply_directly(now, claim);
        }
        let suspected = MemberState { incarnation: claim.state.incarnation, status: Status::Suspect };
        if suspected > current {
            self.suspect(now, claim.node, suspected.incarnation, claim.by);
        }
        if let Some(suspicion) = self.suspicions.get_mut(&claim.node) {
            suspicion.report_dead(&self.config);
            if suspicion.deadline() <= now {
                self.declare_dead(now, claim.node);
            }
        }
    }

    /// Starts suspecting a node, and disseminates the suspicion.
    pub(super) fn suspect(&mut self, now: Time, node: NodeId, incarnation: u64, by: NodeId) {
        self.set(now, node, MemberState { incarnation, status: Status::Suspect });
        let suspicion = Suspicion::new(&self.config, self.live(), by, now);
        self.suspicions.insert(node, suspicion);
        self.broadcasts.push(Claim {
            node,
            state: MemberState { incarnation, status: Status::Suspect },
            by,
            address: String::new(),
        });
    }

    pub(super) fn declare_dead(&mut self, now: Time, node: NodeId) {
        let Some(current) = self.state(node) else { return };
        let state = MemberState { incarnation: current.incarnation, status: Status::Dead };
        self.set(now, node, state);
        self.broadcasts.push(Claim { node, state, by: self.id, address: String::new() });
    }

    /// Every change of a member's state goes through this function.
    fn set(&mut self, now: Time, node: NodeId, state: MemberState) {
        let Some(member) = self.members.get_mut(&node) else { return };
        assert!(state > member.state, "a member's state must only increase");
        let before = std::mem::replace(&mut member.state, state).status;
        self.suspicions.remove(&node);
        self.effects.push_back(Effect::Changed { node, status: state.status });
        if before == state.status {
            return;
        }
        let since = std::mem::replace(&mut member.since, now);
        if !before.is_live() {
            self.tombstones.remove(&(since + self.config.memory, node));
        }
        if !state.status.is_live() {
            self.tombstones.insert((now + self.config.memory, node));
        }
        match (before.is_live(), state.status.is_live()) {
            (true, false) => self.ring.remove(node),
            (false, true) => self.ring.insert(node, &mut self.random),
            _ => {}
        }
    }

    fn is_ignored(&self, node: NodeId) -> bool {
        rules::ignores_dead_members(self.planted)
            && self.members.get(&node).is_some_and(|member| !member.state.status.is_live())
    }

    /// Refutes a membership update about this node, or raises its incarnation above the one it had before a restart.
    fn handle_claim_about_self(&mut self, from: NodeId, claim: &Claim) {
        let current = MemberState {
            incarnation: self.incarnation,
            status: if self.leaving { Status::Left } else { Status::Alive },
        };
        if claim.state <= current {
            return;
        }
        if self.leaving {
            self.incarnation = claim.state.incarnation;
            self.effects.push_back(Effect::Changed { node: self.id, status: Status::Left });
            return self.announce();
        }
        // A false suspicion suggests that this node is slow (Lifeguard, section IV.A), unless it comes from a dead
        // node.
        if matches!(claim.state.status, Status::Suspect | Status::Dead)
            && !self.is_ignored(from)
            && !self.is_ignored(claim.by)
        {
            self.health.increase(1);
        }
        self.rise_above(claim.state.incarnation);
    }

    /// Raises this node's incarnation above `incarnation`, keeping its random low bits. Announces and returns the
    /// result.
    pub fn rise_above(&mut self, incarnation: u64) -> u64 {
        self.incarnation = self.incarnation.max(incarnation);
        if rules::refutation_raises_incarnation(self.planted) {
            self.incarnation = self.above(self.incarnation);
        }
        self.effects.push_back(Effect::Changed { node: self.id, status: Status::Alive });
        self.announce();
        self.incarnation
    }

    pub(super) fn announce(&mut self) {
        if let Some(claim) = self.claim(self.id) {
            self.broadcasts.push(claim);
        }
    }
}
