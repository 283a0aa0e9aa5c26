//! Arranges faults in time: one after the other, or [overlapping](super::overlap).

use super::build::{EXTENDED_CALM_MS, LONG_FAULT_MS, LONGEST_CALM_MS, Plan, Shape};
use super::{Nemesis, Schedule, Step, overlap, reconfigure};
use crate::rng::Stream;

/// The load runs this long before the first fault.
const LEAD_IN_MS: u64 = 1_500;
/// Every fault ends this long before the load ends.
pub(super) const LEAD_OUT_MS: u64 = 500;

/// The percentage of alternating faults, and of the calms between them, that are extended.
const EXTENDED_PERCENT: u64 = 35;

/// The options that decide how faults are arranged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planner {
    /// The mean length of faults and of the time between them.
    pub interval_ms: Option<u64>,
    /// Whether the nemeses of a list overlap instead of alternating.
    pub overlap: bool,
    /// Whether some faults last long enough for log compaction and failure detection.
    pub long_faults: bool,
    /// Whether the custom steps declare an effect.
    pub custom_effects: bool,
}

impl Planner {
    /// The shortest time limit in which each nemesis of a list injects a fault.
    pub fn cycle_ms(&self, nemesis: Nemesis, lease_ms: u64) -> u64 {
        if let Some(others) = nemesis.beside_reconfigure() {
            return self.cycle_ms(others, lease_ms).max(LEAD_IN_MS + LEAD_OUT_MS) + reconfigure::OPENING_MS;
        }
        if nemesis == Nemesis::None {
            return 1_000;
        }
        let parts = nemesis.parts().len() as u64;
        let calm = self.interval_ms.map_or(LONGEST_CALM_MS, |interval| interval * 3 / 2);
        LEAD_IN_MS + parts * self.longest_fault(self.long_faults, lease_ms) + (parts - 1) * calm + LEAD_OUT_MS
    }

    /// Includes 500 ms for a second fault that begins shortly after the first.
    fn longest_fault(&self, is_long: bool, lease_ms: u64) -> u64 {
        let usual = self.interval_ms.map_or(lease_ms * 2, |interval| interval * 3 / 2);
        500 + if is_long { usual.max(LONG_FAULT_MS) } else { usual }
    }

    /// The schedule of `nemesis` under `seed`.
    pub fn build(&self, nemesis: Nemesis, seed: u64, shape: Shape) -> Schedule {
        let period = LEAD_IN_MS..shape.time_limit_ms.saturating_sub(LEAD_OUT_MS);
        let mut steps = if nemesis == Nemesis::None {
            Vec::new()
        } else if let Some(others) = nemesis.beside_reconfigure() {
            // The other faults may delay the changes for as long as they last, so they end early.
            let time_limit_ms = shape.time_limit_ms.saturating_sub(reconfigure::OPENING_MS);
            let others = self.build(others, seed, Shape { time_limit_ms, ..shape });
            let changes = reconfigure::steps(seed, shape.nodes, period, &others);
            [others.steps, changes].concat()
        } else if nemesis.parts().contains(&Nemesis::Combined) {
            overlap::combined(*self, nemesis, seed, shape, period)
        } else if self.overlap && nemesis.parts().len() > 1 {
            overlap::list(*self, nemesis, seed, shape, period)
        } else {
            self.in_turns(nemesis, seed, shape, period.end)
        };
        // A stable sort: a fault's end stays before the next fault's start at the same offset.
        steps.sort_by_key(|step| step.at_ms);
        Schedule { steps }
    }

    fn in_turns(&self, nemesis: Nemesis, seed: u64, shape: Shape, end: u64) -> Vec<Step> {
        let mut plan = Plan::new(Stream::new(seed, &nemesis.name()), shape, self.interval_ms);
        let parts = nemesis.parts();
        let mut at = LEAD_IN_MS;
        for (turn, &part) in parts.iter().cycle().enumerate() {
            let fits = |is_long| at + self.longest_fault(is_long, shape.lease_ms) <= end;
            if !fits(false) {
                break;
            }
            plan.round = (turn / parts.len()) as u64;
            plan.is_long = self.long_faults && plan.round.is_multiple_of(3) && fits(true);
            let waiting = parts.len().saturating_sub(turn + 1) as u64;
            plan.reserved_ms = waiting * (LONGEST_CALM_MS + self.longest_fault(self.long_faults, shape.lease_ms));
            let extends = self.interval_ms.is_none();
            if extends {
                plan.maybe_extend(at, EXTENDED_PERCENT);
            }
            at += plan.fault(part, at);
            let extends_calm = extends && EXTENDED_CALM_MS <= plan.room(at) && plan.rng.chance(EXTENDED_PERCENT);
            at += if extends_calm { EXTENDED_CALM_MS } else { plan.calm(part) };
        }
        plan.steps
    }
}

#[cfg(test)]
mod tests {
    use gossip_check::DRIFT_MARGIN_PPM;
    use gossip_check::faults::Fault;

    use super::*;
    use crate::schedule::{Action, FaultTarget, SlowNodes};

