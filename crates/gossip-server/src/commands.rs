//! Subcommands of `gossip-worker`. `restore` is a way to found a cluster, so it is in `bootstrap`.

pub mod dev;
pub mod export;
