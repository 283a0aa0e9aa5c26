//! Records a member's new address.

use raft::eraftpb::ConfChangeType;

use super::api::{NodeId, Output, Refusal, Token};
use super::group::Group;
use super::machine::StateMachine;

impl<M: StateMachine> Group<M> {
    /// Proposes adding the member again, with its new address. For raft this is a no-op, and every build can read it.
    pub(super) fn move_node(&mut self, token: Token, node: NodeId, address: String) -> Result<(), Refusal> {
        let Some(member) = self.members.nodes.iter().find(|member| member.id == node).cloned() else {
            return Err(Refusal::BadChange { field: "node", problem: format!("node {node} is not a member") });
        };
        if member.address == address {
            self.outputs.push_back(Output::Changed { token, node });
            return Ok(());
        }
        let kind = if member.voter { ConfChangeType::AddNode } else { ConfChangeType::AddLearnerNode };
        self.propose_change(Some((token, None)), kind, node, member.name, address)
    }
}
