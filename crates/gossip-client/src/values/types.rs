//! The types in requests and responses.

use std::fmt;
use std::time::Duration;

use crate::clock::Moment;

/// Half-open range of byte strings, `[start, end)`. An empty `start` is minus infinity, an empty `end` plus infinity.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Range {
    /// The inclusive lower bound.
    pub start: Vec<u8>,
    /// The exclusive upper bound.
    pub end: Vec<u8>,
}

impl Range {
    /// The range from `start` to just before `end`.
    pub fn new(start: impl Into<Vec<u8>>, end: impl Into<Vec<u8>>) -> Self {
        Range { start: start.into(), end: end.into() }
    }
}

/// How far a shard has been processed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Cursor {
    /// The last key fully processed; never empty.
    pub key: Vec<u8>,
    /// The caller's own resume data; never compared by the service.
    pub token: Vec<u8>,
}

impl Cursor {
    /// A cursor without a token.
    pub fn at(key: impl Into<Vec<u8>>) -> Self {
        Cursor { key: key.into(), token: Vec::new() }
    }
}

/// A root shard to register.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardSpec {
    /// The shard's name, unique in the run.
    pub shard: String,
    /// The shard's keys. Root shards must not overlap.
    pub range: Range,
    /// User metadata. It is opaque to the service, and child shards inherit it.
    pub metadata: Vec<u8>,
}

impl ShardSpec {
    /// A shard without metadata.
    pub fn new(shard: impl Into<String>, start: impl Into<Vec<u8>>, end: impl Into<Vec<u8>>) -> Self {
        ShardSpec { shard: shard.into(), range: Range::new(start, end), metadata: Vec::new() }
    }
}

/// Identifies a lease. Every write under the lease carries it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LeaseRef {
    /// The shard's name.
    pub shard: String,
    /// The id of the worker that holds the lease.
    pub worker: String,
    /// The fence of the grant.
    pub fence: u64,
}

/// A granted lease. Use `believed_until` to decide when to stop. `granted_ms` and `deadline_ms` are on the cluster's
/// lease clock, so you cannot compare them with local time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// Pass this to every write.
    pub lease: LeaseRef,
    /// The number that [`Client::storage_fence`](crate::Client::storage_fence) adds to the lease's fence.
    pub fence_offset: u64,
    /// When the lease was granted, in ms on the lease clock.
    pub granted_ms: u64,
    /// The lease ends when the lease clock reaches this.
    pub deadline_ms: u64,
    /// The time on the holder's clock until which it may rely on the lease. It is measured from the start of the first
    /// attempt, minus the drift margin. After queueing, it may already have passed although the lease is live. In that
    /// case, renew immediately.
    pub believed_until: Moment,
    /// The shard's keys.
    pub range: Range,
    /// The last checkpoint, from which the new holder resumes.
    pub cursor: Option<Cursor>,
    /// The metadata that the shard was registered with.
    pub metadata: Vec<u8>,
}

/// A renewed lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// When the lease was renewed, in ms on the lease clock.
    pub granted_ms: u64,
    /// The lease ends when the lease clock reaches this.
    pub deadline_ms: u64,
    /// As in [`Grant::believed_until`].
    pub believed_until: Moment,
}

/// A shard created by a split.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Child {
    /// The new shard's name.
    pub shard: String,
    /// The shard's keys.
    pub range: Range,
}

/// The status of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RunStatus {
    /// Shards may be registered.
    Open,
    /// Shards may be acquired.
    Active,
    /// All shards are finished.
    Done,
    /// The run was ended by a `fail` request.
    Failed,
    /// The run was ended by a `cancel` request.
    Cancelled,
}

/// The status of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ShardStatus {
    /// Unfinished; leased or free.
    Active,
    /// Excluded from leasing until an operator unparks it.
    Parked,
    /// The whole range has been processed.
    Done,
    /// The shard was split, and replaced by its children.
    Split,
    /// The shard's run failed or was cancelled.
    Cancelled,
}

impl RunStatus {
    /// The name used in histories and in the output of `gossipctl`.
    pub fn name(self) -> &'static str {
        match self {
            RunStatus::Open => "open",
            RunStatus::Active => "active",
            RunStatus::Done => "done",
            RunStatus::Failed => "failed",
            RunStatus::Cancelled => "cancelled",
        }
    }
}

impl ShardStatus {
    /// The name used in histories and in the output of `gossipctl`.
    pub fn name(self) -> &'static str {
        match self {
            ShardStatus::Active => "active",
            ShardStatus::Parked => "parked",
            ShardStatus::Done => "done",
            ShardStatus::Split => "split",
            ShardStatus::Cancelled => "cancelled",
        }
    }

    /// Whether this status is final.
    pub fn is_terminal(self) -> bool {
        matches!(self, ShardStatus::Done | ShardStatus::Split | ShardStatus::Cancelled)
    }
}

