//! A cluster of three nodes in which only what a row asks for happens. All times are in milliseconds.

use std::ops::Range;

use gossip_core::mutants::Planted;
use gossip_sim::faults::Fault;
use gossip_sim::faults::options::{Length, Level, Options};
use gossip_sim::faults::schedule::{Action, Planned};
use gossip_sim::invariants::Violation;
use gossip_sim::run::run_world;
use gossip_sim::time::{MILLI, Nanos, SECOND};
use gossip_sim::world::defects::{Defect, Events};
use gossip_sim::world::{World, WorldConfig};

/// Later than the end of any run.
pub(super) const NEVER: u64 = 1_000_000;

pub(super) struct Scenario {
    pub(super) options: Options,
    schedule: Vec<Planned>,
    defects: Vec<(Defect, Range<Nanos>)>,
}

impl Scenario {
    /// The workers send about a hundred requests, once there is a leader. Each sync takes 1 ms.
    pub(super) fn busy() -> Self {
        let mut options = Options::draw(1, Level::NoFaults, Length::Short, Some(3));
        options.fault_phase = 20 * SECOND;
        options.disk.sync = (MILLI, MILLI);
        options.group.snapshot_entries = 20;
        options.group.keep_entries = 0;

        Scenario { options, schedule: Vec::new(), defects: Vec::new() }
            .defect(Defect::Postpones(Events::WorkerSteps), 0..2_000)
    }

    /// No client sends anything. The final phase begins after 44 s.
    pub(super) fn idle() -> Self {
        Scenario::busy().defect(Defect::Postpones(Events::WorkerSteps), 0..NEVER)
    }

    /// Like [`Scenario::idle`], but the final phase begins after 6 s.
    pub(super) fn finishing() -> Self {
        let mut scenario = Scenario::idle();
        scenario.options.fault_phase = SECOND;
        scenario
    }

    /// Only probe writes are sent. The liveness phase lasts from 1 s to 13 s.
    pub(super) fn probing() -> Self {
        let mut scenario = Scenario::finishing();
        scenario.options.liveness = true;
        scenario
    }

    /// Like [`Scenario::probing`], without the probe writes.
    pub(super) fn idle_in_liveness_mode() -> Self {
        Scenario::probing().defect(Defect::Postpones(Events::Probes), 0..NEVER)
    }

    /// Adds a fault that the checks know of.
    pub(super) fn fault(mut self, action: Action, period: Range<u64>) -> Self {
        let lasts = (period.end - period.start) * MILLI;
        // The kind only counts towards coverage.
        self.schedule.push(Planned { at: period.start * MILLI, lasts, fault: Fault::Crash, action });
        self
    }

    pub(super) fn fault_if(self, condition: bool, action: Action, period: Range<u64>) -> Self {
        if condition { self.fault(action, period) } else { self }
    }

    pub(super) fn defect(self, defect: Defect, period: Range<u64>) -> Self {
        self.defect_in_nanos(defect, period.start * MILLI..period.end * MILLI)
    }

    pub(super) fn defect_if(self, condition: bool, defect: Defect, period: Range<u64>) -> Self {
        if condition { self.defect(defect, period) } else { self }
    }

    pub(super) fn defect_in_nanos(mut self, defect: Defect, period: Range<Nanos>) -> Self {
        self.defects.push((defect, period));
        self
    }

    /// Runs until this time, without a final phase.
    pub(super) fn run_until(self, end: u64) -> Option<Violation> {
        // The final phase waits for the last fault.
        self.fault(Action::Nothing, end..NEVER).defect(Defect::EndsRun, end..NEVER).run()
    }

    /// Runs to the end. Only gossip needs the history checker.
    pub(super) fn run(self) -> Option<Violation> {
        let Scenario { options, schedule, defects } = self;
        let is_judged = options.gossip;
        let mut world = World::new(WorldConfig {
            options,
            schedule,
            skipped: Default::default(),
            planted: Planted::NONE,
            readable: false,
            blind: false,
        });

        defects.into_iter().for_each(|(defect, period)| world.add_defect(defect, period));
        run_world(world, is_judged).violation
    }
}
