//! Subcommands of `gossip-worker`. `restore` is a way to found a cluster, so it is in `bootstrap`.

#![allow(clippy::disallowed_methods, reason = "the simulation runs no subcommand")]

pub mod dev;
pub mod export;
