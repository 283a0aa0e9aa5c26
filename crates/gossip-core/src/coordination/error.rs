//! The state machine's errors. Each is definite: the request changed nothing.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::answer::{RunStatus, ShardStatus};
use super::ids::{Fence, Invalid};

/// An error from the state machine.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum Rejection {
    /// A field is malformed.
    #[error("{0}")]
    InvalidArgument(Invalid),
    /// A size or number exceeds its limit.
    #[error("{field}: at most {max} allowed, got {actual}")]
    LimitExceeded {
        /// The field or the quota.
        field: String,
        /// The limit.
        max: u64,
        /// The requested amount.
        actual: u64,
    },
    /// The op id was used before with another payload, or by another worker.
    #[error("this op id was used for another request")]
    OpIdConflict,
    /// The tenant has no such run.
    #[error("no such run")]
    RunNotFound,
    /// A run with this name exists, and was created with another op id.
    #[error("a run with this name already exists")]
    RunExists,
    /// The run is Active, so no more root shards can be registered.
    #[error("the run is {}, shards can be registered only while it is open", status.name())]
    RunNotOpen {
        /// The run's status.
        status: RunStatus,
    },
    /// The run is Open: start it first.
    #[error("the run has not been started")]
    RunNotStarted,
    /// The run is Done, Failed or Cancelled.
    #[error("the run is {}", status.name())]
    RunEnded {
        /// The run's status.
        status: RunStatus,
    },
    /// Completion is rejected while shards are unfinished.
    #[error("{active} shards are active and {parked} parked")]
    RunUnfinished {
        /// Active shards.
        active: u64,
        /// Parked shards.
        parked: u64,
    },
    /// Only an ended run can be deleted.
    #[error("the run is {}, only an ended run can be deleted", status.name())]
    RunNotEnded {
        /// The run's status.
        status: RunStatus,
    },
    /// The run has no such shard.
    #[error("no such shard")]
    ShardNotFound,
    /// A shard with this name exists in the run.
    #[error("shard {shard} already exists")]
    ShardExists {
        /// The name.
        shard: String,
    },
    /// The ranges of two root shards would overlap.
    #[error("shard {shard} overlaps shard {other}")]
    ShardOverlap {
        /// The new shard.
        shard: String,
        /// The shard that it overlaps.
        other: String,
    },
    /// The shard is Done, Split or Cancelled.
    #[error("the shard is {}", status.name())]
    ShardTerminal {
        /// The shard's status.
        status: ShardStatus,
    },
    /// The shard is Parked.
    #[error("the shard is parked")]
    ShardParked,
    /// Unpark and skip need a parked shard.
    #[error("the shard is not parked")]
    ShardNotParked,
    /// The shard has an unexpired lease.
    #[error("the shard is leased, and the lease expires in {remaining_ms} ms")]
    LeaseHeld {
        /// The time until the lease expires, unless it is renewed or released first.
        remaining_ms: u64,
    },
    /// A claim found no free shard.
    #[error("no shard is free")]
    NoShardFree {
        /// The time until the first live lease expires. `None` if no shard is Active.
        remaining_ms: Option<u64>,
    },
    /// The write's fence is not the current one.
    #[error("the current fence is {current}")]
    FenceMismatch {
        /// The current fence.
        current: Fence,
    },
    /// The fence matches, but the lease is past its deadline or was released.
    #[error("the lease has ended")]
    LeaseExpired,
    /// The fence matches, but another worker holds the lease.
    #[error("another worker holds the lease")]
    NotOwner,
    /// The cursor would move backwards.
    #[error("the cursor would move back")]
    CursorRegression,
    /// The cursor would be outside the shard's range.
    #[error("the cursor is outside of the shard's range")]
    CursorOutOfRange,
    /// A split point is not strictly inside the range, not ascending, or not beyond the cursor.
    #[error("{field}: {problem}")]
    SplitPointInvalid {
        /// The invalid split point.
        field: String,
        /// Why the split point is invalid.
        problem: String,
    },
    /// An acquire or claim found a free shard, but the run has reached its lease limit.
    #[error("{}", describe_limit(*limit))]
    RunAtLimit {
        /// The run's limit.
        limit: u32,
        /// The time until the first live lease expires. `None` if the run is paused.
        remaining_ms: Option<u64>,
        /// Whether the request was a claim.
        is_claim: bool,
    },
    /// The operation is only for pools, or not for pools.
    #[error("{}", if *is_pool { "the run is a pool, whose items never finish or split" } else { "the run is not a pool" })]
    WrongRunKind {
        /// Whether the run is a pool.
        is_pool: bool,
    },
    /// An item is in the pool already, or twice in the request.
    #[error("the item {item} is already in the pool, or is listed twice")]
    ItemExists {
        /// The item's shard.
        shard: String,
        /// The start of the item, quoted.
        item: String,
    },
    /// An item is not in the pool, or is twice in the request.
    #[error("the item {item} is not in the pool, or is listed twice")]
    ItemNotFound {
        /// The start of the item, quoted.
        item: String,
    },
    /// An acquire or claim found a free shard, but there is no room for it until other shards are finished.
    #[error("the byte quota has no room for more shards in progress, until some of this run's are finished")]
    RunAtCeiling {
        /// When to try again.
        retry_ms: u64,
        /// Whether the request was a claim.
        is_claim: bool,
    },
}

