//! The history of membership changes that had an op id. A retry, by the caller or by a proxy, gets the original
//! response, even from another leader.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::api::{Change, NodeId, Refusal};
use crate::ids::OpId;

/// The number of changes that are kept in the history.
pub(super) const KEPT: usize = 64;

/// A requested membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ChangeRequest {
    pub(super) op_id: OpId,
    pub(super) name: String,
    /// The address of an added node. `None` for a removal.
    pub(super) address: Option<String>,
}

impl ChangeRequest {
    /// `None` for an idempotent change.
    pub(super) fn new(op_id: OpId, change: &Change) -> Option<Self> {
        let (name, address) = match change {
            Change::AddNode { name, address } => (name.clone(), Some(address.clone())),
            Change::RemoveNode { name } => (name.clone(), None),
            Change::MoveNode { .. } | Change::TransferLeader { .. } => return None,
        };
        Some(ChangeRequest { op_id, name, address })
    }

    /// Whether this is a retry of the same request.
    pub(super) fn repeats(&self, earlier: &ChangeRequest) -> Result<bool, Refusal> {
        if self.op_id != earlier.op_id {
            return Ok(false);
        }
        if self == earlier { Ok(true) } else { Err(Refusal::OpIdConflict) }
    }
}

/// The newest changes that took effect, oldest first, each with the affected node.
/// The history is the same on all members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ChangeHistory(VecDeque<(ChangeRequest, NodeId)>);

impl ChangeHistory {
    /// The result of this request, if it took effect.
    pub(super) fn find(&self, request: &ChangeRequest) -> Result<Option<NodeId>, Refusal> {
        for (earlier, node) in &self.0 {
            if request.repeats(earlier)? {
                return Ok(Some(*node));
            }
        }
        Ok(None)
    }

    /// The names and ids of the removed nodes, oldest first.
    pub(super) fn removals(&self) -> impl Iterator<Item = (&str, NodeId)> {
        self.0.iter().filter(|(change, _)| change.address.is_none()).map(|(change, node)| (&change.name[..], *node))
    }

    /// The op id and the node of the newest change.
    pub(super) fn last(&self) -> Option<(OpId, NodeId)> {
        self.0.back().map(|(change, node)| (change.op_id, *node))
    }

    pub(super) fn remember(&mut self, request: ChangeRequest, node: NodeId) {
        self.0.push_back((request, node));
        if self.0.len() > KEPT {
            self.0.pop_front();
        }
    }
}
