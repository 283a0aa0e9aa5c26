//! A Maelstrom node for all workloads that the core can serve.
//!
//! | workload | implementation |
//! |---|---|
//! | `echo`, `unique-ids` | local, using the client library's op ids; no messages between nodes |
//! | `broadcast`, `g-set`, `g-counter`, `pn-counter` | [`gossip_core::gossip`], as metadata entries |
//! | `lin-kv`, `txn-list-append`, `kafka` | [`gossip_core::consensus::Group`], each with its own state machine |
//!
//! `docs/verify/maelstrom.md` has the bounds.

pub mod cli;
mod gossip;
mod kv;
mod launcher;
mod logs;
mod node;
mod replica;
pub mod report;
mod stdio;
mod txn;
mod wire;

pub use node::{Node, Settings};
pub use stdio::{Stopped, run};
pub use wire::{Body, Caller, Code, Envelope, ErrorReply};
