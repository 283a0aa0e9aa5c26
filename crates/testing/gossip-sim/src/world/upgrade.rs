//! A rolling upgrade under load. One node may be rolled back first.
//!
//! A build is represented by the highest [cluster level](gossip_core::level) (format version) that it supports.

use gossip_core::consensus::Input;
use gossip_core::level::Level as ClusterLevel;

use super::queue::{MILLI, Nanos};
use super::{Event, World};
use crate::faults::options::Builds;
use crate::subject::Subject;

/// The delay between stopping the old process and starting the new one.
const RESTART_DELAY: Nanos = 150 * MILLI;

impl Builds {
    /// The cluster level that every node supports at the start.
    pub(super) fn first(self) -> ClusterLevel {
        if self == Builds::New { ClusterLevel::NEWEST } else { ClusterLevel::default() }
    }

    /// The cluster level that every node supports at the end.
    pub(super) fn last(self) -> ClusterLevel {
        if self == Builds::Old { ClusterLevel::default() } else { ClusterLevel::NEWEST }
    }
}

impl World {
    /// Schedules each machine's change of build.
    pub(super) fn plan_upgrade(&mut self) {
        if self.options.builds != Builds::Upgraded {
            return;
        }
        let mut rng = Subject::Upgrade.stream(self.options.seed);
        let mut places: Vec<usize> = (0..self.machines.len()).collect();
        rng.shuffle(&mut places);
        let mut steps: Vec<(usize, ClusterLevel)> = places.iter().map(|&place| (place, ClusterLevel::NEWEST)).collect();
        if rng.chance_ppm(500_000) {
            // The cluster level cannot rise while the other nodes run the old build, so a rollback is possible.
            steps.insert(1, (places[0], ClusterLevel::default()));
            steps.push((places[0], ClusterLevel::NEWEST));
        }
        let gap = self.options.fault_phase / (steps.len() as u64 + 1);
        for (step, (place, build)) in (0..).zip(steps) {
            self.queue.at(step * gap + rng.between(0, gap / 2), Event::Install { place, build });
        }
    }

    /// Restarts a node with another build.
    pub(super) fn install(&mut self, place: usize, build: ClusterLevel) {
        // A machine that was replaced meanwhile already has the newest build, and keeps it.
        if self.finish.is_some() || self.replacement.is_some_and(|replacement| replacement.is_of(place)) {
            return;
        }
        // Replacing the nodes that run the old build lets the cluster level rise, which rules out a rollback.
        let replaced = self.replacement.is_some() || self.places.len() > self.options.nodes + 1;
        if replaced && build < self.machines[place].build {
            return;
        }
        self.change_build(place, build);
    }

    fn change_build(&mut self, place: usize, build: ClusterLevel) {
        if self.machines[place].build == build {
            return;
        }
        self.machines[place].build = build;
        self.trace.line(self.queue.now(), || {
            format!("n{} switches to the build that supports cluster level {build}", place + 1)
        });
        if self.machines[place].process.is_some() {
            self.kill(place);
            self.queue.after(RESTART_DELAY, Event::Start { place });
        }
    }

    /// Upgrades the nodes that still run the old build.
    pub(super) fn finish_upgrade(&mut self) {
        let last = self.options.builds.last();
        (0..self.machines.len()).for_each(|place| self.change_build(place, last));
    }

    /// On a new connection, the sender first announces its build.
    /// A paused process receives the announcement when it resumes.
    pub(super) fn introduce(&mut self, from: usize, to: usize) {
        let node = self.machines[from].id;
        let build = self.machines[from].build;
        let Some(process) = self.machines[to].process.as_mut().filter(|process| process.stopped.is_none()) else {
            return;
        };
        if process.peer_builds.insert(node, build).unwrap_or_default() != build {
            self.input(to, Input::Level(node, build));
        }
    }
}
