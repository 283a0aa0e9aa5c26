//! Tests of the simulator: it is deterministic, finds no violation in the product, and catches each planted bug.

mod cost;
mod crash_points;
mod determinism;
mod history;
mod kept_seeds;
mod lease_model;
mod lost_responses;
mod model;
#[cfg(feature = "mutants")]
mod mutants;
mod operations;
mod pools;
mod reasons;
mod replay;
mod scan;
mod state_machine;
mod sweep;
mod upgrade;
