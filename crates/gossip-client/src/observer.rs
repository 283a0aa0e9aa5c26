//! Tells `gossip-client-sim` where renewals go, which it cannot see if they never arrive. It is not part of the API.

use std::cell::Cell;

thread_local! {
    /// Gets the address of each attempt of a guard's renewal.
    pub static ON_RENEWAL: Cell<fn(&str)> = const { Cell::new(|_| {}) };
}
