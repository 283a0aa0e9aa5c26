//! Starts and ends the scheduled faults.

use gossip_core::consensus::Change;

use super::queue::{MILLI, SECOND};
use super::request::Request;
use super::{Event, World};
use crate::faults::Fault;
use crate::faults::schedule::{Action, Planned, Target};

impl World {
    pub(super) fn start_fault(&mut self, number: usize) {
        let is_late = self.liveness.is_active() && self.schedule[number].at <= self.options.fault_phase;
        if self.finish.is_some() || is_late {
            return;
        }

        if let Action::Permanent(target, failure) = self.schedule[number].action {
            let place = self.admit_to_minority(number, target, failure);
            self.schedule[number].action = failure.action(place, &self.options);
        }
        let planned = self.schedule[number].clone();
        let now = self.queue.now();
        self.trace.mark(now, 0x700 | number as u64);
        let place = self.target_node(&planned.action);
        self.fault_targets[number] = place;

        let took_effect = self.apply_fault(number, &planned, place);
        if !took_effect {
            // A machine keeps its new clock rate for its next process, so the history checker must know the rate.
            if matches!(planned.action, Action::Rate(..)) {
                self.record_fault(&planned, place);
            }
            if let Some(place) = place.filter(|place| self.machines[*place].process.is_none()) {
                let node = place + 1;
                self.trace.line(now, || format!("n{node} is down, so #{number} {planned} gets no scheduled end"));
            }
            return;
        }

        if let (Action::Pause(_), Some(place)) = (&planned.action, place) {
            self.delays.expect_resume(place, now + planned.lasts);
        }
        self.mark_fault(planned.fault);
        self.trace.line(now, || format!("FAULT #{number} {planned}{}", describe_target(place)));
        self.record_fault(&planned, place);
        self.queue.after(planned.lasts, Event::FaultEnd(number));
    }

    /// Returns whether the fault has taken effect. A triggered fault has not, because it waits for its trigger.
    fn apply_fault(&mut self, number: usize, planned: &Planned, place: Option<usize>) -> bool {
        let now = self.queue.now();

        match &planned.action {
            Action::Cut(links) => self.net.cut(links, planned.fault, true),
            Action::Slow(links, slowness) => self.net.slow(links, *slowness),
            Action::Narrow(rate) => self.net.capacity.narrow(Some(*rate)),
            Action::Distant(latency) => self.net.capacity.set_latency(*latency, now),
            Action::LoseEntries(links) => self.net.lose_entries(links),
            Action::Hold(links) => self.delays.hold(links),
            Action::Flap { .. } => self.flap(number, true),
            Action::CutWorker(worker) => self.net.cut_worker(*worker, true),
            Action::WorkerRate(worker, rate) => self.workers[*worker].clock.set_rate(now, *rate),
            Action::PauseWorker(worker) => self.workers[*worker].stop(now),
            Action::Triggered(triggered) => {
                self.delays.arm(triggered.trigger, number);
                return false;
            }
            Action::KillAll => {
                let any_running = self.machines.iter().any(|machine| machine.process.is_some());
                (0..self.machines.len()).for_each(|place| self.kill(place));
                return any_running;
            }
            Action::SetBack(place) => return self.set_back(number, *place),
            Action::Replace(place) => return self.replace_if_safe(*place),
            Action::Transfer(place) => return self.transfer(*place),
            Action::Nothing => return false,
            action => return place.is_some_and(|place| self.start_machine_fault(place, action)),
        }
        true
    }

    /// Coverage counts only faults that had an effect. Most faults are therefore counted later,
    /// when a message is dropped or a sync is delayed. This counts those that take effect immediately.
    fn mark_fault(&mut self, fault: Fault) {
        let is_immediate =
            matches!(fault, Fault::Crash | Fault::KillAll | Fault::NodeRate | Fault::WorkerRate | Fault::WildRate);
        if is_immediate {
            self.reach.fault(fault);
        }
    }

    fn target_node(&self, action: &Action) -> Option<usize> {
        let target = match action {
            Action::SlowSync(target, _)
            | Action::HangDisk(target)
            | Action::FailSync(target)
            | Action::FillDisk(target)
            | Action::FlipBit(target)
            | Action::JumpWall(target, _)
            | Action::Rate(target, _)
            | Action::Kill { target, .. }
            | Action::Pause(target) => *target,
            _ => return None,
        };
        match target {
            Target::Node(place) => Some(place),
            Target::Leader => self.leader(),
        }
    }

