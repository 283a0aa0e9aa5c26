//! One run, from its options through the execution of its faults to its verdict.

pub mod names;
pub mod nemesis;
pub mod node_load;
pub mod progress;
pub mod runner;
pub mod spec;
pub mod starvation;
pub mod verdict;
