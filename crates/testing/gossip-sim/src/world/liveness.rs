//! The liveness phase: the faults of the fault phase end, and a minority of the nodes gets permanent ones.
//!
//! Healing everything would hide a stall that only the return of a node resolves.
//! Here the majority must serve the workers and finish every run without that help.
//! The idea comes from the liveness mode of TigerBeetle's simulator.

use std::collections::BTreeSet;

use gossip_core::consensus::Role;

use super::{Event, World};
use crate::faults::Fault;
use crate::faults::permanent::Failure;
use crate::faults::schedule::{Action, Planned, Target};
use crate::time::TRUE_RATE;

/// The state of the liveness phase.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    is_active: bool,
    /// The machines that have a permanent fault.
    faulty: BTreeSet<usize>,
    /// The machines whose process must not start.
    crashed: BTreeSet<usize>,
}

impl Liveness {
    pub(super) fn is_active(&self) -> bool {
        self.is_active
    }

    pub(super) fn has_faults(&self) -> bool {
        !self.faulty.is_empty()
    }

    pub(super) fn has_crashed(&self, place: usize) -> bool {
        self.crashed.contains(&place)
    }
}

impl World {
    /// Schedules the liveness phase and the first probe write, if the run is in liveness mode.
    pub(super) fn plan_liveness(&mut self) {
        if self.options.liveness {
            self.queue.at(self.options.fault_phase, Event::Liveness);
            self.queue.after(0, Event::Probe);
        }
    }

    /// Ends all faults, and corrects the nodes' clocks that are beyond the drift margin.
    pub(super) fn begin_liveness(&mut self) {
        self.trace.line(self.queue.now(), || "LIVENESS: faults end, and new ones are permanent".to_owned());
        self.end_all_faults();
        self.liveness.is_active = true;
        for place in 0..self.machines.len() {
            if self.machines[place].clock.is_wild() {
                let action = Action::Rate(Target::Node(place), TRUE_RATE);
                self.start_machine_fault(place, &action);
                self.record_fault(
                    &Planned { at: self.queue.now(), lasts: 0, fault: Fault::WildRate, action },
                    Some(place),
                );
            }
        }
    }

    /// The machine for permanent fault `number`: its target, or a member of the minority if that is already complete.
    pub(super) fn admit_to_minority(&mut self, number: usize, target: Target, failure: Failure) -> usize {
        let nodes = self.machines.len();
        let wanted = match target {
            Target::Node(place) => place,
            Target::Leader => self.leader().unwrap_or(number % nodes),
        };
        let is_outside = |place: &usize| self.liveness.faulty.contains(place) || self.needs_replacement(*place);
        let mut minority: Vec<usize> = (0..nodes).filter(is_outside).collect();
        // A promotion that only the leader knows of does not give the majority another vote.
        let learners = (0..nodes).filter(|place| !is_outside(place) && self.is_learner(*place));
        let largest = (nodes - 1) / 2;
        minority.extend(learners.take(largest.saturating_sub(minority.len())));
        let fits = minority.contains(&wanted) || minority.len() < largest;
        let place = if fits { wanted } else { minority[number % minority.len()] };
        self.liveness.faulty.insert(place);
        if failure == Failure::Crash {
            self.liveness.crashed.insert(place);
        }
        place
    }

    pub(super) fn is_learner(&self, place: usize) -> bool {
        self.status(place).is_some_and(|status| status.role == Role::Learner)
    }

    /// Cuts or restores the links of fault `number`, and schedules the opposite.
    pub(super) fn flap(&mut self, number: usize, cut: bool) {
        if let Action::Flap { links, down, up } = &self.schedule[number].action
            && self.liveness.is_active
        {
            self.net.cut(links, Fault::FlappingLink, cut);
            self.queue.after(if cut { *down } else { *up }, Event::Flap { number, cut: !cut });
        }
    }
}
