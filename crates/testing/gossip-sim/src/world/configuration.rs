//! Checks that a node's Raft configuration matches its replicated member list. Both come from a snapshot, but by separate paths.

use std::collections::BTreeSet;

use gossip_core::consensus::NodeId;

use super::World;
use crate::invariants::{Rule, Violation};

impl World {
    /// Runs once the node has applied a snapshot that it received.
    pub(super) fn check_configuration(&mut self, place: usize) {
        let Some(process) = &mut self.machines[place].process else { return };
        if process.installing.take_if(|index| process.group.status().applied >= *index).is_none() {
            return;
        }
        let Ok(image) = process.group.image() else { return };
        let members = &process.group.members().nodes;
        let raft = [image.conf_state.voters, image.conf_state.learners].map(BTreeSet::<NodeId>::from_iter);
        let replicated: [BTreeSet<NodeId>; 2] =
            [true, false].map(|votes| members.iter().filter(|m| m.voter == votes).map(|m| m.id).collect());
        if raft != replicated {
            let problem =
                format!("n{} has the voters and learners {raft:?}, but its members are {replicated:?}", place + 1);
            self.fail(Violation::new(Rule::AppliedPrefix, problem));
        }
    }
}
