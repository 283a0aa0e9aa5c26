//! Size limits of requests. Each has its own error.

use serde::{Deserialize, Serialize};

/// The maximum size of a key, in bytes.
pub const MAX_KEY: usize = 4 * 1024;
/// The maximum size of a cursor's token, in bytes.
pub const MAX_CURSOR_TOKEN: usize = 64 * 1024;
/// The maximum size of a shard's or run's metadata, in bytes.
pub const MAX_METADATA: usize = 16 * 1024;
/// The maximum size of the reason for parking a shard or ending a run, in bytes.
pub const MAX_REASON: usize = 1024;
/// The maximum number of root shards in a run.
pub const MAX_ROOTS: usize = 10_000;
/// The maximum number of children of one split.
pub const MAX_CHILDREN: usize = 256;
/// The maximum number of rows in a page.
pub const MAX_PAGE: usize = 1_000;
/// The maximum size of a page, in bytes. A page always has at least one row.
pub const MAX_PAGE_BYTES: usize = 1024 * 1024;
/// The shortest lease, in milliseconds: with less, a brief network delay would expire every lease.
pub const MIN_LEASE_MS: u64 = 100;
/// The longest lease, in milliseconds: one day.
pub const MAX_LEASE_MS: u64 = 24 * 60 * 60 * 1000;
/// The number of evictable responses that the op log keeps for each shard.
pub const OP_LOG_PER_SHARD: usize = 64;
/// The maximum size of the ranges and cursors in a shard's evictable responses. With large cursors, the op log keeps
/// fewer than [`OP_LOG_PER_SHARD`] responses, but always at least three.
pub const OP_LOG_BYTES_PER_SHARD: usize = 256 * 1024;
/// The number of run deletions recorded for each tenant, so that a retry cannot delete a new run with the same name.
pub const DELETIONS_PER_TENANT: usize = 1_024;
/// The number of tenants without runs that are retained.
pub const IDLE_TENANTS: usize = 1_024;

/// The maximum number of items in a pool, and of locks in a tenant.
pub const MAX_ITEMS: usize = 100_000;
/// The maximum number of members of a pool.
pub const MAX_MEMBERS: u64 = 1_024;
/// The number of responses that the op log keeps for each item of a pool.
/// Items are renewed for ever, so each has them all.
pub const OP_LOG_PER_ITEM: usize = 8;
/// The number of op ids that are remembered of quota changes, and of each pool's additions and removals.
pub const RECENT_CHANGES: usize = 1_024;
/// How long a lock's shard is kept after its lease has ended, in milliseconds, so that retries get their responses.
pub const UNUSED_LOCK_MS: u64 = 60_000;
/// The shortest retention time, in milliseconds.
pub const MIN_RETENTION_MS: u64 = 1_000;
/// The largest cursor that is always stored and granted at a ceiling, in bytes.
pub const SMALL_CURSOR: u64 = 1_024;
/// The maximum number of tenants with quotas of their own.
pub const TENANTS_WITH_QUOTAS: u64 = 10_000;

/// The quotas with which a cluster is created. They are replicated, so that all nodes make the same decisions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quotas {
    /// The maximum number of shards in a tenant, including finished ones.
    pub shards_per_tenant: u64,
    /// The maximum number of runs in a tenant, including ended ones.
    pub runs_per_tenant: u64,
}

impl Default for Quotas {
    fn default() -> Self {
        Quotas { shards_per_tenant: 1_000_000, runs_per_tenant: 10_000 }
    }
}
