//! Plans the life of a cluster that one node founds: it grows, shrinks, and loses disks.
//!
//! The changes are planned after the other faults of a list, and overlap them. A change may then fail, so a step names
//! the size that the cluster must reach, and is repeated when the other fault has ended.

use std::ops::Range;

use gossip_check::faults::{Effect, Fault, starts};

use super::{Action, FaultTarget, Schedule, Step};
use crate::rng::Stream;

/// The node that founds the cluster.
const FOUNDER: usize = 0;
/// The smallest cluster that keeps a majority if one disk is lost.
pub(super) const MIN_NODES: usize = 3;

/// The shortest and the longest time between two changes.
const PAUSE_MS: [u64; 2] = [700, 2_000];
/// The shortest and the longest time for which a wiped node is cut off. Every client gets to ask it meanwhile.
const CUT_OFF_MS: [u64; 2] = [4_000, 6_000];
/// The longest time, without other faults, from the first addition to the first removal.
pub(super) const OPENING_MS: u64 = 3 * PAUSE_MS[1] + CUT_OFF_MS[1];

/// A step of the nemesis `reconfigure`. If `first` is not eligible when the step runs, the next eligible node is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds nodes one by one.
    Add {
        /// The number of members to reach.
        size: usize,
        /// The node to begin with.
        first: FaultTarget,
    },
    /// Removes members one by one, and wipes them.
    Remove {
        /// The number of members to reach.
        size: usize,
        /// The node to begin with.
        first: FaultTarget,
    },
    /// Kills one member, and deletes its data.
    Wipe {
        /// The node to wipe.
        first: FaultTarget,
        /// When and how it starts on the empty folder.
        start: EmptyStart,
    },
    /// Replaces the wiped member.
    Replace,
}

/// When and how a wiped node starts. In all cases but the first, it starts before it is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EmptyStart {
    /// After `gossipctl replace`.
    AfterReplace,
    /// With all its links.
    Connected,
    /// It reaches its peers, but they cannot reach it.
    Deaf,
    /// Only clients reach it.
    Isolated,
}

impl EmptyStart {
    pub(super) const ALL: [EmptyStart; 4] =
        [EmptyStart::AfterReplace, EmptyStart::Connected, EmptyStart::Deaf, EmptyStart::Isolated];
    const CUT_OFF: [EmptyStart; 2] = [EmptyStart::Deaf, EmptyStart::Isolated];

    /// The keyword in a schedule.
    pub(super) fn name(self) -> &'static str {
        match self {
            EmptyStart::AfterReplace => "after-replace",
            EmptyStart::Connected => "connected",
            EmptyStart::Deaf => "deaf",
            EmptyStart::Isolated => "isolated",
        }
    }
}

impl Change {
    pub(super) fn f(self) -> &'static str {
        match self {
            Change::Add { .. } => Fault::RemoveNode.stop(),
            Change::Remove { .. } => Fault::RemoveNode.start(),
            Change::Wipe { .. } => Fault::WipeNode.start(),
            Change::Replace => Fault::WipeNode.stop(),
        }
    }
}

/// The changes of a cluster of up to `nodes` nodes. The `others` must end [`OPENING_MS`] before the period does.
pub(super) fn steps(seed: u64, nodes: usize, period: Range<u64>, others: &Schedule) -> Vec<Step> {
    let rng = Stream::new(seed, "reconfigure");
    let mut life = Life { rng, nodes, size: 1, at: period.start, busy: busy_periods(others), steps: Vec::new() };

    // The founder loses its disk before any removal can take its `--peers` away.
    life.resize(MIN_NODES);
    life.at = life.next_calm(life.at);
    let start = *life.rng.pick(&EmptyStart::CUT_OFF);
    life.wipe_and_replace(FaultTarget::Node(FOUNDER), start);

    let mut round = 0_u64;
    while life.at <= period.end {
        let is_extreme = round.is_multiple_of(2);
        let smallest = if is_extreme { 1 } else { life.draw_size(1, life.size - 1) };
        life.resize(smallest);
        let largest = if is_extreme { nodes } else { life.draw_size(MIN_NODES.max(smallest + 1), nodes) };
        life.resize(largest);

        let victim = life.victim();
        let start = *life.rng.pick(&EmptyStart::ALL);
        life.wipe_and_replace(victim, start);
        round += 1;
    }

    // The final healing finishes what is open.
    life.steps.retain(|step| step.at_ms <= period.end);
    life.steps
}

/// The periods in which another fault can keep a change from being committed.
fn busy_periods(others: &Schedule) -> Vec<Range<u64>> {
    let delays_commits = |f: &str| starts(f, &Effect::DISCONNECTING) || starts(f, &[Effect::SlowsSyncs]);
    let period = |(end, begin): (&Step, Option<usize>)| {
        let begin = &others.steps[begin?];
        delays_commits(begin.action.f()).then_some(begin.at_ms..end.at_ms)
    };
    others.steps.iter().zip(others.beginnings()).filter_map(period).collect()
}

/// The changes that are being planned.
struct Life {
    rng: Stream,
    nodes: usize,
    /// The number of members after the steps so far.
    size: usize,
    /// When the next step is due.
    at: u64,
    busy: Vec<Range<u64>>,
    steps: Vec<Step>,
}

impl Life {
    fn draw_size(&mut self, least: usize, most: usize) -> usize {
        self.rng.between(least as u64, most as u64) as usize
    }

    fn any_node(&mut self) -> usize {
        self.rng.below(self.nodes as u64) as usize
    }

