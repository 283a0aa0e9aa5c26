//! Rolls a disk back to an older copy, as restoring a virtual machine snapshot would.
//! The node loses the entries that it has acknowledged since.
//! Its peers have seen a later process start of that node, so they reject its messages: see [`gossip_core::starts`].

use gossip_core::consensus::NodeId;
use gossip_core::starts::Starts;
use gossip_testkit::disk::SimFs;

use super::excuses::Excuse;
use super::queue::{MILLI, Nanos};
use super::{Event, World};
use crate::faults::Fault;
use crate::invariants::{Rule, Violation};
use crate::subject::Subject;

/// How often a pending rollback checks its preconditions.
const RETRY_INTERVAL: Nanos = 7 * MILLI;

/// Copies of a disk from the node's last two starts.
#[derive(Debug, Default)]
pub(super) struct Copies {
    newest: Option<(SimFs, Starts)>,
    older: Option<(SimFs, Starts)>,
}

impl World {
    /// Records a process start on disk, before the process sends anything.
    pub(super) fn note_start(&mut self, place: usize) {
        let machine = &mut self.machines[place];
        let mark = Subject::Step(place as u32, machine.generation).stream(machine.seed).next_u64();
        machine.starts.begin(mark);
        if self.options.faults.has(Fault::SetBackDisk) {
            machine.copies.older = machine.copies.newest.replace((machine.disk.copy(), machine.starts.clone()));
        }
    }

    /// Kills all nodes, and rolls one node's disk back. The fault waits until the other nodes can detect it, and until
    /// another node lacks an entry that this one helped to commit.
    pub(super) fn set_back(&mut self, number: usize, place: usize) -> bool {
        let took_effect = self.set_back_now(place);
        if !took_effect && self.queue.now() < self.options.fault_phase {
            self.queue.after(RETRY_INTERVAL, Event::FaultStart(number));
        }
        took_effect
    }

    fn set_back_now(&mut self, place: usize) -> bool {
        let id = self.machines[place].id;
        let newest = self.machines[place].starts.own().clone();
        let has_seen_start = |other: usize| other == place || self.machines[other].starts.knows(id, &newest);
        if !self.may_lose(place) || !(0..self.machines.len()).all(has_seen_start) {
            return false;
        }
        let status = |place: usize| self.machines[place].process.as_ref().map(|process| process.group.status());
        let applied = status(place).map_or(0, |status| status.applied);
        if !(0..self.machines.len()).filter_map(status).any(|other| other.last_index < applied) {
            return false;
        }
        let Some((disk, starts)) = self.machines[place].copies.older.take() else { return false };
        (0..self.machines.len()).for_each(|place| self.kill(place));
        let machine = &mut self.machines[place];
        machine.disk.set_back(disk);
        machine.starts = starts;
        machine.set_back = true;
        self.rolled_back.insert(id);
        true
    }

    /// Whether the receiver accepts messages from the sender. The receiver checks each new process start of the sender.
    pub(super) fn takes(&mut self, to: usize, from: usize, node: NodeId) -> bool {
        if self.machines[from].id != node {
            // The sender was replaced while this message was in transit.
            return !self.rolled_back.contains(&node);
        }
        let start = self.machines[from].starts.own();
        if self.machines[to].starts.knows(node, start) {
            return true;
        }
        let start = start.clone();
        if self.machines[to].starts.meet(node, &start, self.planted) {
            return true;
        }
        if self.machines[from].process.is_none() {
            // The message was in transit when the disk was rolled back.
            return false;
        }
        if self.is_excused(Excuse::RolledBackDisk, from) {
            self.reach.fault(Fault::SetBackDisk);
            self.notice_set_back(from);
        } else {
            let message = format!("n{} rejects n{}, whose disk is healthy", to + 1, from + 1);
            self.fail(Violation::new(Rule::Stopped, message));
        }
        false
    }

    /// Stops a node that has detected that its disk was rolled back, and replaces it.
    pub(super) fn notice_set_back(&mut self, place: usize) {
        self.trace
            .line(self.queue.now(), || format!("n{} detects that its disk was rolled back, and stops", place + 1));
        self.kill(place);
        self.replace(place);
    }
}
