//! A disk that is set back to an older copy of itself, as by a machine's snapshot. Its node has forgotten what it acknowledged since. The
//! others have met a later start of it, and take nothing from it any more: see [`gossip_core::starts`].

use gossip_core::consensus::NodeId;
use gossip_core::starts::Starts;

use super::queue::{MILLI, Nanos};
use super::{Event, World};
use crate::faults::Fault;
use crate::fs::SimFs;
use crate::invariants::{Rule, Violation};
use crate::rng::{Rng, Subject};

/// Between two looks for a good moment.
const LOOK: Nanos = 7 * MILLI;

/// Copies of a disk as the newest start found it, and the one before.
#[derive(Debug, Default)]
pub(super) struct Copies {
    newest: Option<(SimFs, Starts)>,
    older: Option<(SimFs, Starts)>,
}

impl World {
    /// Records a process start on disk, before the process sends anything.
    pub(super) fn note_start(&mut self, place: usize) {
        let machine = &mut self.machines[place];
        let mark = Rng::stream(machine.seed, Subject::Step(place as u32, machine.life)).bits();
        machine.starts.begin(mark);
        if self.options.faults.has(Fault::SetBackDisk) {
            machine.copies.older = machine.copies.newest.replace((machine.disk.copy(), machine.starts.clone()));
        }
    }

    /// Power fails everywhere, and one machine comes back with an older disk. The fault waits until the others can
    /// detect it, and until another node lacks an entry that this one helped to commit.
    pub(super) fn set_back(&mut self, number: usize, place: usize) -> bool {
        let took_hold = self.set_back_now(place);
        if !took_hold && self.queue.now() < self.options.storm {
            self.queue.after(LOOK, Event::Strike(number));
        }
        took_hold
    }

    fn set_back_now(&mut self, place: usize) -> bool {
        let (id, newest) = (self.machines[place].id, self.machines[place].starts.own().clone());
        let met = |other: usize| other == place || self.machines[other].starts.knows(id, &newest);
        if !self.may_lose(place) || !(0..self.machines.len()).all(met) {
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
        (machine.starts, machine.set_back) = (starts, true);
        self.forgetful.insert(id);
        true
    }

    /// Whether the receiver accepts messages from the sender. It checks each new start of the sender.
    pub(super) fn takes(&mut self, to: usize, from: usize, node: NodeId) -> bool {
        if self.machines[from].id != node {
            // It has left, and this was on its way.
            return !self.forgetful.contains(&node);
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
            // It was on its way when the disk was set back.
            return false;
        }
        if self.machines[from].set_back {
            self.reach.fault(Fault::SetBackDisk);
            self.notice_set_back(from);
        } else {
            let what = format!("n{} rejects n{}, whose disk is healthy", to + 1, from + 1);
            self.fail(Violation::new(Rule::Stopped, what));
        }
        false
    }

    /// The node learns that its disk is of no use any more.
    pub(super) fn notice_set_back(&mut self, place: usize) {
        self.trace.line(self.queue.now(), || format!("n{} was set back, and stops", place + 1));
        self.kill(place);
        self.replace(place);
    }
}
