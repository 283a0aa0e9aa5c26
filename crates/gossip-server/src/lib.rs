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
pub mod export;
pub mod fence_offset;
pub mod founding;
pub mod gauges;
pub mod gossip;
pub mod join;
pub mod levels;
mod load;
mod log_throttle;
mod memory_limit;
pub mod moves;
pub mod node;
mod port;
pub mod restore;
mod runtime;
pub mod server;
mod signals;
mod status;
pub mod store;
pub mod telemetry;
mod ticks;
pub mod transport;
pub mod tuning;

pub use gossip_common::{logs, memory};

/// The name, version, commit and maximum cluster level of this binary, as `--version` prints them.
pub fn build() -> String {
    format!("gossip-worker {}", gossip_flags::version::text())
}

const _: () = assert!(
    gossip_flags::version::LEVEL == gossip_core::level::Level::NEWEST.0,
    "set LEVEL in gossip-flags/src/version.rs to Level::NEWEST"
);
