//! Addresses and incoming connections, for both clients and peers.

pub(crate) mod accept;
pub(crate) mod address;
