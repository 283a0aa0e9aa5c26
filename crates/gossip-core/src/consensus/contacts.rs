//! The one record of when each peer was last heard.
//!
//! Raft's own flag is reset at each election timeout, so checks based on it would fail intermittently.

use std::collections::BTreeMap;

use super::ids::NodeId;
use crate::time::Time;

/// The times differ on a faulty link: messages may arrive while heartbeats are lost, or arrive seconds late.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Contact {
    /// When the last Raft message arrived.
    pub(super) message: Option<Time>,
    /// When the last heartbeat, heartbeat response or pong arrived.
    pub(super) measurement: Time,
    /// When a heartbeat response was last allowed to cause an append, in this node's term as the leader.
    pub(super) responded: Option<Time>,
    /// When the peer is last known to have followed this node, or to have found it healthy.
    pub(super) confirmed: Option<Time>,
    /// The last time that the peer has sent. It may decrease, because a clock starts again when its machine does.
    pub(super) peer_time: Option<Time>,
    /// The time in the peer's last request for a pre-vote.
    pub(super) pre_vote: Option<Time>,
}

#[derive(Debug)]
pub(crate) struct Contacts(BTreeMap<NodeId, Contact>);

impl Contacts {
    pub(super) const NONE: Contacts = Contacts(BTreeMap::new());

    pub(super) fn get(&self, id: NodeId) -> Contact {
        self.0.get(&id).copied().unwrap_or_default()
    }

    /// The caller must check that `id` is a member, because ids come from the network.
    pub(super) fn get_mut(&mut self, id: NodeId) -> &mut Contact {
        self.0.entry(id).or_default()
    }

    pub(super) fn forget_responses(&mut self) {
        self.0.values_mut().for_each(|contact| contact.responded = None);
    }
}
