//! Checks of a node's Raft configuration, and of the changes that it proposes.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::consensus::{NodeId, Role};
use raft::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType};

use super::World;
use super::excuses::Excuse;
use super::queue::Nanos;
use crate::invariants::{Checked, Rule, Violation, ensure};

/// The effects of a defect that the check of removals takes into account.
#[derive(Debug, Default)]
pub(super) struct Pretended {
    pub(super) contact_age: Nanos,
    pub(super) disks_hang: bool,
}

impl World {
    /// A leader may only remove a voter if a majority of the other voters has sent it a message within two election
    /// timeouts, and has had a working disk since the operator began.
    /// Otherwise the removal could leave a cluster that cannot commit anything.
    pub(super) fn check_removals(&self, place: usize, entries: &[Entry]) -> Checked {
        let machine = &self.machines[place];
        let Some(process) = &machine.process else { return Ok(()) };
        for (entry, removed) in entries.iter().filter_map(|entry| Some((entry, removed_node(entry)?))) {
            let status = process.group.status();
            let members = &process.group.members().nodes;
            let mut voters: BTreeSet<NodeId> = members.iter().filter(|m| m.voter).map(|m| m.id).collect();
            if status.role != Role::Leader || entry.term != status.term || !voters.remove(&removed) {
                continue;
            }
            let timeout = Duration::from_nanos(Excuse::SilentVoter.length());
            let now = machine.clock.read(self.queue.now()) + Duration::from_nanos(self.pretended.contact_age);
            let is_recent = |id| process.last_contact.get(id).is_some_and(|at| *at + timeout >= now);
            let reachable: Vec<&NodeId> = voters.iter().filter(|id| **id == status.id || is_recent(*id)).collect();
            let hung = self.replacement.map_or(0, |replacement| replacement.hung);
            let writing = reachable.iter().filter(|id| hung >> self.places[***id as usize] & 1 == 0).count();

            for (count, ability) in [(reachable.len(), "respond"), (writing, "can write")] {
                ensure(2 * count > voters.len(), Rule::Voters, || {
                    format!("removes node {removed}, although only {count} of the voters {voters:?} {ability}")
                })?;
            }
        }
        Ok(())
    }

    /// The configuration must match the replicated member list. Both come from a snapshot, but by separate paths,
    /// so this runs once the node has applied a snapshot that it received.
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

/// The node that this entry removes, if any.
fn removed_node(entry: &Entry) -> Option<NodeId> {
    if entry.entry_type != EntryType::EntryConfChange {
        return None;
    }
    let change: ConfChange = protobuf::Message::parse_from_bytes(&entry.data).ok()?;
    (change.change_type == ConfChangeType::RemoveNode).then_some(change.node_id)
}
