//! The node's use of the operating system: clocks, memory, threads, signals and exit codes.

pub mod clock;
pub(crate) mod exit;
pub(crate) mod memory_limit;
pub(crate) mod runtime;
pub(crate) mod signals;
