//! Holds back a removal or a transfer until the members that it relies on are healthy.
//!
//! A leader may not know that yet: it may be new, or a member may have just started. So a guard waits for as long as a
//! healthy member may be silent, and then refuses.

use super::api::{NodeId, Refusal};
use super::group::Group;
use super::health::{HUNG_DISK, Unhealthy};
use super::machine::StateMachine;
use super::members::Caller;
use crate::time::Time;

/// A request that waits for its guard.
#[derive(Debug)]
pub(super) struct Guarded {
    pub(super) caller: Caller,
    goal: Goal,
    since: Time,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Goal {
    /// Needs a majority of the other voters, which is healthy and has stored `test_entry`.
    /// Otherwise nothing could be committed afterwards, not even the addition of a node.
    Remove { node: NodeId, test_entry: u64 },
    /// Needs this voter to be healthy, and to respond after the request, because a healthy one may have just stopped.
    TransferTo { node: NodeId, requested: Time },
    /// Needs any other voter to be healthy.
    Transfer,
}

impl<M: StateMachine> Group<M> {
    pub(super) fn guard(&mut self, caller: Caller, goal: Goal) {
        self.changes.guarded = Some(Guarded { caller, goal, since: self.now });
    }

    /// Carries out or refuses the guarded request, once its guard has an answer.
    pub(super) fn decide_guarded(&mut self) {
        let Some(Guarded { goal, since, .. }) = self.changes.guarded else { return };
        let (voters, needed) = self.relied_on(goal);
        let confirmed = voters.iter().filter(|id| self.objection(goal, **id).is_none()).count();
        let healthy = voters.iter().filter(|id| self.health(**id).is_ok()).count();

        // Healthy voters may still be writing the test entry.
        let timeout = if healthy >= needed { self.max_delay() + HUNG_DISK } else { self.max_delay() };
        if confirmed < needed && self.now - since < timeout {
            return;
        }

        let Some(Guarded { caller, .. }) = self.changes.guarded.take() else { return };
        let token = caller.0;
        let outcome = if confirmed >= needed { self.carry_out(caller, goal) } else { Err(self.refusal(goal, &voters)) };
        if let Err(refusal) = outcome {
            self.refuse(token, refusal);
        }
    }

    /// The voters that a goal relies on, and how many of them it needs.
    fn relied_on(&self, goal: Goal) -> (Vec<NodeId>, usize) {
        match goal {
            Goal::Remove { node, .. } => {
                let remaining: Vec<NodeId> = self.conf_state.voters.iter().copied().filter(|id| *id != node).collect();
                let majority = remaining.len() / 2 + 1;
                (remaining, majority)
            }
            Goal::TransferTo { node, .. } => (vec![node], 1),
            Goal::Transfer => (self.other_voters(), 1),
        }
    }

    /// Why a goal cannot rely on this voter, as the rest of a sentence that begins with its name.
    fn objection(&self, goal: Goal, voter: NodeId) -> Option<&'static str> {
        if let Err(reason) = self.health(voter) {
            return Some(reason.text());
        }
        match goal {
            Goal::Remove { test_entry, .. } => {
                let is_writing = self.has_stored(voter, test_entry) && self.is_responsive(voter);
                (!is_writing).then_some("has not stored a new entry")
            }
            Goal::TransferTo { requested, .. } => {
                let has_responded = self.contacts.get(voter).message > Some(requested);
                (!has_responded).then_some(Unhealthy::Silent.text())
            }
            Goal::Transfer => None,
        }
    }

    fn carry_out(&mut self, caller: Caller, goal: Goal) -> Result<(), Refusal> {
        let (to, for_removal) = match goal {
            Goal::Remove { node, .. } if node != self.id => return self.propose_removal(caller, node),
            // Raft would let a leader continue after its own removal.
            Goal::Remove { .. } => (None, true),
            Goal::TransferTo { node, .. } => (Some(node), false),
            Goal::Transfer => (None, false),
        };
        let to = to.or_else(|| self.successor()).expect("the guard has found a healthy voter");
        self.start_transfer(caller.0, to, for_removal);
        Ok(())
    }

    fn refusal(&self, goal: Goal, voters: &[NodeId]) -> Refusal {
        let sentence = |id: &NodeId| Some(format!("{} {}", self.name_of(*id), self.objection(goal, *id)?));
        let objections: Vec<String> = voters.iter().filter_map(sentence).collect();
        let reasons = objections.join(", ");

        let Goal::Remove { node, .. } = goal else { return Refusal::BadChange { field: "to", problem: reasons } };
        let problem = format!(
            "without {}, only {} of {} voters would be healthy, which is not a majority: {reasons}",
            self.name_of(node),
            voters.len() - objections.len(),
            voters.len()
        );
        Refusal::BadChange { field: "node", problem }
    }
}
