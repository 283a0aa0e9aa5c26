//! The simulated machines, their clocks and disks, and the network between them.
//!
//! Their state belongs to the thread that runs the seed, because the hooks in the product take no context.

pub(crate) mod findings;
pub(crate) mod hosts;
pub(crate) mod incidents;
pub(crate) mod libc;
pub(crate) mod log;
pub(crate) mod network;
pub(crate) mod nodes;
pub(crate) mod random;
pub(crate) mod rare;
pub(crate) mod recovery;
pub(crate) mod rules;
pub(crate) mod sockets;
pub(crate) mod stale_views;
pub(crate) mod stress;
pub(crate) mod telemetry;
pub(crate) mod time;
pub(crate) mod timeline;
