//! Schedules each kind of fault independently, so that faults of different kinds overlap.
//!
//! Each kind has a *track*: a sequence of faults with its own random stream. Faults that would undo each other, such as
//! two partitions, share a track. Nothing preserves a majority, so the cluster sometimes loses it for a while. Only
//! membership changes wait for a moment at which the cluster can commit them, and custom steps with effects for one at
//! which all nodes run.

use std::collections::BTreeMap;
use std::ops::Range;

use super::build::{LONG_FAULT_MS, Plan, Shape};
use super::nemeses::Track;
use super::{Action, Nemesis, PartitionShape, Planner, Schedule, Step};
use crate::rng::Stream;

/// A `combined` run of this length gets a long fault even if none was requested.
const LONG_RUN_MS: u64 = 120_000;
/// The time allowed for a leader election before a membership change.
const ELECTION_MS: u64 = 1_000;
/// The percentage of faults that are extended. It is low, so that the cluster usually has a majority.
const EXTENDED_PERCENT: u64 = 15;

impl Track {
    /// The name of the track's random stream. Stored seeds depend on these names.
    fn stream(self, seed: u64) -> Stream {
        let name = match self {
            Track::Links => "links",
            Track::Kills => "kills",
            Track::Pauses => "pauses",
            Track::Clocks => "clocks",
            Track::Clients => "clients",
            Track::Disks => "disks",
            Track::Custom => "custom",
            Track::Members => "members",
        };
        Stream::new(seed, &format!("track-{name}"))
    }
}

/// One fault that a track can inject.
#[derive(Clone, Copy, Debug)]
enum Turn {
    Of(Nemesis),
    AnyPartition,
    /// Pauses one node, or sometimes a majority.
    PauseNodes,
    ClientFault,
    /// Shorter than the faults of `slow-disk`, so that the other faults also occur on fast disks.
    SlowDisk,
}

impl Turn {
    /// Adds the fault's steps to the plan, and returns its length.
    fn draw(self, plan: &mut Plan, at: u64) -> u64 {
        use Nemesis as N;
        match self {
            Turn::Of(nemesis) => plan.fault(nemesis, at),
            Turn::AnyPartition => {
                let shape = *plan.rng.pick(&[N::PartitionRandomHalves, N::PartitionRandomNode, N::PartitionAsymmetric]);
                plan.fault(shape, at)
            }
            Turn::PauseNodes => {
                let length = plan.past_a_lease();
                let nodes = plan.majority();
                let victims = if !plan.is_long && plan.rng.chance(15) { nodes } else { vec![plan.who()] };
                if plan.rng.chance(50) {
                    plan.pause_workers(at, length);
                }
                plan.during(at, length, Action::Pause(victims), Action::Resume)
            }
            Turn::ClientFault => plan.client_only(at),
            Turn::SlowDisk => {
                let turn = plan.rng.below(3);
                let slow = plan.slow_nodes(turn);
                let length = plan.past_a_lease() * if plan.interval_ms.is_none() { 2 } else { 1 };
                plan.slow_down(at, length, slow)
            }
        }
    }
}

/// The faults that one track cycles through.
#[derive(Debug, Default)]
struct Program {
    turns: Vec<Turn>,
    /// When the track's first fault begins.
    start: u64,
    /// The round in which the track's fault is long. With `long_faults`, also every fourth round after that.
    long_round: Option<u64>,
}

/// The steps of `combined`, and of the other nemeses in its list.
pub(super) fn combined(planner: Planner, nemesis: Nemesis, seed: u64, shape: Shape, period: Range<u64>) -> Vec<Step> {
    let mut rng = Stream::new(seed, "combined-2");
    let mut programs = programs(nemesis, &mut rng, period.start);

    // The flaky-links nemesis also injects client faults.
    let has_flaky_links = nemesis.parts().contains(&Nemesis::FlakyLinks);
    let mut own = vec![
        (Track::Links, Turn::AnyPartition),
        (Track::Kills, Turn::Of(Nemesis::KillRandomNode)),
        (Track::Pauses, Turn::PauseNodes),
        (Track::Clocks, Turn::Of(Nemesis::ClockSkew)),
        (Track::Members, Turn::Of(Nemesis::Membership)),
    ];
    own.extend((!has_flaky_links).then_some((Track::Clients, Turn::ClientFault)));

    // Even the shortest run has a kill or a pause during a partition.
    let first = *rng.pick(&[Track::Kills, Track::Pauses]);
    for (track, turn) in own {
        let delay = match track {
            Track::Links => 0,
            _ if track == first => rng.between(100, 400),
            _ => rng.between(500, 4 * shape.lease_ms),
        };
        let program = programs.entry(track).or_insert(Program { start: period.start + delay, ..Program::default() });
        if track == first {
            program.turns.insert(0, turn);
        } else {
            program.turns.push(turn);
        }
    }

    let mut long = [Track::Links, Track::Kills, Track::Pauses];
    if planner.long_faults {
        stagger_long_faults(&mut programs, &long);
    } else if shape.time_limit_ms >= LONG_RUN_MS {
        rng.shuffle(&mut long);
        programs.entry(long[0]).or_default().long_round = Some(2);
    }

    let start = period.start + rng.between(500, 4 * shape.lease_ms);
    programs.entry(Track::Disks).or_insert(Program { start, ..Program::default() }).turns.push(Turn::SlowDisk);

    draw(planner, &programs, seed, shape, period.end)
}