    fn build(nemesis: Nemesis, seed: u64, shape: Shape) -> Schedule {
        Planner::default().build(nemesis, seed, shape)
    }

    fn cycle_ms(nemesis: Nemesis, lease_ms: u64) -> u64 {
        Planner::default().cycle_ms(nemesis, lease_ms)
    }

    /// The length of each fault, excluding worker faults.
    fn lengths(schedule: &Schedule) -> Vec<u64> {
        let ends =
            schedule.steps.iter().zip(schedule.beginnings()).filter(|(end, _)| end.action != Action::ResumeWorkers);
        ends.filter_map(|(end, begin)| Some(end.at_ms - schedule.steps[begin?].at_ms)).collect()
    }

    const SHAPE: Shape = Shape { nodes: 3, workers: 10, time_limit_ms: 60_000, lease_ms: 2_000 };

    #[test]
    fn a_schedule_is_determined_by_its_seed() {
        for nemesis in Nemesis::matrix() {
            let of = |seed| build(nemesis, seed, SHAPE).digest("");
            assert_eq!(of(7), of(7), "{}", nemesis.name());
            assert_eq!(of(7) == of(8), nemesis == Nemesis::None, "{}", nemesis.name());
        }
    }

    #[test]
    fn every_fault_ends_within_the_load_and_fits_a_time_limit_of_one_cycle() {
        for nemesis in Nemesis::matrix().filter(|n| *n != Nemesis::None) {
            for seed in 0..50 {
                for limit in [cycle_ms(nemesis, SHAPE.lease_ms), 60_000] {
                    let schedule = build(nemesis, seed, Shape { time_limit_ms: limit, ..SHAPE });
                    assert!(!schedule.steps.is_empty(), "{} has no fault in {limit} ms", nemesis.name());
                    assert!(schedule.steps.iter().all(|s| s.at_ms <= limit), "{} {seed}: {schedule:?}", nemesis.name());
                    assert_eq!(
                        schedule.beginnings().iter().flatten().count(),
                        schedule.faults(),
                        "each fault has an end step"
                    );
                }
            }
        }
    }

    #[test]
    fn the_tables_cover_exactly_the_planned_actions() {
        // The founding precedes the schedule.
        let mut planned = std::collections::BTreeSet::from([Fault::FoundAlone.start()]);
        for &(nemesis, row) in Nemesis::built_in() {
            let steps = build(nemesis, 1, Shape { nodes: 5, ..SHAPE }).steps;
            let ops: Vec<&str> = steps.iter().map(|step| step.action.f()).collect();
            assert_eq!(row.must_take_effect.is_empty(), ops.is_empty(), "{} has no pass criteria", row.name);
            for required in row.must_take_effect.concat() {
                assert!(ops.contains(&required), "{} never plans {required}", row.name);
            }
            planned.extend(ops);
        }
        assert_eq!(planned, Fault::scheduled().flat_map(|fault| [fault.start(), fault.stop()]).collect());
    }

    #[test]
    fn listed_nemeses_alternate_and_each_occurs_in_one_cycle() {
        let kill = Nemesis::KillRandomNode;
        let cut = Nemesis::PartitionRandomHalves;
        let both = Nemesis::turns(&[kill, Nemesis::None, cut, kill]);
        assert_eq!(both, Nemesis::turns(&[cut, kill]));
        assert_eq!(both.name(), "partition-random-halves,kill-random-node");
        assert_eq!(Nemesis::turns(&[kill]), kill);
        for seed in 0..50 {
            let limit = cycle_ms(both, SHAPE.lease_ms);
            let steps = build(both, seed, Shape { time_limit_ms: limit, ..SHAPE }).steps;
            for f in ["start-partition", "kill"] {
                assert!(steps.iter().any(|step| step.action.f() == f), "{seed}: {steps:?}");
            }
        }
    }

    #[test]
    fn pauses_outlast_a_lease_and_aim_at_nodes_leader_and_workers() {
        let mut nodes = 0;
        let mut leader = 0;
        let mut workers = 0;
        for seed in 0..20 {
            let steps = build(Nemesis::PauseRandomNode, seed, SHAPE).steps;
            for (i, step) in steps.iter().enumerate() {
                let end = match &step.action {
                    Action::Pause(who) => {
                        nodes += 1;
                        leader += u32::from(matches!(who[..], [FaultTarget::Leader(_)]));
                        steps[i..].iter().find(|s| s.action == Action::Resume)
                    }
                    Action::PauseWorkers(_) => {
                        workers += 1;
                        steps[i..].iter().find(|s| s.action == Action::ResumeWorkers)
                    }
                    _ => continue,
                };
                assert!(end.unwrap().at_ms - step.at_ms > SHAPE.lease_ms);
            }
        }
        assert!(nodes > 40 && leader > 10 && workers > 40, "{nodes} {leader} {workers}");
    }

