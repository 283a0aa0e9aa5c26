//! The part of `gossipctl` that administers a cluster: its nodes, certificates, tenants, shards and leases.
//!
//! `args` has these subcommands in groups, and `execute` runs each group. `call` sends the simple requests, and `show`
//! formats their results as text or JSON.
//!
//! An application adds subcommands of its own, as `gossip-jobs` does. It shares the [`Global`] flags, the exit codes in
//! [`failure`], and the other public modules, so that all subcommands behave alike.

pub mod args;
mod backup;
mod call;
mod certs;
mod check;
mod digest;
mod execute;
pub mod failure;
mod global;
mod init;
pub mod invoked;
mod members;
pub mod outcome;
pub mod pages;
pub mod parse;
pub mod quota;
mod ranges;
pub mod show;

pub use call::clock;
pub use execute::watch;
pub use global::Global;
