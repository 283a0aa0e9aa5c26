//! Leadership transfers, and the one rule that chooses a successor.

use std::cmp::Reverse;

use super::api::{NodeId, Output, Refusal, Token};
use super::group::Group;
use super::guards::Goal;
use super::leadership::Cause;
use super::machine::StateMachine;
use crate::time::Time;

/// A transfer that a caller waits for.
#[derive(Debug)]
pub(super) struct Transfer {
    token: Token,
    to: NodeId,
    until: Time,
    /// Whether this transfer precedes the leader's own removal, which the next leader then carries out.
    for_removal: bool,
}

impl<M: StateMachine> Group<M> {
    /// The best of the other voters that are healthy.
    pub(super) fn successor(&self) -> Option<NodeId> {
        let rank = |id: &NodeId| {
            let serves_clients = !self.unready.contains(id);
            // A slow leader can be a fast follower. It would be replaced again, perhaps by this node.
            let was_slow = self.leadership.slow_predecessor(self.now) == Some(*id);
            let stored = self.raft.progress(*id).map(|progress| progress.matched);
            (self.is_responsive(*id), serves_clients, !was_slow, stored, Reverse(*id))
        };
        self.other_voters().into_iter().filter(|id| self.health(*id).is_ok()).max_by_key(rank)
    }

    /// Requests a transfer to the voter with this name, or else to the successor.
    pub(super) fn request_transfer(&mut self, token: Token, name: Option<&str>) -> Result<(), Refusal> {
        let bad = |problem: String| Refusal::BadChange { field: "to", problem };
        let voter = |name: &str| match self.member(name) {
            Some(member) if member.voter => Ok(member.id),
            Some(_) => Err(bad(format!("{name} is not a voter"))),
            None => Err(bad(format!("{name} is not a member"))),
        };

        match name.map(voter).transpose()? {
            Some(node) if node == self.id => self.outputs.push_back(Output::Changed { token, node }),
            Some(node) => self.guard((token, None), Goal::TransferTo { node, requested: self.now }),
            None if self.other_voters().is_empty() => return Err(bad("there is no other voter".into())),
            None => self.guard((token, None), Goal::Transfer),
        }
        Ok(())
    }

    pub(super) fn start_transfer(&mut self, token: Token, to: NodeId, for_removal: bool) {
        let until = self.now + self.leadership.transfer_timeout();
        self.changes.transfer = Some(Transfer { token, to, until, for_removal });
        self.hand_over(to, Cause::Requested);
    }

    /// Responds to a transfer request once another node is the leader, or after its timeout.
    pub(super) fn finish_transfer(&mut self) {
        let Some(transfer) = &mut self.changes.transfer else { return };
        if self.leadership.waits_for_disks() {
            transfer.until = self.now + self.leadership.transfer_timeout();
        }

        let Transfer { token, to, until, for_removal } = *transfer;
        match self.leader().filter(|id| *id != self.id) {
            Some(leader) if leader == to && !for_removal => self.outputs.push_back(Output::Changed { token, node: to }),
            Some(leader) => self.refuse(token, Refusal::NotLeader { leader: Some(leader) }),
            None if self.now >= until => self.refuse(token, Refusal::Timeout { in_flight: true }),
            None => return,
        }
        self.changes.transfer = None;
    }
}
