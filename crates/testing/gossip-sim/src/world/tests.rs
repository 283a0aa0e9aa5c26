//! Checks that a stalled simulation is reported.

use super::*;
use crate::faults::options::{Length, Level};
use crate::faults::schedule::Action;
use crate::run::Plan;

/// No process ever starts and no worker has a step to take, so the event queue empties, and healing does not help.
#[test]
fn a_cluster_that_never_starts_is_a_liveness_violation() {
    let options = Options { steps: 0, ..Plan::new(1, Level::NoFaults, Length::Short).options() };
    let never = Planned { at: SECOND, lasts: SECOND, fault: Fault::Crash, action: Action::Nothing };
    let mut world = World::new(WorldConfig {
        options,
        schedule: vec![never],
        skipped: BTreeSet::new(),
        planted: Planted::NONE,
        readable: false,
        blind: false,
    });
    world.machines.iter_mut().for_each(|machine| machine.retired = true);
    let violation = world.run().expect("the run must fail");
    assert_eq!(violation.rule, Rule::S6);
    assert!(violation.what.contains("the run did not finish"), "{violation}");
}
