//! Names the places that a new write operation needs, and that the compiler does not point to.

use std::collections::BTreeSet;

use gossip_check::history::Value;
use gossip_check::operations::Effect;
use gossip_check::service::Request;
use gossip_core::coordination::Op;
use gossip_core::mutants::Planted;
use gossip_sim::faults::options::Level;
use gossip_sim::machine;
use gossip_sim::run::{Plan, run};
use gossip_sim::sweep::mixed;

const HISTORY_FORMAT: &str = include_str!("../../../../../histories/README.md");

/// The operations that took effect in none of the first `seeds`.
fn never_applied(seeds: u64, applied_by: impl Fn(u64) -> BTreeSet<&'static str>) -> BTreeSet<&'static str> {
    let mut missing: BTreeSet<&str> = Op::NAMES.iter().copied().collect();
    for seed in 0..seeds {
        missing = &missing - &applied_by(seed);
        if missing.is_empty() {
            break;
        }
    }
    missing
}

#[test]
fn the_checker_knows_every_operation() {
    for name in Op::NAMES {
        let Some(effect) = Effect::of(name) else { panic!("add {name} to gossip-check/src/operations.rs") };
        if effect == Effect::Unrecorded {
            continue;
        }
        // The parser reports the missing keys only of a mutation that it knows.
        assert!(Request::read(name, &Value::Nil).is_err(), "parse {name} in gossip-check/src/service/encoding.rs");
        assert!(HISTORY_FORMAT.contains(&format!("`:{name}`")), "describe :{name} in histories/README.md");
    }
}

#[test]
fn the_model_is_compared_on_every_operation() {
    let missing = never_applied(200, |seed| {
        let plan = machine::Plan { seed, operations: 250, is_thorough: true, planted: Planted::NONE };
        let mut report = machine::Report::default();
        if let Err(violation) = machine::run(&plan, &mut report) {
            panic!("the core and the model in gossip-check/src/service/ differ in seed {seed}: {violation}");
        }
        report.outcomes.into_keys().filter(|(_, outcome)| *outcome == "OK").map(|(name, _)| name).collect()
    });
    assert!(missing.is_empty(), "draw {missing:?} in gossip-sim/src/machine/draw.rs");
}

#[test]
fn the_simulated_cluster_applies_every_operation() {
    let missing = never_applied(60, |seed| {
        let outcome = run(&Plan::new(seed, Level::NoFaults, mixed(seed)));
        assert_eq!(outcome.violation, None, "seed {seed}; gossip-sim/src/world/finish.rs must undo what blocks a run");
        outcome.reach.operations
    });
    assert!(missing.is_empty(), "send {missing:?} from a worker in gossip-sim/src/world/workers/");
}
