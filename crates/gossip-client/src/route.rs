//! Decides which node gets the next attempt.

pub(crate) mod endpoints;
pub(crate) mod follow;
pub(crate) mod learned;
