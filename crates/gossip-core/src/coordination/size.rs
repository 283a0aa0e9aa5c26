//! The size of the state, as `quotas.proto` defines it.
//! It estimates memory, but depends only on the replicated data, so all nodes make the same decisions.

use serde::Serialize;

use super::answer::ShardStatus;
use super::command::Cursor;
use super::range::Range;
use super::shard::Shard;
use crate::level::Level;

pub(super) const RUN: u64 = 4_096;
pub(super) const RESPONSE: u64 = 200;
pub(super) const MEMBER: u64 = 512;
const SHARD: u64 = 640;
const VACANT_SLOT: u64 = 256;
const DROPPED_GRANT: u64 = 64;

pub(super) fn of_new_shard(range: &Range) -> u64 {
    SHARD + (range.start.len() + range.end.len()) as u64
}

pub(super) fn of_cursor(cursor: Option<&Cursor>) -> u64 {
    cursor.map_or(0, |cursor| (cursor.key.len() + cursor.token.len()) as u64)
}

/// The bytes of a run, a tenant or the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Usage {
    pub(super) stored: u64,
    /// The part that finished shards can free by dropping their responses.
    pub(super) spare: u64,
    /// The part that work does not change: runs and shards with their metadata and ranges.
    pub(super) base: u64,
}

impl Usage {
    /// The size that quotas limit.
    pub(super) fn size(self, level: Level) -> u64 {
        if level.isolates_tenants() { self.stored - self.spare } else { self.stored }
    }

    /// Replaces one term of this sum.
    pub(super) fn replace(&mut self, before: Usage, after: Usage) {
        self.stored = self.stored - before.stored + after.stored;
        self.spare = self.spare - before.spare + after.spare;
        self.base = self.base - before.base + after.base;
    }
}

/// Sums over a run's shard records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ShardSizes {
    pub(super) usage: Usage,
    /// The Active shards that have been granted, and their remembered responses.
    in_use: u64,
    responses: u64,
    /// The size of the unfinished shards' responses, and the part of it that is ranges and cursors.
    pub(super) unfinished_responses: u64,
    pub(super) unfinished_cursors: u64,
}

impl ShardSizes {
    fn of(shard: &Shard) -> Self {
        let mut sizes = ShardSizes::default();
        if shard.is_vacant() {
            sizes.usage.stored = VACANT_SLOT;
            return sizes;
        }
        let remembered = shard.remembered;
        let responses = u64::from(remembered.responses) * RESPONSE + u64::from(remembered.bytes);
        let op_log = responses + u64::from(remembered.dropped_grants) * DROPPED_GRANT;
        sizes.usage.base = of_new_shard(&shard.range);
        sizes.usage.stored = sizes.usage.base + of_cursor(shard.cursor.as_deref()) + shard.reason.len() as u64 + op_log;
        if shard.has_spare_responses() {
            sizes.usage.spare = op_log - u64::from(remembered.grants) * DROPPED_GRANT;
        }
        if !shard.status.is_terminal() {
            sizes.unfinished_responses = responses;
            sizes.unfinished_cursors = remembered.bytes.into();
        }
        if shard.status == ShardStatus::Active {
            sizes.responses = remembered.responses.into();
            sizes.in_use = (sizes.responses > 0).into();
        }
        sizes
    }

    pub(super) fn of_all<'a>(shards: impl Iterator<Item = &'a Shard>) -> Self {
        let mut sizes = ShardSizes::default();
        shards.for_each(|shard| sizes.insert(shard));
        sizes
    }

    pub(super) fn insert(&mut self, shard: &Shard) {
        self.replace(ShardSizes::default(), ShardSizes::of(shard));
    }

    pub(super) fn remove(&mut self, shard: &Shard) {
        self.replace(ShardSizes::of(shard), ShardSizes::default());
    }

    fn replace(&mut self, old: ShardSizes, new: ShardSizes) {
        self.usage.replace(old.usage, new.usage);
        self.in_use = self.in_use - old.in_use + new.in_use;
        self.responses = self.responses - old.responses + new.responses;
        self.unfinished_responses = self.unfinished_responses - old.unfinished_responses + new.unfinished_responses;
        self.unfinished_cursors = self.unfinished_cursors - old.unfinished_cursors + new.unfinished_cursors;
    }

    /// The bytes that holders can still add by renewing.
    /// They count from the first grant, because no renewal is refused.
    pub(super) fn reserved(self, responses_per_shard: usize) -> u64 {
        (self.in_use * responses_per_shard as u64).saturating_sub(self.responses) * RESPONSE
    }
}
