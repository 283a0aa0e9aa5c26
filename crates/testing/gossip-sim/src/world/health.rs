//! Tracks since when a majority of the nodes has been healthy and connected, which is the condition of A1 to A4.
//!
//! This depends only on the injected faults, and on whether a new node knows that it votes.
//! A link that loses single messages counts as connected.

use super::World;
use super::queue::Nanos;

/// A set of machines, with one bit per index.
type Nodes = u32;

/// The faults at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Faults {
    healthy: Nodes,
    /// The new nodes that do not know that they vote. They count towards no majority, but must catch up like others.
    learners: Nodes,
    /// For each machine, those to which its link is cut, slow or held.
    unreachable: [Nodes; 8],
}

/// The history of the faults, as far as the bounds depend on it.
#[derive(Debug)]
pub(super) struct Health {
    last: Faults,
    /// Each machine's process count at the last event.
    generations: Vec<u32>,
    /// Since when each machine has been healthy.
    machines_since: Vec<Option<Nanos>>,
    /// Each smallest majority, and since when it has been healthy and connected.
    majorities: Vec<(Nodes, Option<Nanos>)>,
    /// Since when no link has had a fault.
    links_since: Option<Nanos>,
}

impl Health {
    pub(super) fn new(nodes: usize) -> Self {
        let majorities = (0..1 << nodes).filter(|set: &Nodes| set.count_ones() as usize == nodes / 2 + 1);
        Health {
            last: Faults::default(),
            generations: vec![0; nodes],
            machines_since: vec![None; nodes],
            majorities: majorities.map(|set| (set, None)).collect(),
            links_since: None,
        }
    }

    /// Since when one and the same majority has been healthy and connected.
    pub(super) fn majority_since(&self) -> Option<Nanos> {
        self.majorities.iter().filter_map(|(_, since)| *since).min()
    }

    /// Since when this machine and such a majority have been healthy, while no link had a fault.
    pub(super) fn node_since(&self, place: usize) -> Option<Nanos> {
        Some(self.machines_since[place]?.max(self.majority_since()?).max(self.links_since?))
    }

    /// Since when no machine and no link has had a fault.
    pub(super) fn faultless_since(&self) -> Option<Nanos> {
        self.machines_since.iter().try_fold(self.links_since?, |latest, since| Some(latest.max((*since)?)))
    }

    fn record(&mut self, now: Nanos, faults: Faults) {
        if self.last == faults {
            return;
        }
        self.last = faults;
        let Faults { healthy, learners, unreachable } = faults;
        for (place, since) in self.machines_since.iter_mut().enumerate() {
            *since = (healthy >> place & 1 == 1).then(|| since.unwrap_or(now));
        }

        let voters = healthy & !learners;
        for (set, since) in &mut self.majorities {
            let is_connected = (0..).zip(unreachable).all(|(from, to)| *set >> from & 1 == 0 || *set & to == 0);
            *since = (*set & voters == *set && is_connected).then(|| since.unwrap_or(now));
        }
        self.links_since = unreachable.iter().all(|to| *to == 0).then(|| self.links_since.unwrap_or(now));
    }
}

impl World {
    /// Records the current faults. Runs after every event.
    pub(super) fn observe_health(&mut self) {
        let mut faults = Faults { unreachable: self.net.faulty_links(), ..Faults::default() };
        self.delays.held_links().for_each(|(from, to)| faults.unreachable[from] |= 1 << to);
        for (place, machine) in self.machines.iter().enumerate() {
            // A process may be killed and started within one event.
            let is_same =
                std::mem::replace(&mut self.health.generations[place], machine.generation) == machine.generation;
            let is_healthy = is_same && machine.is_up() && machine.disk.is_healthy() && !self.needs_replacement(place);
            faults.healthy |= Nodes::from(is_healthy) << place;

            let is_new = machine.id as usize > self.machines.len();
            faults.learners |= Nodes::from(is_new && self.is_learner(place)) << place;
        }
        // A leader whose clock is beyond the margin does not have the default timeouts, and any node may be the leader.
        if self.machines.iter().any(|machine| machine.clock.is_wild()) {
            faults.healthy = 0;
        }
        self.health.record(self.queue.now(), faults);
    }

    /// Whether this directed link delivers messages.
    pub(super) fn is_open(&self, from: usize, to: usize) -> bool {
        !self.net.is_cut(from, to) && !self.delays.is_held((from, to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(healthy: Nodes, cut: &[(usize, usize)]) -> Faults {
        let mut faults = Faults { healthy, ..Faults::default() };
        cut.iter().for_each(|&(from, to)| faults.unreachable[from] |= 1 << to);
        faults
    }

    #[test]
    fn time_counts_while_the_same_majority_is_healthy_and_connected() {
        let mut health = Health::new(3);
        health.record(1, faults(0b011, &[]));
        health.record(2, faults(0b111, &[]));
        assert_eq!((health.majority_since(), health.node_since(2)), (Some(1), Some(2)));
        health.record(3, faults(0b111, &[(0, 1)]));
        assert_eq!((health.majority_since(), health.node_since(2)), (Some(2), None));
        health.record(4, faults(0b011, &[(0, 1)]));
        assert_eq!(health.majority_since(), None);
        health.record(5, faults(0b011, &[]));
        assert_eq!((health.majority_since(), health.node_since(0), health.node_since(2)), (Some(5), Some(5), None));
    }

    #[test]
    fn a_learner_must_catch_up_but_completes_no_majority() {
        let mut health = Health::new(3);
        health.record(1, Faults { learners: 0b100, ..faults(0b110, &[]) });
        assert_eq!((health.majority_since(), health.node_since(2)), (None, None));

        health.record(2, Faults { learners: 0b100, ..faults(0b111, &[]) });
        assert_eq!((health.node_since(2), health.faultless_since()), (Some(2), Some(2)));
    }
}
