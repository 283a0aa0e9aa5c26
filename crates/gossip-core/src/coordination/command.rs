//! The state machine's commands.
//!
//! [`Command::check`] validates the arguments before a command enters the log. `apply` checks everything that depends
//! on the state.

use serde::{Deserialize, Serialize};

use super::ids::{Fence, OpId, RunId, ShardId, TenantId, WorkerId};
use super::item::Item;
use super::range::{Key, Range};

/// One mutation with its idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The caller's tenant. Other tenants are invisible to it.
    pub tenant: TenantId,
    /// The target run.
    pub run: RunId,
    /// The idempotency key: a retry with the same key and payload gets the original response.
    pub op_id: OpId,
    /// The operation.
    pub op: Op,
}

/// The mutations. Their `postcard` encoding is stored in logs and hashed for the op log.
/// So new variants go last, and no field is changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum Op {
    /// Creates an Open run.
    CreateRun {
        /// Opaque to the service.
        #[serde(with = "crate::bytes")]
        metadata: Vec<u8>,
    },
    /// Adds root shards to an Open run.
    #[strum(serialize = "register")]
    RegisterShards {
        /// All or none are added.
        shards: Vec<ShardSpec>,
        /// Starts the run in the same step.
        start: bool,
    },
    /// Open -> Active: no more roots, shards may be acquired.
    StartRun,
    /// Active -> Done. Rejected while a shard is Active or Parked.
    CompleteRun,
    /// Open, Active -> Failed: cancels and fences every unfinished shard.
    FailRun {
        /// A human-readable reason.
        reason: String,
    },
    /// Open, Active -> Cancelled: cancels and fences every unfinished shard.
    CancelRun {
        /// A human-readable reason.
        reason: String,
    },
    /// Deletes an ended run and all its data.
    DeleteRun,
    /// Acquires a shard's lease, unless it has a live lease.
    Acquire {
        /// The shard.
        shard: ShardId,
        /// The worker that will hold the lease.
        worker: WorkerId,
        /// The lease duration, on the lease clock.
        lease_ms: u64,
    },
    /// Acquires the lease on the next free shard. The order depends on the [cluster level](crate::level).
    Claim {
        /// The worker that will hold the lease.
        worker: WorkerId,
        /// The lease duration, on the lease clock.
        lease_ms: u64,
    },
    /// Extends the deadline to `lease_ms` from now. It never shortens a lease.
    Renew {
        /// The lease.
        lease: LeaseRef,
        /// The new lease duration, measured from now.
        lease_ms: u64,
    },
    /// Moves the cursor forward.
    Checkpoint {
        /// The lease.
        lease: LeaseRef,
        /// The last key fully processed.
        cursor: Cursor,
    },
    /// Ends the lease. The shard keeps its cursor.
    Release {
        /// The lease.
        lease: LeaseRef,
    },
    /// Active -> Done.
    Complete {
        /// The lease.
        lease: LeaseRef,
        /// An optional final checkpoint.
        cursor: Option<Cursor>,
    },
    /// Active -> Parked: no worker gets the shard until an operator unparks it.
    Park {
        /// The lease.
        lease: LeaseRef,
        /// A human-readable reason.
        reason: String,
    },
    /// Parked -> Active, by an operator; raises the fence.
    Unpark {
        /// The shard.
        shard: ShardId,
    },
    /// Active -> Split: the range is split at `cuts`, and each part becomes a new shard.
    SplitReplace {
        /// The lease.
        lease: LeaseRef,
        /// 1 to 255 ascending keys, strictly inside the range and beyond the cursor; each is the first key of a child.
        /// The first child inherits the cursor.
        cuts: Vec<Key>,
    },
    /// Splits the range at `at`: the shard keeps `[start, at)` and its lease, and a new sibling owns `[at, end)`.
    SplitResidual {
        /// The lease.
        lease: LeaseRef,
        /// The split point. It must be strictly inside the range and beyond the cursor.
        at: Key,
    },
    /// Limits the run's live leases. It never revokes one. Requires cluster level 2.
    SetRunLimit {
        /// `None` removes the limit, and 0 pauses the run.
        limit: Option<u32>,
    },
    /// Parked -> Done, by an operator. The shard keeps its cursor and reason. Requires cluster level 2.
    Skip {
        /// The shard.
        shard: ShardId,
    },
    /// Sets how long the run is kept after it has ended. This and all later operations require cluster level 3.
    SetRunRetention {
        /// `None` keeps it until it is deleted.
        retention_ms: Option<u64>,
    },
    /// Changes quotas. The command's run is ignored.
    SetQuotas(QuotaChange),
    /// The leader's own entry. It advances the lease clock, so that things expire in an idle cluster too.
    /// The command's tenant, run and op id are ignored.
    Tick {
        /// The cluster's default byte quota, or 0 for none.
        default_quota: u64,
    },
    /// Creates an Active pool.
    CreatePool {
        /// Opaque to the service.
        #[serde(with = "crate::bytes")]
        metadata: Vec<u8>,
        /// The first items.
        items: Vec<Item>,
    },
    /// Adds items to a pool.
    AddItems {
        /// All or none are added.
        items: Vec<Item>,
    },
    /// Removes items from a pool, each as soon as it has no live lease.
    RemoveItems {
        /// All or none are removed.
        items: Vec<Item>,
    },
    /// Starts or extends a worker's membership of a pool.
    JoinPool {
        /// The worker.
        worker: WorkerId,
        /// The membership's duration, measured from now.
        lease_ms: u64,
        /// The most items that the worker takes.
        capacity: Option<u32>,
    },
    /// Ends a worker's membership of a pool.
    LeavePool {
        /// The worker.
        worker: WorkerId,
    },
    /// Sets the reason of a pool's shard.
    ReportItem {
        /// The lease.
        lease: LeaseRef,
        /// Why the work on the item fails, or empty.
        reason: String,
    },
    /// Acquires a lock. The command's run is [`RunId::LOCKS`].
    Lock {
        /// The lock's name.
        name: Item,
        /// The worker that will hold the lease.
        worker: WorkerId,
        /// The lease duration, on the lease clock.
        lease_ms: u64,
        /// How long the caller has waited before. Only the leader's queue uses it.
        /// It is not encoded, so it may differ in a retry.
        #[serde(skip)]
        waited_ms: u64,
    },
    /// A tick while the cluster is low on disk space. No data can be added until the next [`Op::Tick`]. Requires
    /// cluster level 4.
    #[strum(serialize = "tick")]
    LowDiskTick {
        /// The cluster's default byte quota, or 0 for none.
        default_quota: u64,
    },
}

