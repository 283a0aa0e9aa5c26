//! The upgrade: each node is started from the next build while the load runs, one after the other, and one of them may go back first.
//!
//! A build is what it knows: the level of its formats and rules ([`gossip_core::level`]).

use gossip_core::consensus::Input;
use gossip_core::level::Level as Known;

use super::queue::{MILLI, Nanos};
use super::{Event, World};
use crate::faults::options::Builds;
use crate::rng::{Rng, Subject};

/// From the end of the old process to the start of the new one.
const CHANGE: Nanos = 150 * MILLI;

impl Builds {
    /// What every node knows at the beginning.
    pub(super) fn first(self) -> Known {
        if self == Builds::New { Known::NEWEST } else { Known::default() }
    }

    /// What every node knows at the end.
    pub(super) fn last(self) -> Known {
        if self == Builds::Old { Known::default() } else { Known::NEWEST }
    }
}

impl World {
    /// Says when which machine gets another build.
    pub(super) fn plan_upgrade(&mut self) {
        if self.options.builds != Builds::Upgraded {
            return;
        }
        let mut rng = Rng::stream(self.options.seed, Subject::Upgrade);
        let mut places: Vec<usize> = (0..self.machines.len()).collect();
        rng.shuffle(&mut places);
        let mut steps: Vec<(usize, Known)> = places.iter().map(|&place| (place, Known::NEWEST)).collect();
        if rng.chance(500_000) {
            // While the others have the old build the level cannot have risen: the way back is open.
            steps.insert(1, (places[0], Known::default()));
            steps.push((places[0], Known::NEWEST));
        }
        let gap = self.options.storm / (steps.len() as u64 + 1);
        for (step, (place, build)) in (0..).zip(steps) {
            self.queue.at(step * gap + rng.within(0, gap / 2), Event::Install { place, build });
        }
    }

    /// Starts a node anew, from another build.
    pub(super) fn install(&mut self, place: usize, build: Known) {
        // A machine that was replaced meanwhile has the newest one already, and keeps it.
        if self.finish.is_some() || self.replacement.is_some_and(|replacement| replacement.is_of(place)) {
            return;
        }
        // Replacing the nodes with the old build lets the level rise, and then there is no way back.
        let replaced = self.replacement.is_some() || self.places.len() > self.options.nodes + 1;
        if replaced && build < self.machines[place].build {
            return;
        }
        self.change_build(place, build);
    }

    fn change_build(&mut self, place: usize, build: Known) {
        if self.machines[place].build == build {
            return;
        }
        self.machines[place].build = build;
        self.trace.line(self.queue.now(), || format!("n{} gets the build of level {build}", place + 1));
        if self.machines[place].process.is_some() {
            self.kill(place);
            self.queue.after(CHANGE, Event::Start { place });
        }
    }

    /// Upgrades the nodes that still run the old build.
    pub(super) fn finish_upgrade(&mut self) {
        let last = self.options.builds.last();
        (0..self.machines.len()).for_each(|place| self.change_build(place, last));
    }

    /// A new connection first announces its build. A paused process gets that when it resumes.
    pub(super) fn introduce(&mut self, from: usize, to: usize) {
        let (node, build) = (self.machines[from].id, self.machines[from].build);
        let Some(process) = self.machines[to].process.as_mut().filter(|process| process.stopped.is_none()) else {
            return;
        };
        if process.peer_builds.insert(node, build).unwrap_or_default() != build {
            self.input(to, Input::Level(node, build));
        }
    }
}