    #[test]
    fn rates_stay_within_the_margin_unless_asked_otherwise() {
        let rates = |nemesis| {
            (0..20).flat_map(move |seed| build(nemesis, seed, SHAPE).steps).flat_map(|s| match s.action {
                Action::Skew(skews) => skews.into_iter().map(|(_, s)| s.rate_ppm).collect(),
                _ => Vec::new(),
            })
        };
        let off = |rate: u32| u64::from(rate.abs_diff(1_000_000));
        assert!(rates(Nemesis::ClockSkew).all(|r| (1..=DRIFT_MARGIN_PPM / 2).contains(&off(r))));
        assert!(rates(Nemesis::ClockSkewStrong).all(|r| off(r) > DRIFT_MARGIN_PPM));
    }

    #[test]
    fn the_edn_has_one_step_per_line() {
        let schedule = build(Nemesis::PauseRandomNode, 1774, SHAPE);
        let text = schedule.to_edn();
        assert_eq!(text.lines().count(), schedule.steps.len());
        assert!(text.starts_with("[{:at 1500 :f :pause :value "), "{text}");
    }

    #[test]
    fn released_seeds_keep_their_schedules() {
        let shape = Shape { nodes: 5, ..SHAPE };
        let nemeses = Nemesis::matrix().chain([Nemesis::Upgrade]);
        let all: String = nemeses.map(|nemesis| build(nemesis, 4242, shape).to_edn()).collect();
        assert_eq!(Schedule { steps: Vec::new() }.digest(&all), "af5d825c9d0f88cf");
    }

    #[test]
    fn slow_disk_slows_the_leader_for_20_seconds_then_all_nodes_and_a_follower() {
        use {FaultTarget as T, SlowNodes as S};
        for seed in 0..50 {
            let schedule = build(Nemesis::SlowDisk, seed, SHAPE);
            let slowed = schedule.steps.iter().filter_map(|step| match step.action {
                Action::SlowDisk(slow, 50..=2_000) => Some(slow),
                _ => None,
            });
            let slowed: Vec<SlowNodes> = slowed.collect();
            assert!(
                matches!(slowed[..3], [S::One(T::Leader(_)), S::All, S::One(T::Follower(_))]),
                "{seed}: {slowed:?}"
            );
            assert_eq!(lengths(&schedule)[..2], [20_000, 12_000]);
        }
    }

    #[test]
    fn some_faults_outlast_the_bounds_and_most_are_short() {
        for nemesis in [Nemesis::PauseRandomNode, Nemesis::KillRandomNode, Nemesis::PowerLoss, Nemesis::Combined] {
            let lengths: Vec<u64> = (0..30).flat_map(|seed| lengths(&build(nemesis, seed, SHAPE))).collect();
            let percent_extended = 100 * lengths.iter().filter(|ms| **ms > 8_000).count() / lengths.len();
            assert!((4..50).contains(&percent_extended), "{}: {percent_extended}", nemesis.name());
        }
    }

    #[test]
    fn extended_faults_leave_time_for_every_nemesis_of_a_list() {
        let list = Nemesis::turns(&[Nemesis::KillRandomNode, Nemesis::NarrowLinks, Nemesis::SlowDisk]);
        let planner = Planner::default();
        for seed in 0..100 {
            let time_limit_ms = planner.cycle_ms(list, SHAPE.lease_ms) + 200 * seed;
            assert_eq!(planner.build(list, seed, Shape { time_limit_ms, ..SHAPE }).nemesis(), list, "{seed}");
        }
    }

    #[test]
    fn the_interval_sets_the_length_of_faults() {
        let planner = Planner { interval_ms: Some(10_000), ..Planner::default() };
        for nemesis in [Nemesis::KillRandomNode, Nemesis::PartitionAsymmetric, Nemesis::PauseRandomNode] {
            let lengths = lengths(&planner.build(nemesis, 1, Shape { time_limit_ms: 600_000, ..SHAPE }));
            assert!(lengths.len() > 10 && lengths.iter().all(|ms| (5_000..=15_000).contains(ms)), "{lengths:?}");
        }
    }

    #[test]
    fn every_option_fits_a_time_limit_of_one_cycle_and_long_faults_occur() {
        let list = Nemesis::turns(&[Nemesis::KillRandomNode, Nemesis::Membership, Nemesis::DamageDisk]);
        for nemesis in Nemesis::matrix().skip(1).chain([list]) {
            for options in 0..8 {
                let is_on = |bit: u32| options >> bit & 1 == 1;
                let interval_ms = is_on(0).then_some(7_000);
                let planner = Planner { interval_ms, long_faults: is_on(1), overlap: is_on(2), ..Planner::default() };

                let limit = planner.cycle_ms(nemesis, SHAPE.lease_ms);
                for seed in 0..10 {
                    let schedule = planner.build(nemesis, seed, Shape { time_limit_ms: limit, ..SHAPE });
                    let context = format!("{} {planner:?} {seed}: {schedule:?}", nemesis.name());
                    assert!(
                        schedule.faults() > 0 && schedule.steps.iter().all(|step| step.at_ms <= limit),
                        "{context}"
                    );
                    assert_eq!(schedule.beginnings().iter().flatten().count(), schedule.faults(), "{context}");
                    assert_eq!(
                        lengths(&schedule).iter().any(|ms| *ms >= LONG_FAULT_MS),
                        planner.long_faults,
                        "{context}"
                    );
                }
            }
        }
    }
}
