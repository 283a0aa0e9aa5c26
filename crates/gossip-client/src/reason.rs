//! Error reasons as an enum.

macro_rules! reasons {
    ($($(#[$doc:meta])* $reason:ident = $name:literal,)*) => {
        /// Why a call failed. [`crate::Error::kind`] returns it.
        ///
        /// "Lease lost" means that [`crate::Error::is_lease_lost`] is true. Where a variant says "retry", the client
        /// has already done so as often as its options allow.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Reason {
            $(
                #[doc = concat!("`", $name, "`:")]
                $(#[$doc])*
                $reason = discriminant(Position::$reason),
            )*
            /// A reason that this build of the client does not recognize.
            Unknown = 42,
        }

        /// A reason's position in the list below.
        enum Position {
            $($reason,)*
        }

        impl Reason {
            /// Looks up a reason by name.
            pub fn of(name: &str) -> Reason {
                match name {
                    $(name if name == $name => Reason::$reason,)*
                    _ => Reason::Unknown,
                }
            }
        }

        #[cfg(test)]
        const NAMES: &[&str] = &[$($name),*];
    };
}

/// `as` casts expose the numeric values, so they are part of the API, and a new reason must not shift another. The
/// server's newer reasons therefore come after the client's own reasons and `Unknown`.
const fn discriminant(position: Position) -> isize {
    const FIRST_NEW: isize = Position::LevelTooLow as isize;
    const FIRST_OWN: isize = Position::Unreachable as isize;
    match position as isize {
        position if position < FIRST_NEW => position,
        position if position >= FIRST_OWN => position - FIRST_OWN + FIRST_NEW,
        position => position - FIRST_NEW + 43,
    }
}

reasons! {
    // Generated from gossip-proto/src/errors.rs.
    /// Fix the field that `field` names.
    InvalidArgument = "INVALID_ARGUMENT",
    /// Ask for at most `max`. At a quota, delete ended runs or raise it.
    LimitExceeded = "LIMIT_EXCEEDED",
    /// Use a new op id for each new request.
    OpIdConflict = "OP_ID_CONFLICT",
    /// Check the tenant and run. After a retried delete, this means success. Lease lost.
    RunNotFound = "RUN_NOT_FOUND",
    /// Choose another name, or use the existing run.
    RunExists = "RUN_EXISTS",
    /// Register shards before you start the run.
    RunNotOpen = "RUN_NOT_OPEN",
    /// Start the run.
    RunNotStarted = "RUN_NOT_STARTED",
    /// Stop working on this run. Lease lost.
    RunEnded = "RUN_ENDED",
    /// Finish or unpark the shards, or fail or cancel the run.
    RunUnfinished = "RUN_UNFINISHED",
    /// End the run before deleting it.
    RunNotEnded = "RUN_NOT_ENDED",
    /// Check the shard's name. Lease lost.
    ShardNotFound = "SHARD_NOT_FOUND",
    /// Choose another name.
    ShardExists = "SHARD_EXISTS",
    /// Register ranges that share no key.
    ShardOverlap = "SHARD_OVERLAP",
    /// Stop working on this shard. Lease lost.
    ShardTerminal = "SHARD_TERMINAL",
    /// Take another shard, or unpark this one. Lease lost.
    ShardParked = "SHARD_PARKED",
    /// Nothing to do.
    ShardNotParked = "SHARD_NOT_PARKED",
    /// Wait, queue, or take another shard.
    LeaseHeld = "LEASE_HELD",
    /// Wait for the retry delay, or queue.
    NoShardFree = "NO_SHARD_FREE",
    /// Stop working and acquire again. Lease lost.
    FenceMismatch = "FENCE_MISMATCH",
    /// Stop working and acquire again. Lease lost.
    LeaseExpired = "LEASE_EXPIRED",
    /// Send the worker id that acquired the lease. Lease lost.
    NotOwner = "NOT_OWNER",
    /// Only move the cursor forward.
    CursorRegression = "CURSOR_REGRESSION",
    /// Stay inside the shard's range, which a split may have reduced.
    CursorOutOfRange = "CURSOR_OUT_OF_RANGE",
    /// Cut inside the range and beyond the cursor.
    SplitPointInvalid = "SPLIT_POINT_INVALID",
    /// Follow `leader-address` if present, or try another node. Retry at the leader.
    NotLeader = "NOT_LEADER",
    /// Wait for the retry delay. Retry later.
    Overloaded = "OVERLOADED",
    /// The leader changed during the request. Indefinite. Retry at another node.
    LeadershipLost = "LEADERSHIP_LOST",
    /// A leadership transfer took too long, or the request did not arrive in full. May be indefinite. Retry later.
    Timeout = "TIMEOUT",
    /// No majority confirmed the read. Retry at another node.
    ReadUnconfirmed = "READ_UNCONFIRMED",
    /// Another membership change is running, or a new leader is still contacting its peers. Retry later.
    ChangeInProgress = "CHANGE_IN_PROGRESS",
    /// Fix the field that `field` names.
    BadChange = "BAD_CHANGE",
    /// The node is shutting down. Retry at another node.
    Stopping = "STOPPING",
    /// The address belongs to another cluster.
    ClusterMismatch = "CLUSTER_MISMATCH",
    /// Stop this node.
    NodeRemoved = "NODE_REMOVED",
    /// This node lost its data. Run `gossipctl replace` and start it with an empty folder.
    NodeReplaced = "NODE_REPLACED",
    /// Start the node with a newer build.
    LevelUnknown = "LEVEL_UNKNOWN",
    /// Present a valid certificate or token.
    Unauthenticated = "UNAUTHENTICATED",
    /// Ask an operator for the role that the message names.
    Forbidden = "FORBIDDEN",
    /// Upgrade and start every node, without `--hold-level`.
    LevelTooLow = "LEVEL_TOO_LOW",
    /// Use the calls for pools on pools, and only there.
    WrongRunKind = "WRONG_RUN_KIND",
    // End of generated reasons.
    /// The client could not connect, and sent nothing.
    Unreachable = "UNREACHABLE",
    /// No response arrived before the deadline.
    Deadline = "DEADLINE",
    /// The connection broke, or the response did not come from gossip-rs.
    Transport = "TRANSPORT",
    /// The guard had already lost the lease, so no request was sent.
    LeaseLost = "LEASE_LOST",
}

#[cfg(test)]
mod tests {
    use gossip_proto::errors::REASONS;

    use super::*;
    use crate::{DEADLINE, LEASE_LOST, TRANSPORT, UNREACHABLE};

    #[test]
    fn every_reason_has_its_variant() {
        let of_the_service = REASONS.iter().map(|row| row.name);
        let all: Vec<_> = of_the_service.chain([UNREACHABLE, DEADLINE, TRANSPORT, LEASE_LOST]).collect();
        assert_eq!(NAMES, all);
        assert_eq!(Reason::of("LEASE_HELD"), Reason::LeaseHeld);
        assert_eq!(Reason::of("FROM_A_LATER_BUILD"), Reason::Unknown);
    }

    #[test]
    fn reasons_keep_their_released_numeric_values() {
        use super::Reason::{Forbidden, LeaseLost, LevelTooLow, Unknown, Unreachable};
        let values = [Forbidden, Unreachable, LeaseLost, Unknown, LevelTooLow].map(|reason| reason as isize);
        assert_eq!(values, [37, 38, 41, 42, 43]);
    }
}
