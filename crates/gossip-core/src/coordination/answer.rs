//! The state machine's responses: results of mutations and of reads.

use serde::{Deserialize, Serialize};

use super::command::Cursor;
use super::ids::{Fence, RunId, ShardId, Stamp, TenantId, WorkerId};
use super::limits::{MAX_METADATA, MAX_PAGE_BYTES};
use super::range::Range;

/// The result of a successful mutation. A retry with the same op id gets the same result from the op log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The run after create, register, start, complete, fail or cancel.
    Run(RunSummary),
    /// The run was deleted.
    RunDeleted,
    /// The result of an acquire or a claim.
    Granted(Grant),
    /// The result of a renewal.
    Renewed {
        /// When the lease was renewed, on the lease clock.
        granted: Stamp,
        /// The lease ends when the lease clock reaches this.
        deadline: Stamp,
    },
    /// The result of a checkpoint: the stored cursor.
    Checkpointed {
        /// The cursor.
        cursor: Cursor,
    },
    /// The result of a release.
    Released,
    /// The result of completing a shard.
    Completed,
    /// The result of parking a shard.
    Parked,
    /// The result of unparking a shard.
    Unparked {
        /// The shard's new fence.
        fence: Fence,
    },
    /// The result of a split-replace.
    Replaced {
        /// The new shards in order of their ranges.
        children: Vec<ChildShard>,
    },
    /// The result of a split-residual.
    Split {
        /// The new shard, which has the upper part of the range.
        residual: ChildShard,
    },
    /// The result of skipping a shard.
    Skipped,
    /// The result of a mutation that returns no data.
    Done,
}

/// A lease as granted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The shard: for a claim, the one that was chosen.
    pub shard: ShardId,
    /// The worker that holds the lease.
    pub worker: WorkerId,
    /// The fence that every write under this lease must include.
    pub fence: Fence,
    /// The [rise of the fence offset](super::OffsetRises) at the grant.
    #[serde(skip)]
    pub offset_rise: u64,
    /// When the lease was granted, on the lease clock.
    pub granted: Stamp,
    /// The lease ends when the lease clock reaches this.
    pub deadline: Stamp,
    /// The shard's keys.
    pub range: Range,
    /// The last checkpoint, from which the new holder resumes.
    pub cursor: Option<Cursor>,
    /// The metadata that the shard was registered with.
    #[serde(with = "crate::bytes")]
    pub metadata: Vec<u8>,
}

/// A shard created by a split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildShard {
    /// The new shard's name.
    pub shard: ShardId,
    /// The new shard's key range.
    pub range: Range,
}

/// The status of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ShardStatus {
    /// Unfinished; leased or free.
    Active,
    /// Excluded from leasing until an operator unparks or skips it.
    Parked,
    /// The whole range has been processed.
    Done,
    /// The shard was split, and replaced by its children.
    Split,
    /// The shard's run failed or was cancelled.
    Cancelled,
}

impl RunStatus {
    /// Whether this status is final.
    pub fn is_terminal(self) -> bool {
        matches!(self, RunStatus::Done | RunStatus::Failed | RunStatus::Cancelled)
    }

    /// The status name in test histories: `open`, `active`, ...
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
    /// Whether this status is final.
    pub fn is_terminal(self) -> bool {
        matches!(self, ShardStatus::Done | ShardStatus::Split | ShardStatus::Cancelled)
    }

    /// The status name in test histories: `active`, `parked`, ...
    pub fn name(self) -> &'static str {
        match self {
            ShardStatus::Active => "active",
            ShardStatus::Parked => "parked",
            ShardStatus::Done => "done",
            ShardStatus::Split => "split",
            ShardStatus::Cancelled => "cancelled",
        }
    }
}

/// A run with its shard counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunSummary {
    /// The run's name.
    pub run: RunId,
    /// The run's status.
    pub status: RunStatus,
    /// The metadata that the run was created with.
    #[serde(with = "crate::bytes")]
    pub metadata: Vec<u8>,
    /// Why the run failed or was cancelled; empty otherwise.
    pub reason: String,
    /// The number of registered root shards.
    pub roots: u64,
    /// The number of shards in each status.
    pub counts: ShardCounts,
    /// The log index of the last change to the run or one of its shards.
    pub changed_at: u64,
    /// The maximum number of live leases, if one is set.
    pub limit: Option<u32>,
    /// The number of live leases as of the last applied entry. Only reads report it.
    pub leased: Option<u64>,
    /// Whether the run is a pool.
    pub pool: bool,
    /// How long the run is kept after it has ended. Only reads report it.
    pub retention_ms: Option<u64>,
    /// The run's size. Only reads report it.
    pub bytes: Option<u64>,
}

/// Amounts of the three things that quotas limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amounts {
    /// The size of runs.
    pub bytes: Option<u64>,
    /// The number of shards, including finished ones.
    pub shards: Option<u64>,
    /// The number of runs, including ended ones.
    pub runs: Option<u64>,
}

/// The use and the quotas of the cluster and of some tenants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotasView {
    /// The size of all runs.
    pub cluster_bytes: u64,
    /// The limit on that size.
    pub cluster_quota: Option<u64>,
    /// The quotas of a tenant that has none of its own.
    pub tenant_default: Amounts,
    /// Each tenant with its use and its quotas.
    pub tenants: Vec<(TenantId, Amounts, Amounts)>,
    /// Whether there is another page.
    pub more: bool,
}

/// A pool's members and item counts, from which workers compute their shares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolView {
    /// The run's status.
    pub status: RunStatus,
    /// The number of items, without those that are being removed.
    pub items: u64,
    /// The number of items without a live lease.
    pub unowned: u64,
    /// The members, in the order in which they joined.
    pub members: Vec<PoolMember>,
    /// The caller's shards whose items are being removed.
    pub removing: Vec<ShardId>,
}

