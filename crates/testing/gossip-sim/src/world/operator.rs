//! The operator: replaces a node by a new one on the same machine, as an operator would after the loss of a disk.
//!
//! The old node is removed from the group. Once that is committed, its disk is wiped, and the machine joins as an empty
//! node with a new id. Only one replacement runs at a time, and each step is retried until it succeeds.

use gossip_check::quorum::{self, Nodes};
use gossip_core::consensus::{Change, Group, NodeId};

use super::queue::{MILLI, Nanos, SECOND};
use super::request::Request;
use super::{Event, World, address};
use crate::faults::Fault;
use crate::invariants::{CheckedStateMachine, Rule, Violation};

/// How often the operator checks the replacement's progress.
const POLL_INTERVAL: Nanos = 60 * MILLI;
/// After applying this many more entries, a node has certainly persisted that the earlier entries are committed.
const COMMIT_MARGIN: u64 = 8;

/// A replacement in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replacement {
    place: usize,
    /// The id of the node that is removed.
    old: NodeId,
    stage: Stage,
    /// The machines whose disks have hung ever since the replacement began.
    pub(super) hung: Nodes,
}

impl Replacement {
    /// Whether this machine's node is the one that is replaced.
    pub(super) fn is_of(self, place: usize) -> bool {
        self.place == place
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Leaves,
    Joins,
    CatchesUp,
}

impl World {
    /// Replaces a node, but only if all others are healthy.
    pub(super) fn replace_if_safe(&mut self, place: usize) -> bool {
        let others_healthy = (0..self.machines.len()).filter(|&other| other != place).all(|other| {
            let machine = &self.machines[other];
            machine.is_up() && !machine.retired && !machine.disk.is_damaged() && !machine.set_back
        });
        if self.replacement.is_some() || !others_healthy || self.leader().is_none() || self.liveness.has_faults() {
            return false;
        }
        self.replace(place);
        true
    }

    /// Whether this machine's node has lost data, or is being replaced.
    pub(super) fn needs_replacement(&self, place: usize) -> bool {
        let machine = &self.machines[place];
        machine.disk.is_damaged()
            || machine.set_back
            || self.replacement.is_some_and(|replacement| replacement.is_of(place))
    }

    /// Whether this machine's new node has joined, and the leader does not list it as a voter yet.
    pub(super) fn is_catching_up(&self, place: usize) -> bool {
        self.replacement.is_some_and(|replacement| replacement.is_of(place) && replacement.stage == Stage::CatchesUp)
    }

    /// Begins a replacement.
    pub(super) fn replace(&mut self, place: usize) {
        if self.replacement.is_some() {
            return self.queue.after(SECOND, Event::Start { place });
        }
        let old = self.machines[place].id;
        self.replacement = Some(Replacement { place, old, stage: Stage::Leaves, hung: self.hung_disks() });
        self.trace.line(self.queue.now(), || format!("operator replaces n{} (raft id {old})", place + 1));
        self.queue.after(MILLI, Event::Operator);
    }

    /// Runs after every event. A new process may find entries on its disk that the previous one could not sync.
    pub(super) fn forget_recovered_disks(&mut self, same_processes: Nodes) {
        if let Some(replacement) = self.replacement {
            let hung = replacement.hung & self.hung_disks() & same_processes;
            self.replacement = Some(Replacement { hung, ..replacement });
        }
    }

    fn hung_disks(&self) -> Nodes {
        let hangs = |place: &usize| self.pretended.disks_hang || self.machines[*place].disk.is_hung();
        quorum::set_of((0..self.machines.len()).filter(hangs))
    }

    /// Starts the next step of the replacement, if the previous one has finished.
    pub(super) fn operate(&mut self) {
        let Some(Replacement { place, old, stage, .. }) = self.replacement else { return };
        self.queue.after(POLL_INTERVAL, Event::Operator);
        // A node's applied entries are committed, even if it is no longer the leader.
        let Some(leader) = self.leader() else { return };
        let Some(process) = &self.machines[leader].process else { return };
        let name = self.machines[place].name.clone();
        let member = process.group.members().nodes.iter().find(|member| member.name == name).cloned();
        let present = member.as_ref().filter(|member| member.id != old);
        match (stage, member.as_ref(), present) {
            (Stage::Leaves, Some(_), None) => self.change(leader, Change::RemoveNode { name }),
            (Stage::Leaves, None, _) => self.wipe(place),
            (Stage::Joins, None, _) => self.change(leader, Change::AddNode { address: address(&name), name }),
            (Stage::Joins, _, Some(member)) => self.join(place, member.id),
            (Stage::CatchesUp, _, Some(member)) if member.voter => {
                self.settled_at = process.group.status().applied + COMMIT_MARGIN;
                self.replacement = None;
                self.reach.fault(Fault::Membership);
                self.trace.line(self.queue.now(), || format!("n{} is a voter again", place + 1));
            }
            // The new node cannot be the leader yet, so this transfer must be rejected without side effects.
            (Stage::CatchesUp, _, Some(_)) => self.change(leader, Change::TransferLeader { to: Some(name) }),
            // A deposed leader may report an old membership, so check again later.
            _ => {}
        }
    }

    /// A new voter counts toward the majority. If it has no data, the cluster cannot afford to lose another node.
    pub(super) fn look_at_newcomer(&mut self, leader: usize) {
        let Some(Replacement { place, stage: Stage::CatchesUp, .. }) = self.replacement else { return };
        let group = |place: usize| self.machines[place].process.as_ref().map(|process| &process.group);
        let id = self.machines[place].id;
        let votes = |group: &Group<CheckedStateMachine>| {
            group.members().nodes.iter().any(|member| member.id == id && member.voter)
        };
        if group(leader).is_some_and(votes) && group(place).is_some_and(|group| group.status().last_index == 0) {
            self.fail(Violation::new(Rule::Voters, format!("n{} is a voter but has no data", place + 1)));
        }
    }

    fn change(&mut self, leader: usize, change: Change) {
        let caller = self.next_attempt(self.options.workers);
        self.send(leader, caller, Request::Change(change), SECOND, 0);
    }

    fn wipe(&mut self, place: usize) {
        self.kill(place);
        let last = self.options.builds.last();
        let machine = &mut self.machines[place];
        machine.disk.wipe();
        (machine.starts, machine.copies, machine.set_back) = Default::default();
        machine.retired = true;
        machine.build = last;
        self.set_stage(Stage::Joins);
        self.nemesis("shrink", place);
        self.trace.line(self.queue.now(), || format!("n{} is removed and its disk is wiped", place + 1));
    }

    fn join(&mut self, place: usize, id: NodeId) {
        self.places.resize(self.places.len().max(id as usize + 1), place);
        self.places[id as usize] = place;
        let machine = &mut self.machines[place];
        machine.id = id;
        machine.retired = false;
        self.set_stage(Stage::CatchesUp);
        self.nemesis("grow", place);
        self.start(place);
    }

    fn set_stage(&mut self, stage: Stage) {
        if let Some(replacement) = &mut self.replacement {
            replacement.stage = stage;
        }
    }
}