impl fmt::Display for RunStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for ShardStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A run with its shard counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunInfo {
    /// The run's name.
    pub run: String,
    /// The run's status.
    pub status: RunStatus,
    /// The metadata that the run was created with.
    pub metadata: Vec<u8>,
    /// Why the run failed or was cancelled; empty otherwise.
    pub reason: String,
    /// The number of registered root shards.
    pub roots: u64,
    /// The number of shards in each status.
    pub counts: Counts,
    /// The log index of the last change to the run or one of its shards.
    pub changed_at: u64,
}

/// A run with its live leases, its lease limit and its skipped shards.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunLoad {
    /// The run's status, counts and metadata.
    pub run: RunInfo,
    /// The number of leases that are live at [`Read::lease_clock_ms`]. The service always reports it.
    pub leased: Option<u64>,
    /// The maximum number of live leases, if one is set. 0 means that the run is paused.
    pub limit: Option<u32>,
    /// The number of skipped shards. [`Counts::done`] includes them.
    pub skipped: u64,
    /// Whether the run is a pool.
    pub pool: bool,
    /// How long the run is kept after it has ended. `None` keeps it until it is deleted.
    pub retention: Option<Duration>,
    /// The run's size, as quotas count it. The service always reports it.
    pub bytes: Option<u64>,
}

/// A pool's members and counts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PoolInfo {
    /// Active, until the pool fails or is cancelled.
    pub status: RunStatus,
    /// The number of items, without those that are being removed.
    pub items: u64,
    /// The number of items without a live lease.
    pub unowned: u64,
    /// The workers, in the order in which they joined.
    pub members: Vec<PoolMember>,
}

/// A worker of a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PoolMember {
    /// The worker's id.
    pub worker: String,
    /// The most items that it takes, if it has a limit.
    pub capacity: Option<u32>,
    /// The number of its leases. Some may have expired.
    pub held: u64,
}

/// A run's shard counts, by status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of active shards, leased or not.
    pub active: u64,
    /// The number of parked shards.
    pub parked: u64,
    /// The number of completed shards.
    pub done: u64,
    /// The number of shards that were replaced by their children.
    pub split: u64,
    /// The number of cancelled shards.
    pub cancelled: u64,
}

/// The state of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardInfo {
    /// The shard's name.
    pub shard: String,
    /// The shard that this one was split from.
    pub parent: Option<String>,
    /// The shard's current keys.
    pub range: Range,
    /// The shard's status.
    pub status: ShardStatus,
    /// The current fence.
    pub fence: u64,
    /// The recorded lease, which may have expired.
    pub lease: Option<LeaseRecord>,
    /// How far the shard has been processed.
    pub cursor: Option<Cursor>,
    /// The metadata that the shard was registered with.
    pub metadata: Vec<u8>,
    /// Why the shard is parked. A skipped or cancelled shard keeps the reason.
    pub reason: String,
}

/// A shard with the time of its last progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardProgress {
    /// The shard.
    pub shard: ShardInfo,
    /// When the cursor last moved, in milliseconds on the lease clock. `None` if it has not moved since the
    /// upgrade to cluster level 1.
    pub moved_ms: Option<u64>,
}

impl From<ShardInfo> for ShardProgress {
    fn from(shard: ShardInfo) -> Self {
        ShardProgress { shard, moved_ms: None }
    }
}

/// A shard without its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardSummary {
    /// The shard. Its `metadata` is always empty.
    pub shard: ShardInfo,
    /// As in [`ShardProgress::moved_ms`].
    pub moved_ms: Option<u64>,
    /// Whether the shard is done because an operator skipped it. Its keys beyond the cursor were not processed.
    pub skipped: bool,
}

/// A recorded lease. It is live while the lease clock is below its deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRecord {
    /// The id of the worker that holds the lease.
    pub worker: String,
    /// When the lease was granted or last renewed, in milliseconds on the lease clock.
    pub granted_ms: u64,
    /// When the lease expires, in milliseconds on the lease clock.
    pub deadline_ms: u64,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// Reflects every mutation that was acknowledged before the read was sent.
    #[default]
    Linearizable,
    /// Returns the node's local state, which may be out of date. [`Client::at_least`](crate::Client::at_least) bounds
    /// the staleness.
    Stale,
}

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// The items, sorted by name.
    pub items: Vec<T>,
    /// Pass this as `after` to get the next page. `None` on the last page.
    pub next: Option<String>,
}

/// The result of a read, and how fresh it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read<T> {
    /// The result.
    pub value: T,
    /// The log index whose state was read.
    pub applied: u64,
    /// The lease clock at that index, in milliseconds.
    pub lease_clock_ms: u64,
    /// Whether the result may lack acknowledged mutations.
    pub stale: bool,
}

impl<T> Read<T> {
    pub(crate) fn map<U>(self, part: impl FnOnce(T) -> U) -> Read<U> {
        let Read { value, applied, lease_clock_ms, stale } = self;
        Read { value: part(value), applied, lease_clock_ms, stale }
    }
}