/// A member of a pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolMember {
    /// The worker.
    pub worker: WorkerId,
    /// The most items that it takes.
    pub capacity: Option<u32>,
    /// The number of its recorded leases, some of which may have expired.
    pub held: u64,
}

/// A tenant's runs and shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantSummary {
    /// The tenant's name.
    pub tenant: TenantId,
    /// The number of runs, including ended ones.
    pub runs: u64,
    /// The number of shards in each status, over all its runs.
    pub counts: ShardCounts,
}

/// Shard counts, by status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardCounts {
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
    /// The number of Done shards that were skipped. The op log's format predates this field, and stores it separately.
    #[serde(skip)]
    pub skipped: u64,
}

/// The current state of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardView {
    /// The shard's name.
    pub shard: ShardId,
    /// The shard that it was split from.
    pub parent: Option<ShardId>,
    /// The shard's current key range.
    pub range: Range,
    /// The shard's status.
    pub status: ShardStatus,
    /// The current fence.
    pub fence: Fence,
    /// The recorded lease. Expiry does not change the state, so it may have expired.
    pub lease: Option<LeaseView>,
    /// How far the shard has been processed.
    pub cursor: Option<Cursor>,
    /// The metadata supplied at registration. Child shards inherit it.
    #[serde(with = "crate::bytes")]
    pub metadata: Vec<u8>,
    /// Why the shard is parked. A skipped or cancelled shard keeps the reason.
    pub reason: String,
    /// When the cursor last moved. `None` if it has not moved since the upgrade to cluster level 1.
    pub moved: Option<Stamp>,
    /// Whether the shard is Done because an operator skipped it.
    pub skipped: bool,
}

/// A recorded lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseView {
    /// The worker that holds the lease.
    pub worker: WorkerId,
    /// When the lease was granted, on the lease clock. `None` for a grant at cluster level 0.
    pub acquired: Option<Stamp>,
    /// As in [`Grant`].
    #[serde(skip)]
    pub offset_rise: u64,
    /// When the lease was granted or last renewed, on the lease clock.
    pub granted: Stamp,
    /// The lease is live while the lease clock is below this value.
    pub deadline: Stamp,
}

/// A read, limited to one tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantQuery {
    /// The caller's tenant.
    pub tenant: TenantId,
    /// The query.
    pub query: Query,
}

/// The kinds of reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// The tenants that have runs, by name, regardless of the caller's tenant. For operators.
    Tenants {
        /// List only the tenants after this one.
        after: Option<TenantId>,
        /// The page size, from 1 to [`super::limits::MAX_PAGE`].
        limit: usize,
    },
    /// One run.
    Run {
        /// The run.
        run: RunId,
    },
    /// A tenant's runs in order of their names.
    Runs {
        /// List only the runs after this one.
        after: Option<RunId>,
        /// The page size, from 1 to [`super::limits::MAX_PAGE`].
        limit: usize,
    },
    /// One shard.
    Shard {
        /// The shard's run.
        run: RunId,
        /// The shard.
        shard: ShardId,
    },
    /// A run's shards in order of their names.
    Shards {
        /// The run.
        run: RunId,
        /// List only the shards after this one.
        after: Option<ShardId>,
        /// List only the shards with this status.
        status: Option<ShardStatus>,
        /// Leaves each shard's metadata empty.
        omit_metadata: bool,
        /// The page size, from 1 to [`super::limits::MAX_PAGE`].
        limit: usize,
    },
    /// The use and the quotas of the caller's tenant.
    Quota,
    /// Those of the tenants that have runs or quotas of their own, by name, regardless of the caller's tenant.
    /// For operators.
    Quotas {
        /// List only the tenants after this one.
        after: Option<TenantId>,
        /// The page size, from 1 to [`super::limits::MAX_PAGE`].
        limit: usize,
    },
    /// A pool's members and counts.
    Pool {
        /// The pool.
        run: RunId,
        /// The worker whose items that are being removed are listed.
        worker: Option<WorkerId>,
    },
}

impl Query {
    /// An upper bound on the size of a listing's response, in bytes. A single row is less than 100 KiB.
    pub fn page_bytes(&self) -> usize {
        match self {
            Query::Runs { limit, .. } | Query::Shards { limit, .. } => {
                limit.saturating_mul(MAX_METADATA).min(MAX_PAGE_BYTES)
            }
            // Each row has a name and a few numbers.
            Query::Tenants { limit, .. } | Query::Quotas { limit, .. } => limit.saturating_mul(256),
            Query::Run { .. } | Query::Shard { .. } | Query::Quota | Query::Pool { .. } => 0,
        }
    }
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum View {
    /// The result of [`Query::Tenants`].
    Tenants {
        /// The page.
        tenants: Vec<TenantSummary>,
        /// Whether there is another page.
        more: bool,
    },
    /// The result of [`Query::Run`].
    Run(RunSummary),
    /// The result of [`Query::Runs`].
    Runs {
        /// The page.
        runs: Vec<RunSummary>,
        /// Whether there is another page.
        more: bool,
    },
    /// The result of [`Query::Shard`].
    Shard(ShardView),
    /// The result of [`Query::Shards`].
    Shards {
        /// The page.
        shards: Vec<ShardView>,
        /// Whether there is another page.
        more: bool,
    },
    /// The result of [`Query::Quota`] and [`Query::Quotas`].
    Quotas(QuotasView),
    /// The result of [`Query::Pool`].
    Pool(PoolView),
}
