//! This simulation's part of the [table of checks](gossip_check::table).
//!
//! The rules that read a seed's evidence get [`edits`] of one real run. Those that watch a running cluster get
//! [`scripts`].

mod edits;
mod scripts;

use gossip_check::table::Table;
use gossip_testkit::schedule::{Nemesis, Planner, Shape};
use strum::VariantArray;

use crate::inputs::Inputs;
use crate::scenario::{Extra, START, Scenario};
use crate::world::hosts::WORKERS;
use crate::world::rules::{Excuse, Exemption, Rule};

/// A scenario without faults, whose load is short.
fn calm(machines: usize, extra: Extra) -> Scenario {
    let shape = Shape { nodes: machines, workers: WORKERS, time_limit_ms: 3_000, lease_ms: 1_500 };
    let schedule = Planner::default().build(Nemesis::None, 1, shape);

    let mut scenario =
        Scenario::new(1, &Inputs { nodes: Some(machines), schedule: Some(schedule), ..Inputs::default() });
    scenario.extra = extra;
    scenario.stresses.clear();
    scenario.experiment = None;
    scenario.snapshot_entries = 30;
    scenario.end = START + shape.time_limit_ms;
    scenario
}

#[test]
fn each_rule_fails_with_its_defect() {
    let mut table = Table::new(Rule::VARIANTS).requiring(Excuse::VARIANTS).requiring(Exemption::VARIANTS);
    // A process that runs one script ends in here.
    scripts::add_rows(&mut table);
    edits::add_rows(&mut table);

    match table.finish() {
        Ok(rows) => println!("{rows} rows"),
        Err(failures) => panic!("{failures}"),
    }
}
