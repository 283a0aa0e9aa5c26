//! Decides which node gets the next attempt.

pub(crate) mod requests;
pub(crate) mod router;
pub(crate) mod routing;
