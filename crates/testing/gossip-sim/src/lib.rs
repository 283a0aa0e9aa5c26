//! A deterministic simulator for `gossip-core`. Nodes, network, disks, clocks and workers run in virtual time, from one
//! seed.
//!
//! [`run::run`] simulates one seed, and returns its violation, coverage and statistics. The `gossip-sim` binary sweeps
//! over seeds, replays one with a readable trace, and shrinks a failing one.

pub mod call_kinds;
pub mod cli;
pub mod faults;
pub mod history;
pub mod invariants;
pub mod machine;
pub mod reach;
pub mod run;
pub mod shrink;
pub mod subject;
pub mod sweep;
pub mod time;
pub mod trace;
pub mod world;
