//! The simulated world: what it finds, that it repeats itself, and that each planted bug is caught.

mod crash_points;
mod details;
mod determinism;
mod history;
mod kept_seeds;
mod lease_model;
mod model;
#[cfg(feature = "mutants")]
mod mutants;
mod reasons;
mod replay;
mod scan;
mod state_machine;
mod sweep;
mod upgrade;
