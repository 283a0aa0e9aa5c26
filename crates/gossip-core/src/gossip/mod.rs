//! One node's view of its cluster: the failure detector and the facts, joined into one sans-IO machine.
//!
//! Consensus is a [`crate::consensus::Group`] beside it. Nothing here decides a lease: what this machine says is a hint.

mod api;
pub mod facts;
pub mod keys;
mod machine;
pub mod membership;
mod message;
mod rules;
mod sync;
mod view;

pub use api::{Config, Event, Input, Output, Peer};
pub use machine::Node;
pub use message::{Body, DecodeError, Entry, MAX_INCARNATION, MAX_MESSAGE, Message};
pub use view::{MemberView, View};
