//! Cluster membership and failure detection: SWIM with Lifeguard, sans-IO.
//!
//! Sources: A. Das, I. Gupta, A. Motivala, "SWIM", DSN 2002; A. Dadgar, J. Phillips, J. Currey, "Lifeguard: Local
//! Health Awareness for More Accurate Failure Detection", DSN-W 2018 (arXiv 1707.00788). The settings follow Lifeguard:
//! see [`Config`].
//!
//! # Differences from the papers
//!
//! * Three-node clusters expect one confirmation. With none, they would suspect too quickly.
//! * A node treats a reported death as a suspicion with the minimum timeout. Otherwise death reports would spread
//!   faster than refutations when a partition heals.
//! * Nodes ignore what a dead node reports about others. Otherwise a node that cannot receive would suspect every peer.
//! * After a pause, a node reads pending messages before it suspects a peer.
//! * Nodes occasionally contact dead peers, so partitions heal automatically.
//! * Nodes ignore the death of an unknown node. Otherwise removed nodes would reappear.
//!
//! # Restarts
//!
//! A node derives its initial incarnation from the wall clock. If the clock went back, the node raises the incarnation
//! after its first exchange. Twelve random bits keep the incarnations of such restarts distinct.
//!
//! # Slow nodes
//!
//! `crates/gossip-core/tests/gossip` checks these properties, with and without message loss:
//!
//! * A node that pauses for 4 s of every 6 s stays alive.
//! * Pauses, slow messages and one-way links at one node never cause another node to be declared dead.
//! * A healing partition causes no further nodes to be declared dead.
//! * A node with slow messages rarely suspects others.
//! * In a five-node cluster, all nodes detect a crash within 16 s.
//!
//! Two nodes with no path between them may declare each other dead. Message loss can put a healthy node under brief
//! suspicion.

mod claims;
mod config;
mod dissemination;
mod health;
mod machine;
mod member;
mod probes;
mod relays;
mod ring;
mod suspicion;

pub use config::Config;
pub use dissemination::retransmit_limit;
pub use machine::{Effect, Membership, ProbeMessage};
pub use member::{Claim, MAX_ADDRESS, MAX_MEMBERS, Member, MemberState, NodeId, Status};
pub use suspicion::suspicion_timeout;