/// New values of quotas. `None` leaves a quota unchanged, and 0 restores its default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaChange {
    /// Whether `bytes`, `shards` and `runs` apply to the command's tenant, instead of every tenant.
    pub is_for_tenant: bool,
    /// The limit on the size of all runs.
    pub cluster_bytes: Option<u64>,
    /// The limit on the size of a tenant's runs.
    pub bytes: Option<u64>,
    /// The limit on a tenant's shards.
    pub shards: Option<u64>,
    /// The limit on a tenant's runs.
    pub runs: Option<u64>,
}

/// A root shard to register.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardSpec {
    /// The shard's name, which must not contain `~`.
    pub shard: ShardId,
    /// The shard's key range.
    pub range: Range,
    /// Opaque to the service.
    #[serde(with = "crate::bytes")]
    pub metadata: Vec<u8>,
}

/// Identifies a lease. Every write under the lease includes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaseRef {
    /// The shard.
    pub shard: ShardId,
    /// The worker that holds the lease.
    pub worker: WorkerId,
    /// The fence of the grant.
    pub fence: Fence,
}

/// How far a shard has been processed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Cursor {
    /// The last key fully processed; never empty.
    #[serde(with = "crate::bytes")]
    pub key: Key,
    /// The caller's own resume data; never compared.
    #[serde(with = "crate::bytes")]
    pub token: Vec<u8>,
}

impl Command {
    /// The command's encoded size in the log, in bytes.
    pub fn size(&self) -> usize {
        size(self)
    }
}

/// The size of a value's `postcard` encoding.
pub(super) fn size(value: &impl Serialize) -> usize {
    postcard::serialized_size(value).expect("commands and rows are always serializable")
}
