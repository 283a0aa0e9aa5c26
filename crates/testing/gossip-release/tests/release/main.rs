//! Tests that every verdict reaches the exit code, the nightly results and the sign-off.
//!
//! The tests run the real scripts and programs in a temporary checkout. They need the other crates' binaries, so run
//! them with `tools/selftest`. Only what needs containers, a JVM or a build is replaced by a stub.

mod cargo_mutants;
mod checkout;
mod ci;
mod comparison;
mod cost;
mod fuzz;
mod jepsen;
mod jepsen_clusters;
mod jepsen_stub;
mod local;
mod maelstrom;
mod nightly;
mod plan;
mod programs;
mod signoff;
mod simulation;
mod soak;
mod steps;
