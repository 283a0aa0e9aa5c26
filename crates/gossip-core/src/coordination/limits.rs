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

/// The limits that an operator can configure. They are replicated, so that all nodes make the same decisions.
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
