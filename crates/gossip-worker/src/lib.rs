//! The server: `gossip-core` with networking, storage and timers.

mod accept;
pub mod address;
pub mod auth;
pub mod backup;
pub mod clock;
pub mod config;
pub mod dev;
mod discover;
pub mod driver;
mod exit;
pub mod founding;
pub mod gauges;
pub mod gossip;
pub mod join;
pub mod levels;
mod load;
mod log_throttle;
pub mod moves;
pub mod node;
pub mod offline;
pub mod server;
mod signals;
mod status;
pub mod store;
pub mod telemetry;
pub mod transport;
pub mod tuning;

pub use gossip_common::{logs, memory};

/// The version of this binary, and the commit that it was built from if that is known.
pub const BUILD: &str = env!("GOSSIP_BUILD");
