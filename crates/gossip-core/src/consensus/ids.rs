//! The identifiers that all parts of a group share.

/// A node's Raft id. It is never reused after the node is removed.
pub type NodeId = u64;

/// Identifies a request between driver and group. The driver never reuses one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// A write's sequence number within one process, starting at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);
