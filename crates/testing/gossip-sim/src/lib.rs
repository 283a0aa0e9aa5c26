//! A deterministic simulator for `gossip-core`. Nodes, network, disks, clocks and workers run in virtual time, from one
//! seed.
//!
//! [`run::run`] simulates one seed, and returns its violation, coverage and statistics. The `gossip-sim` binary sweeps
//! over seeds, replays one with a readable trace, and shrinks a failing one.

pub mod call_kinds;
#[cfg(feature = "simulator")]
pub mod cli;
pub mod convert;
pub mod durable;
pub mod faults;
pub mod fs;
#[cfg(feature = "simulator")]
pub mod history;
#[cfg(feature = "simulator")]
pub mod invariants;
#[cfg(feature = "simulator")]
pub mod machine;
pub mod reach;
#[cfg(feature = "simulator")]
pub mod run;
#[cfg(feature = "simulator")]
pub mod shrink;
pub mod subject;
#[cfg(feature = "simulator")]
pub mod sweep;
pub mod time;
#[cfg(feature = "simulator")]
pub mod trace;
#[cfg(feature = "simulator")]
pub mod world;