    pub(super) fn start_machine_fault(&mut self, place: usize, action: &Action) -> bool {
        let now = self.queue.now();
        let is_running = self.machines[place].process.is_some();

        match action {
            Action::SlowSync(_, slowness) => self.machines[place].disk.set_slowness(*slowness),
            Action::HangDisk(_) => self.machines[place].disk.set_hung(true),
            Action::FailSync(_) => self.machines[place].disk.fail_next_sync(),
            Action::FillDisk(_) => self.machines[place].disk.set_full(true),
            Action::FlipBit(_) => return self.flip_bit(place),
            Action::JumpWall(_, by) => self.machines[place].clock.jump_wall(*by),
            Action::Rate(_, rate) => {
                self.machines[place].clock.set_rate(now, *rate);
                if let Some(process) = &mut self.machines[place].process {
                    process.wake = super::queue::Nanos::MAX;
                }
                self.plan_wake(place);
                self.replan_gossip(place);
            }
            Action::Kill { after: None, .. } => self.kill(place),
            Action::Kill { after, .. } => {
                let Some(process) = &mut self.machines[place].process else { return false };
                process.outputs_until_crash = *after;
            }
            Action::Pause(target) => {
                let fault = if *target == Target::Leader { Fault::PauseLeader } else { Fault::PauseNode };
                return self.pause(place, fault);
            }
            _ => return false,
        }
        is_running
    }

    /// Whether a majority keeps its data if this node loses its data.
    pub(super) fn may_lose(&self, place: usize) -> bool {
        let any_damaged = self.machines.iter().any(|m| m.disk.is_damaged() || m.retired || m.set_back);
        // A node may not have applied the entry that adds the newest voter yet, or may lose it in a crash.
        // In that node's view, the damaged node may hold half of all votes.
        let up_to_date = self.machines.iter().filter_map(|machine| machine.process.as_ref());
        let up_to_date = up_to_date.filter(|process| process.group.status().applied >= self.settled_at).count();
        !any_damaged
            && self.replacement.is_none()
            && up_to_date == self.machines.len()
            && self.machines[place].process.is_some()
    }

    fn flip_bit(&mut self, place: usize) -> bool {
        if !self.may_lose(place) {
            return false;
        }
        self.kill(place);
        if !self.machines[place].disk.spoil() {
            self.start(place);
            return false;
        }
        true
    }

    pub(super) fn end_fault(&mut self, number: usize) {
        let planned = self.schedule[number].clone();
        let now = self.queue.now();
        if self.finish.is_some() || self.liveness.is_active() {
            return;
        }

        let place = self.fault_targets[number];
        match (&planned.action, place) {
            (Action::Cut(links), _) => self.net.cut(links, planned.fault, false),
            (Action::Slow(links, _), _) => self.net.slow(links, 1),
            (Action::Narrow(_), _) => self.net.capacity.narrow(None),
            (Action::Distant(_), _) => self.net.capacity.set_latency(0, now),
            (Action::Hold(links), _) => {
                if !self.release_burst(number, links) {
                    return;
                }
            }
            (Action::CutWorker(worker), _) => self.net.cut_worker(*worker, false),
            (Action::PauseWorker(worker), _) => self.resume_worker(*worker),
            (Action::KillAll | Action::SetBack(_), _) => (0..self.machines.len()).for_each(|place| self.start(place)),
            (Action::SlowSync(..), Some(place)) => self.machines[place].disk.set_slowness(1),
            (Action::HangDisk(_), Some(place)) => self.machines[place].disk.set_hung(false),
            (Action::FillDisk(_), Some(place)) => {
                self.machines[place].disk.set_full(false);
                self.start(place);
            }
            (Action::Kill { .. } | Action::FlipBit(_), Some(place)) => {
                if let Some(process) = &mut self.machines[place].process {
                    process.outputs_until_crash = None;
                }
                self.start(place);
            }
            (Action::Pause(_), Some(place)) => self.resume(place),
            _ => return,
        }

        self.trace.line(now, || format!("END   #{number} {}{}", planned.fault.name(), describe_target(place)));
        self.record_fault_end(&planned);
    }

    /// Ends every fault of the network, the disks and the processes. Clocks keep their rates.
    pub(super) fn end_all_faults(&mut self) {
        self.net.heal(self.queue.now());
        self.release_all();
        for place in 0..self.machines.len() {
            self.machines[place].disk.heal();
            if let Some(process) = &mut self.machines[place].process {
                process.outputs_until_crash = None;
            }
            self.resume(place);
            self.start(place);
        }
        (0..self.workers.len()).for_each(|worker| self.resume_worker(worker));
    }

    /// Asks the leader to transfer leadership to the node with this index.
    fn transfer(&mut self, place: usize) -> bool {
        let Some(leader) = self.leader() else { return false };
        let to = (place != leader).then(|| self.machines[place].name.clone());
        let caller = self.next_attempt(self.options.workers);
        self.transfers.insert(caller.attempt);
        self.stability.disturb(self.queue.now());
        self.send(leader, caller, Request::Change(Change::TransferLeader { to }), 2 * SECOND, MILLI);
        true
    }
}

fn describe_target(place: Option<usize>) -> String {
    place.map(|place| format!(" on n{}", place + 1)).unwrap_or_default()
}
