//! Quarantines the nodes whose state differs from the majority's. The driver decides which those are.
//!
//! Such a node serves no requests and does not lead. It still votes and stores entries, so that it counts towards a
//! majority, and a later comparison can clear it.

use std::collections::BTreeSet;

use raft::eraftpb::MessageType;

use super::ids::NodeId;

#[derive(Debug, Default)]
pub(super) struct Quarantine {
    pub(super) nodes: BTreeSet<NodeId>,
    has_refused_snapshot: bool,
}

impl Quarantine {
    pub(super) fn contains(&self, id: NodeId) -> bool {
        self.nodes.contains(&id)
    }

    /// Whether the node `own` handles a message. A quarantined node may have the only copy of acknowledged writes,
    /// so no snapshot may replace its state. It then ignores all messages, or the leader would keep sending it.
    pub(super) fn admits(&mut self, own: NodeId, kind: MessageType) -> bool {
        self.has_refused_snapshot =
            self.contains(own) && (self.has_refused_snapshot || kind == MessageType::MsgSnapshot);
        !self.has_refused_snapshot
    }
}