/// The steps of a list of nemeses that overlap.
pub(super) fn list(planner: Planner, nemesis: Nemesis, seed: u64, shape: Shape, period: Range<u64>) -> Vec<Step> {
    let mut programs = programs(nemesis, &mut Stream::new(seed, "overlap"), period.start);
    if planner.long_faults {
        let tracks: Vec<Track> = programs.keys().copied().collect();
        stagger_long_faults(&mut programs, &tracks);
    }
    draw(planner, &programs, seed, shape, period.end)
}

/// The tracks of the specified nemeses. A membership change comes first, while the cluster can commit it.
fn programs(nemesis: Nemesis, rng: &mut Stream, start: u64) -> BTreeMap<Track, Program> {
    let mut programs: BTreeMap<Track, Program> = BTreeMap::new();
    for (part, row) in nemesis.parts().into_iter().zip(nemesis.rows()) {
        let Some(track) = row.track else { continue };
        let program = programs.entry(track).or_default();
        program.start = if track == Track::Members { start - 100 } else { start + rng.between(100, 400) };
        program.turns.push(Turn::Of(part));
    }
    programs
}

fn stagger_long_faults(programs: &mut BTreeMap<Track, Program>, tracks: &[Track]) {
    for (position, &track) in (0..).zip(tracks) {
        programs.entry(track).or_default().long_round = Some(position * 5);
    }
}

fn draw(planner: Planner, programs: &BTreeMap<Track, Program>, seed: u64, shape: Shape, end: u64) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for (&track, program) in programs {
        let (outages, tolerated) = match track {
            // A removal needs a majority of the other nodes.
            Track::Members => (outages(&steps, shape.nodes), shape.nodes.saturating_sub(3) / 2),
            // A restart would end a kill or a pause.
            Track::Custom if planner.custom_effects => (halts(&steps, shape.nodes), 0),
            _ => (Vec::new(), 0),
        };
        let feasible = |at: u64| next_moment(&outages, tolerated, at);

        let mut plan = Plan::new(track.stream(seed), shape, planner.interval_ms);
        let mut at = program.start;
        for (number, turn) in program.turns.iter().cycle().enumerate() {
            at = feasible(at);
            plan.round = (number / program.turns.len()) as u64;
            let since_long = program.long_round.and_then(|long_round| plan.round.checked_sub(long_round));
            let is_due = since_long.is_some_and(|rounds| rounds == 0 || (planner.long_faults && rounds % 4 == 0));
            plan.is_long = is_due && at + LONG_FAULT_MS + 500 <= end;
            // Slow disks last longer anyway.
            if track != Track::Disks {
                plan.maybe_extend(at, EXTENDED_PERCENT);
            }

            let length = turn.draw(&mut plan, at);
            let mut fault = std::mem::take(&mut plan.steps);
            if at + length > end {
                break;
            }
            for step in fault.iter_mut().filter(|step| step.action == Action::Grow) {
                step.at_ms = feasible(step.at_ms).min(end);
            }
            at = fault.iter().map(Step::end_ms).max().unwrap_or(at);
            steps.extend(fault);

            // A track is active for about a third of the time, so that the cluster usually has a majority.
            let ends_round = (number + 1) % program.turns.len() == 0;
            at += plan.calm(Nemesis::None) * if ends_round { 3 } else { 1 };
        }
    }
    steps
}

/// The periods in which faults make nodes unavailable, each with the number of nodes.
fn outages(steps: &[Step], nodes: usize) -> Vec<(Range<u64>, usize)> {
    let mut schedule = Schedule { steps: steps.to_vec() };
    schedule.steps.sort_by_key(|step| step.at_ms);
    let outage = |(end, begin): (&Step, Option<usize>)| {
        let begin = &schedule.steps[begin?];
        let count = match &begin.action {
            Action::Kill(victims) | Action::PowerLoss(victims) | Action::Pause(victims) => victims.len(),
            Action::StartPartition(PartitionShape::Halves(minority), _) => minority.len(),
            Action::StartPartition(PartitionShape::Bridge(_), _) => nodes / 2,
            Action::StartPartition(PartitionShape::Ring(_), _) => nodes.saturating_sub(3),
            Action::StartPartition(..) => 1,
            _ => return None,
        };
        Some((begin.at_ms..end.at_ms + ELECTION_MS, count))
    };
    schedule.steps.iter().zip(schedule.beginnings()).filter_map(outage).collect()
}

