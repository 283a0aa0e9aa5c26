//! How a node gets its identity and its state before it serves.

pub(crate) mod discover;
pub(crate) mod join;
pub(crate) mod load;
pub mod restore;
pub(crate) mod witness;
