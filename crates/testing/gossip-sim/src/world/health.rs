//! Tracks since when each node, and [a majority](gossip_check::quorum) of them, has been healthy.
//!
//! This depends only on the injected faults, and on whether a new node knows that it votes.
//! A link that loses single messages counts as connected. A slow disk counts as healthy, but extends the bounds.

use gossip_check::quorum::{Majorities, Moment, Nodes};

use super::World;
use super::excuses::Excuse;
use super::queue::Nanos;

/// The faults at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Faults {
    healthy: Nodes,
    /// The machines with a slow disk.
    slow: Nodes,
    /// The nodes that count towards no majority, because they are new or are being replaced.
    learners: Nodes,
    /// For each machine, those to which its link is cut, slow or held.
    unreachable: [Nodes; 8],
    has_faulty_link: bool,
    /// For each machine with a slow disk, how long a sync can take.
    sync_times: [Nanos; 8],
}

/// Since when a machine has been healthy, and since when its disk has also been fast.
#[derive(Clone, Copy, Debug, Default)]
struct Since {
    healthy: Option<Nanos>,
    fast: Option<Nanos>,
}

impl Since {
    fn record(&mut self, now: Nanos, is_healthy: bool, is_fast: bool) {
        self.healthy = is_healthy.then(|| self.healthy.unwrap_or(now));
        self.fast = (is_healthy && is_fast).then(|| self.fast.unwrap_or(now));
    }
}

/// The history of the faults, as far as the bounds depend on it.
#[derive(Debug)]
pub(super) struct Health {
    last: Faults,
    /// Each machine's process count at the last event.
    generations: Vec<u32>,
    machines: Vec<Since>,
    majorities: Majorities<Nanos>,
    /// The same, if only machines with a fast disk count.
    fast_majorities: Majorities<Nanos>,
    /// Since when no link has had a fault.
    links_since: Option<Nanos>,
    /// Each change of the injected sync times, with its time.
    sync_times: Vec<(Nanos, [Nanos; 8])>,
}

impl Health {
    pub(super) fn new(nodes: usize) -> Self {
        Health {
            last: Faults::default(),
            generations: vec![0; nodes],
            machines: vec![Since::default(); nodes],
            majorities: Majorities::new(nodes),
            fast_majorities: Majorities::new(nodes),
            links_since: None,
            sync_times: Vec::new(),
        }
    }

    /// Since when one and the same majority has been healthy and connected, with fast disks.
    fn majority_since(&self) -> Option<Nanos> {
        self.fast_majorities.healthy().map(|(_, since)| since).min()
    }

    /// The times from which a delay that began at `began` counts, each with the machines whose disks extend its bound.
    /// The delay must meet all of these bounds, so a slow minority adds nothing.
    pub(super) fn starts(&self, began: Nanos) -> impl Iterator<Item = (Nanos, Nodes)> {
        let with_fast_disks = self.majority_since().map(|since| since.max(began));
        let with_any_disks = self.majorities.healthy().map(move |(set, since)| (since.max(began), set));
        let earlier = with_any_disks.filter(move |(start, _)| with_fast_disks.is_none_or(|fast| *start < fast));

        earlier.chain(with_fast_disks.map(|start| (start, 0)))
    }

    /// The time that this many consecutive syncs can have lost on these machines, between `since` and `now`.
    pub(super) fn disk_time(&self, nodes: Nodes, syncs: u32, since: Nanos, now: Nanos) -> Nanos {
        let mut slow_for = 0;
        let mut longest_sync = 0;
        let mut end = now;

        for (start, sync_times) in self.sync_times.iter().rev() {
            if end <= since {
                break;
            }
            let of_nodes = (0..).zip(sync_times).filter(|(place, _)| nodes >> place & 1 == 1);
            let sync_time = of_nodes.map(|(_, time)| *time).max().unwrap_or(0);
            if sync_time > 0 {
                slow_for += end - since.max(*start);
                longest_sync = sync_time.max(longest_sync);
            }
            end = *start;
        }

        slow_for.min(longest_sync * Nanos::from(syncs))
    }

    /// Since when this machine and a majority have been healthy, while no link had a fault.
    /// The machine's slow disk counts as its fault, unless every majority has one.
    pub(super) fn node_since(&self, place: usize) -> Option<Nanos> {
        let machine = self.machines[place];
        let since = match self.majority_since() {
            Some(majority) => machine.fast?.max(majority),
            None => machine.healthy?.max(self.majorities.healthy().map(|(_, since)| since).min()?),
        };
        Some(since.max(self.links_since?))
    }

    /// Since when no machine and no link has had a fault.
    pub(super) fn faultless_since(&self) -> Option<Nanos> {
        self.machines.iter().try_fold(self.links_since?, |latest, since| Some(latest.max(since.fast?)))
    }

    fn record(&mut self, now: Nanos, faults: Faults) {
        if self.last == faults {
            return;
        }
        if self.last.sync_times != faults.sync_times {
            self.sync_times.push((now, faults.sync_times));
        }
        self.last = faults;

        let Faults { healthy, slow, learners, unreachable, has_faulty_link, .. } = faults;
        for (place, since) in self.machines.iter_mut().enumerate() {
            since.record(now, healthy >> place & 1 == 1, slow >> place & 1 == 0);
        }

        let moment =
            Moment { members: self.machines.len(), healthy_voters: healthy & !learners, unreachable: &unreachable };
        self.majorities.record(now, moment);
        self.fast_majorities.record(now, Moment { healthy_voters: moment.healthy_voters & !slow, ..moment });
        self.links_since = (!has_faulty_link).then(|| self.links_since.unwrap_or(now));
    }
}

impl World {
    /// Records the current faults. Runs after every event.
    pub(super) fn observe_health(&mut self) {
        let mut same_processes = 0;
        let mut faults = Faults::default();

        for (place, machine) in self.machines.iter().enumerate() {
            // A process may be killed and started within one event.
            let is_same =
                std::mem::replace(&mut self.health.generations[place], machine.generation) == machine.generation;
            let is_healthy = is_same && !self.is_excused(Excuse::NodeFault, place);
            let has_no_vote = self.is_excused(Excuse::Replacement, place) || self.is_excused(Excuse::Learner, place);

            same_processes |= Nodes::from(is_same) << place;
            faults.healthy |= Nodes::from(is_healthy) << place;
            faults.slow |= Nodes::from(self.is_excused(Excuse::SlowDisk, place)) << place;
            faults.learners |= Nodes::from(has_no_vote) << place;
            faults.unreachable[place] = self.unreachable_from(place);
            faults.has_faulty_link |= self.is_excused(Excuse::FaultyLink, place);
            faults.sync_times[place] = machine.disk.injected_sync_time();
        }
        if self.is_any_excused(Excuse::WildClock) {
            faults.healthy = 0;
        }

        self.health.record(self.queue.now(), faults);
        self.forget_recovered_disks(same_processes);
    }

    /// The machines to which this one's link is cut, slow or held.
    pub(super) fn unreachable_from(&self, place: usize) -> Nodes {
        let held = self.delays.held_links().filter(|(from, _)| *from == place);
        held.fold(self.net.faulty_links()[place], |nodes, (_, to)| nodes | 1 << to)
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
        let mut faults = Faults { healthy, has_faulty_link: !cut.is_empty(), ..Faults::default() };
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