/// The [`outages`] in which nodes are down or paused.
fn halts(steps: &[Step], nodes: usize) -> Vec<(Range<u64>, usize)> {
    let is_partition = |step: &Step| matches!(step.action, Action::StartPartition(..) | Action::StopPartition);
    let others: Vec<Step> = steps.iter().filter(|step| !is_partition(step)).cloned().collect();
    outages(&others, nodes)
}

/// The first moment at or after `at` at which no more than `tolerated` nodes are unavailable.
fn next_moment(outages: &[(Range<u64>, usize)], tolerated: usize, mut at: u64) -> u64 {
    loop {
        let active = || outages.iter().filter(|(period, _)| period.contains(&at));
        if active().map(|(_, count)| count).sum::<usize>() <= tolerated {
            return at;
        }
        at = active().map(|(period, _)| period.end).min().expect("an outage is active");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHAPE: Shape = Shape { nodes: 5, workers: 10, time_limit_ms: 300_000, lease_ms: 2_000 };

    /// The kind and period of each kill, node pause, partition and removal.
    fn node_faults(schedule: &Schedule) -> Vec<(&'static str, Range<u64>)> {
        let pairs = schedule.steps.iter().zip(schedule.beginnings());
        let faults = pairs.filter_map(|(end, begin)| Some((&schedule.steps[begin?], end.at_ms)));
        let of_nodes = |action: &Action| {
            matches!(action, Action::Kill(_) | Action::Pause(_) | Action::StartPartition(..) | Action::Shrink(_))
        };
        faults
            .filter(|(begin, _)| of_nodes(&begin.action))
            .map(|(begin, end)| (begin.action.f(), begin.at_ms..end))
            .collect()
    }

    fn overlapping(schedule: &Schedule) -> usize {
        let faults = node_faults(schedule);
        let overlaps = |(kind, a): &&(&str, Range<u64>)| {
            faults.iter().any(|(other, b)| other != kind && a.start < b.end && b.start < a.end)
        };
        faults.iter().filter(overlaps).count()
    }

    #[test]
    fn combined_overlaps_every_kind_and_loses_the_majority_only_sometimes() {
        for (seed, nodes) in (0..20).zip([3, 5].into_iter().cycle()) {
            let schedule = Planner::default().build(Nemesis::Combined, seed, Shape { nodes, ..SHAPE });
            for f in ["kill", "pause", "start-partition", "shrink", "skew", "start-client-fault", "slow-disk"] {
                assert!(schedule.has(|action| action.f() == f), "seed {seed} has no {f}");
            }
            let faults = node_faults(&schedule);
            assert!(overlapping(&schedule) * 2 > faults.len(), "seed {seed}");
            assert_eq!(faults.iter().filter(|(f, at)| *f != "shrink" && at.end - at.start == LONG_FAULT_MS).count(), 1);
            let outages = outages(&schedule.steps, nodes);
            let without_majority = (0..300).filter(|s| next_moment(&outages, nodes / 2, s * 1000) > s * 1000).count();
            assert!((5..180).contains(&without_majority), "seed {seed}: {without_majority} s");
        }
    }

    #[test]
    fn a_custom_step_ends_before_the_next_one_begins() {
        let list = Nemesis::turns(&[Nemesis::Combined, Nemesis::Custom]);
        for seed in 0..20 {
            let mut steps = Planner::default().build(list, seed, SHAPE).steps;
            steps.retain(|step| matches!(step.action, Action::Custom(_)));
            assert!(steps.len() > 10 && steps.windows(2).all(|pair| pair[0].end_ms() < pair[1].at_ms), "seed {seed}");
        }
    }

    #[test]
    fn the_shortest_combined_run_has_an_overlap() {
        let planner = Planner::default();
        for nemesis in [Nemesis::Combined, Nemesis::turns(&[Nemesis::Combined, Nemesis::PauseRandomNode])] {
            let shape = Shape { time_limit_ms: planner.cycle_ms(nemesis, SHAPE.lease_ms), ..SHAPE };
            for seed in 0..200 {
                assert!(overlapping(&planner.build(nemesis, seed, shape)) >= 2, "seed {seed}");
            }
        }
    }

    #[test]
    fn a_list_overlaps_only_on_request_and_never_with_its_own_kind() {
        use Nemesis as N;
        let list = N::turns(&[N::KillRandomNode, N::PartitionRandomHalves, N::PartitionAsymmetric, N::Membership]);
        for seed in 0..20 {
            assert_eq!(overlapping(&Planner::default().build(list, seed, SHAPE)), 0);
            let schedule = Planner { overlap: true, ..Planner::default() }.build(list, seed, SHAPE);
            assert!(overlapping(&schedule) > 10, "seed {seed}");
            assert_eq!(
                schedule.beginnings().iter().flatten().count(),
                schedule.faults(),
                "each fault has its own end step"
            );
        }
    }
}
