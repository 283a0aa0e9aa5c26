//! Member states, and the membership updates that nodes exchange about them.

use serde::{Deserialize, Serialize};

pub use crate::consensus::NodeId;
use crate::time::Time;

/// The longest address, in bytes.
pub const MAX_ADDRESS: usize = 255;
/// The maximum number of peers per node. Membership updates about further nodes are ignored.
pub const MAX_MEMBERS: usize = 4096;

/// A node's status. At the same incarnation, a later variant overrides an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Status {
    /// The node responds, or has not been reported otherwise.
    Alive,
    /// The node missed a probe, and can still refute the suspicion.
    Suspect,
    /// The node did not refute a suspicion before the suspicion timeout.
    Dead,
    /// The node announced its departure.
    Left,
}

impl Status {
    /// Whether the node is still a live member: alive or suspected.
    pub const fn is_live(self) -> bool {
        matches!(self, Status::Alive | Status::Suspect)
    }
}

/// A node's status and incarnation. These values are totally ordered, and every node keeps the highest that it has
/// received, so all nodes converge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MemberState {
    /// Only the node itself raises this, to refute a membership update.
    pub incarnation: u64,
    /// The status at that incarnation.
    pub status: Status,
}

/// A membership update: one node's report about a node's status. This is the unit of dissemination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The node that the update is about.
    pub node: NodeId,
    /// The reported state.
    pub state: MemberState,
    /// The node that originated the update. Only distinct reporters confirm a suspicion.
    pub by: NodeId,
    /// The address of `node`, or empty if the update does not include it.
    pub address: String,
}

/// A node's record of one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub address: String,
    pub state: MemberState,
    /// The local time of the last status change.
    pub since: Time,
}
