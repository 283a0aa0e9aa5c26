//! Names the places that a new write operation needs, and that the compiler does not point to.

use std::collections::BTreeSet;

use gossip_check::history::Value;
use gossip_check::model::Request;
use gossip_check::operations::Effect;
use gossip_core::coordination::Op;
use gossip_core::mutants::Planted;
use gossip_sim::faults::options::Level;
use gossip_sim::machine;
use gossip_sim::run::{Plan, run};
use gossip_sim::sweep::mixed;

const HISTORY_FORMAT: &str = include_str!("../../../../../histories/README.md");
const MODELS: &str = "gossip-check/src/model/ or gossip-sim/src/machine/details.rs";

#[test]
fn the_checker_knows_every_operation() {
    for name in Op::NAMES {
        let Some(effect) = Effect::of(name) else { panic!("add {name} to gossip-check/src/operations.rs") };
        if effect == Effect::Unrecorded {
            continue;
        }
        // The parser reports the missing keys only of a mutation that it knows.
        assert!(Request::read(name, &Value::Nil).is_err(), "parse {name} in gossip-check/src/model/encoding.rs");
        assert!(HISTORY_FORMAT.contains(&format!("`:{name}`")), "describe :{name} in histories/README.md");
    }
}

#[test]
#[ignore = "slow"]
fn the_model_is_compared_on_every_operation() {
    let mut report = machine::Report::default();
    for seed in 0..100 {
        let plan = machine::Plan { seed, operations: 250, is_thorough: true, planted: Planted::NONE };
        if let Err(violation) = machine::run(&plan, &mut report) {
            panic!("seed {seed}: the core differs from {MODELS}: {violation}");
        }
    }
    for name in Op::NAMES {
        assert!(report.outcomes.contains_key(&(name, "OK")), "draw {name} in gossip-sim/src/machine/draw.rs");
    }
}

#[test]
#[ignore = "slow"]
fn the_simulated_cluster_applies_every_operation() {
    let mut missing: BTreeSet<&str> = Op::NAMES.iter().copied().collect();
    for seed in 0..120 {
        let outcome = run(&Plan::new(seed, Level::NoFaults, mixed(seed)));
        match outcome.violation {
            Some(violation) if violation.what.contains("did not finish") => {
                panic!("seed {seed}: undo what blocks a run in gossip-sim/src/world/finish.rs: {violation}")
            }
            Some(violation) => panic!("seed {seed}: {violation}"),
            None => missing.retain(|name| !outcome.reach.operations.contains(name)),
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("send {missing:?} from a worker in gossip-sim/src/world/workers/");
}