    /// The founder, the leader and any node are equally likely.
    fn victim(&mut self) -> FaultTarget {
        let node = self.any_node();
        *self.rng.pick(&[FaultTarget::Node(FOUNDER), FaultTarget::Leader(node), FaultTarget::Node(node)])
    }

    /// The first moment from `at` on without another fault.
    fn next_calm(&self, mut at: u64) -> u64 {
        while let Some(period) = self.busy.iter().find(|period| period.contains(&at)) {
            at = period.end;
        }
        at
    }

    fn step(&mut self, change: Change, [shortest, longest]: [u64; 2]) {
        self.steps.push(Step { at_ms: self.at, action: Action::Reconfigure(change) });
        self.at += self.rng.between(shortest, longest);
    }

    /// A change of another kind needs this one to be finished, so it is repeated if another fault overlaps it.
    fn last_step(&mut self, change: Change) {
        let calm = self.next_calm(self.at);
        if calm > self.at {
            self.steps.push(Step { at_ms: self.at, action: Action::Reconfigure(change) });
            self.at = calm;
        }
        self.step(change, PAUSE_MS);
    }

    fn resize(&mut self, wanted: usize) {
        while self.size != wanted {
            let change = if self.size < wanted {
                self.size += 1;
                Change::Add { size: self.size, first: FaultTarget::Node(self.any_node()) }
            } else {
                self.size -= 1;
                Change::Remove { size: self.size, first: self.victim() }
            };
            if self.size == wanted {
                self.last_step(change);
            } else {
                self.step(change, PAUSE_MS);
            }
        }
    }

    fn wipe_and_replace(&mut self, first: FaultTarget, start: EmptyStart) {
        let length = if EmptyStart::CUT_OFF.contains(&start) { CUT_OFF_MS } else { PAUSE_MS };
        self.step(Change::Wipe { first, start }, length);
        self.last_step(Change::Replace);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{Nemesis, Planner, Shape};

    const SHAPE: Shape = Shape { nodes: 5, workers: 10, time_limit_ms: 60_000, lease_ms: 2_000 };

    fn with_kills_and_partitions() -> Nemesis {
        Nemesis::turns(&[Nemesis::Reconfigure, Nemesis::KillRandomNode, Nemesis::PartitionRandomHalves])
    }

    fn changes(schedule: &Schedule) -> Vec<(u64, Change)> {
        let change = |step: &Step| match step.action {
            Action::Reconfigure(change) => Some((step.at_ms, change)),
            _ => None,
        };
        schedule.steps.iter().filter_map(change).collect()
    }

    #[test]
    fn the_shortest_run_wipes_the_founder_of_three_nodes_and_has_every_kind_of_step() {
        for nemesis in [Nemesis::Reconfigure, with_kills_and_partitions()] {
            for seed in 0..400 {
                let planner = Planner { overlap: seed & 1 != 0, long_faults: seed & 2 != 0, ..Planner::default() };
                let time_limit_ms = planner.cycle_ms(nemesis, SHAPE.lease_ms) + 10_000 * (seed % 3);
                let nodes = if seed & 4 == 0 { 3 } else { 5 };
                let schedule = planner.build(nemesis, seed, Shape { nodes, time_limit_ms, ..SHAPE });
                assert_eq!(schedule.nemesis(), nemesis, "{seed}");
                assert!(schedule.steps.iter().all(|step| step.at_ms <= time_limit_ms), "{seed}");

                let changes = changes(&schedule);
                let wipe = changes.iter().position(|(_, change)| !matches!(change, Change::Add { .. })).unwrap();
                let [
                    (_, Change::Add { size: 3, .. }),
                    (wiped, Change::Wipe { first: FaultTarget::Node(FOUNDER), start }),
                    (replaced, Change::Replace),
                ] = changes[wipe - 1..=wipe + 1]
                else {
                    panic!("{seed}: {changes:?}");
                };
                assert!(EmptyStart::CUT_OFF.contains(&start), "{seed}");
                assert!(replaced - wiped >= CUT_OFF_MS[0], "{seed}");
                assert!(changes.iter().any(|(_, change)| matches!(change, Change::Remove { .. })), "{seed}");
            }
        }
    }

    #[test]
    fn a_default_run_has_every_size_and_wipes_only_beside_a_majority() {
        for seed in 0..50 {
            let mut sizes = Vec::new();
            for (_, change) in changes(&Planner::default().build(Nemesis::Reconfigure, seed, SHAPE)) {
                match change {
                    Change::Add { size, .. } | Change::Remove { size, .. } => sizes.push(size),
                    Change::Wipe { .. } | Change::Replace => assert!(sizes.last() >= Some(&MIN_NODES), "{seed}"),
                }
            }
            assert!(sizes.windows(2).all(|pair| pair[0].abs_diff(pair[1]) == 1), "{seed}: {sizes:?}");
            assert!((1..=5).all(|size| sizes.contains(&size)), "{seed}: {sizes:?}");
        }
    }

    #[test]
    fn a_change_that_overlaps_another_fault_is_finished_before_one_of_another_kind() {
        let mut overlapping = 0;
        for seed in 0..50 {
            let schedule = Planner::default().build(with_kills_and_partitions(), seed, SHAPE);
            let mut others = schedule.clone();
            others.steps.retain(|step| !matches!(step.action, Action::Reconfigure(_)));
            let busy = busy_periods(&others);
            for pair in changes(&schedule).windows(2) {
                let [(at, change), (_, next)] = *pair else { unreachable!() };
                if busy.iter().any(|period| period.contains(&at)) && !matches!(change, Change::Wipe { .. }) {
                    overlapping += 1;
                    assert_eq!(change.f(), next.f(), "{seed}");
                }
            }
        }
        assert!(overlapping > 100, "{overlapping}");
    }
}
