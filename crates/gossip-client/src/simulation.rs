//! Hooks for a deterministic simulation. Time needs none: timers are tokio's, and leases use [`crate::Options::clock`].

use std::sync::OnceLock;

use tonic::transport::{Channel, Endpoint};

/// Replaces the network and the random numbers of every client in this process. All tasks then run on the
/// caller's runtime.
pub static HOOKS: OnceLock<Hooks> = OnceLock::new();

/// The functions that a simulation supplies.
#[derive(Clone, Copy, Debug)]
pub struct Hooks {
    /// Returns a channel that connects on its first call.
    pub connect: fn(&Endpoint) -> Channel,
    /// Returns random bits, for op ids and jitter.
    pub random: fn() -> u128,
}
