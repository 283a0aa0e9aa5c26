//! Gossip for one node: failure detection and the exchange of key-value metadata, in one sans-IO state machine.
//!
//! It runs alongside the Raft [`crate::consensus::Group`], and only provides hints: it never decides a lease.

mod api;
pub mod facts;
pub mod keys;
mod machine;
pub mod membership;
mod message;
mod push;
mod rules;
mod sync;
mod view;

pub use api::{Config, Event, Input, Output, Peer};
pub use machine::Node;
pub use message::{Body, DecodeError, Entry, MAX_INCARNATION, MAX_MESSAGE, Message};
pub use view::{MemberView, View};