fn describe_limit(limit: u32) -> String {
    match limit {
        0 => "the run is paused: its lease limit is 0".into(),
        _ => format!("the run has reached its lease limit of {limit}"),
    }
}

impl From<Invalid> for Rejection {
    fn from(invalid: Invalid) -> Self {
        Rejection::InvalidArgument(invalid)
    }
}

impl Rejection {
    /// The stable, machine-readable reason. `docs/reference/errors.md` lists them all.
    pub fn reason(&self) -> &'static str {
        match self {
            Rejection::InvalidArgument(_) => "INVALID_ARGUMENT",
            Rejection::LimitExceeded { .. } => "LIMIT_EXCEEDED",
            Rejection::OpIdConflict => "OP_ID_CONFLICT",
            Rejection::RunNotFound => "RUN_NOT_FOUND",
            Rejection::RunExists => "RUN_EXISTS",
            Rejection::RunNotOpen { .. } => "RUN_NOT_OPEN",
            Rejection::RunNotStarted => "RUN_NOT_STARTED",
            Rejection::RunEnded { .. } => "RUN_ENDED",
            Rejection::RunUnfinished { .. } => "RUN_UNFINISHED",
            Rejection::RunNotEnded { .. } => "RUN_NOT_ENDED",
            Rejection::ShardNotFound | Rejection::ItemNotFound { .. } => "SHARD_NOT_FOUND",
            Rejection::ShardExists { .. } | Rejection::ItemExists { .. } => "SHARD_EXISTS",
            Rejection::ShardOverlap { .. } => "SHARD_OVERLAP",
            Rejection::ShardTerminal { .. } => "SHARD_TERMINAL",
            Rejection::ShardParked => "SHARD_PARKED",
            Rejection::ShardNotParked => "SHARD_NOT_PARKED",
            Rejection::LeaseHeld { .. } => "LEASE_HELD",
            Rejection::NoShardFree { .. } => "NO_SHARD_FREE",
            Rejection::FenceMismatch { .. } => "FENCE_MISMATCH",
            Rejection::LeaseExpired => "LEASE_EXPIRED",
            Rejection::NotOwner => "NOT_OWNER",
            Rejection::CursorRegression => "CURSOR_REGRESSION",
            Rejection::CursorOutOfRange => "CURSOR_OUT_OF_RANGE",
            Rejection::SplitPointInvalid { .. } => "SPLIT_POINT_INVALID",
            Rejection::WrongRunKind { .. } => "WRONG_RUN_KIND",
            // Reuse two existing error reasons,
            // because clients that predate lease limits already wait and retry after them.
            Rejection::RunAtLimit { is_claim: false, .. } | Rejection::RunAtCeiling { is_claim: false, .. } => {
                "LEASE_HELD"
            }
            Rejection::RunAtLimit { is_claim: true, .. } | Rejection::RunAtCeiling { is_claim: true, .. } => {
                "NO_SHARD_FREE"
            }
        }
    }
}
