//! Versioned metadata entries, each owned by one node, and their reconciliation between two nodes.
//!
//! Reconciliation follows R. van Renesse, D. Dumitriu, V. Gough, C. Thomas, "Efficient Reconciliation and Flow Control
//! for Anti-Entropy Protocols", LADIS 2008 (Scuttlebutt): a digest has one version per owner, and a delta lists entries
//! in version order. Only the latest value of each key is stored.

mod fact;
mod store;

pub use fact::{Delta, Fact, Invalid, MAX_KEY, MAX_KEYS, MAX_VALUE, Version};
pub use store::Facts;
