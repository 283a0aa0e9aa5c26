//! The node's use of the operating system: sockets, threads, clocks, files, memory, signals and exit codes.
//!
//! The simulation replaces `os`, and the C library's clocks. The crate's `clippy.toml` keeps the other modules from
//! using the operating system directly.

#![allow(clippy::disallowed_methods, reason = "this module wraps those methods")]

pub(crate) mod clock;
pub(crate) mod exit;
pub(crate) mod memory_limit;
#[cfg_attr(feature = "unstable-simulation", path = "system/simulated_os.rs")]
pub(crate) mod os;
pub(crate) mod runtime;
