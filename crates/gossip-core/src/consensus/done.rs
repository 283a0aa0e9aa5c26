//! Membership changes that carried an op id. A retry, by the caller or by a proxy, gets the original response, whoever
//! leads by then.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::api::{Change, NodeId, Refusal};
use crate::ids::OpId;

/// So many are remembered.
const KEPT: usize = 64;

/// A requested membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Asked {
    pub(super) op_id: OpId,
    pub(super) name: String,
    /// Of a node that was to be added; `None`: it was to be removed.
    pub(super) address: Option<String>,
}

impl Asked {
    /// `None` for an idempotent change.
    pub(super) fn new(op_id: OpId, change: &Change) -> Option<Self> {
        let (name, address) = match change {
            Change::AddNode { name, address } => (name.clone(), Some(address.clone())),
            Change::RemoveNode { name } => (name.clone(), None),
            Change::MoveNode { .. } | Change::TransferLeader { .. } => return None,
        };
        Some(Asked { op_id, name, address })
    }

    /// Whether this is a retry of the same request.
    pub(super) fn repeats(&self, earlier: &Asked) -> Result<bool, Refusal> {
        if self.op_id != earlier.op_id {
            return Ok(false);
        }
        if self == earlier { Ok(true) } else { Err(Refusal::OpIdConflict) }
    }
}

/// The newest changes that took effect, oldest first, each with the node concerned. All members remember the same ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Done(VecDeque<(Asked, NodeId)>);

impl Done {
    /// The result of this request, if it took effect.
    pub(super) fn find(&self, asked: &Asked) -> Result<Option<NodeId>, Refusal> {
        for (earlier, node) in &self.0 {
            if asked.repeats(earlier)? {
                return Ok(Some(*node));
            }
        }
        Ok(None)
    }

    /// The names and ids of the removed nodes, oldest first.
    pub(super) fn removals(&self) -> impl Iterator<Item = (&str, NodeId)> {
        self.0.iter().filter(|(change, _)| change.address.is_none()).map(|(change, node)| (&change.name[..], *node))
    }

    pub(super) fn remember(&mut self, asked: Asked, node: NodeId) {
        self.0.push_back((asked, node));
        if self.0.len() > KEPT {
            self.0.pop_front();
        }
    }
}
