//! The size of the state, as `quotas.proto` defines it. It estimates memory, but depends only on the replicated data, so all
//! nodes make the same decisions.

use super::answer::ShardStatus;
use super::command::Cursor;
use super::range::Range;
use super::shard::Shard;

pub(super) const RUN: u64 = 4_096;
pub(super) const RESPONSE: u64 = 200;
pub(super) const MEMBER: u64 = 512;
const SHARD: u64 = 640;
const VACANT_SLOT: u64 = 256;

pub(super) fn of_new_shard(range: &Range) -> u64 {
    SHARD + (range.start.len() + range.end.len()) as u64
}

pub(super) fn of_cursor(cursor: Option<&Cursor>) -> u64 {
    cursor.map_or(0, |cursor| (cursor.key.len() + cursor.token.len()) as u64)
}

/// Sums over a run's shard records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ShardSizes {
    pub(super) bytes: u64,
    /// The Active shards that have been granted, and their remembered responses.
    in_use: u64,
    responses: u64,
}

impl ShardSizes {
    fn of(shard: &Shard) -> Self {
        if shard.is_vacant() {
            return ShardSizes { bytes: VACANT_SLOT, ..ShardSizes::default() };
        }
        let variable = of_cursor(shard.cursor.as_deref()) + (shard.reason.len() + shard.recent_bytes) as u64;
        let responses = if shard.status == ShardStatus::Active { shard.recent.len() as u64 } else { 0 };
        ShardSizes { bytes: of_new_shard(&shard.range) + variable, in_use: (responses > 0).into(), responses }
    }

    pub(super) fn of_all<'a>(shards: impl Iterator<Item = &'a Shard>) -> Self {
        let mut sizes = ShardSizes::default();
        shards.for_each(|shard| sizes.insert(shard));
        sizes
    }

    pub(super) fn insert(&mut self, shard: &Shard) {
        let ShardSizes { bytes, in_use, responses } = ShardSizes::of(shard);
        self.bytes += bytes;
        self.in_use += in_use;
        self.responses += responses;
    }

    pub(super) fn remove(&mut self, shard: &Shard) {
        let ShardSizes { bytes, in_use, responses } = ShardSizes::of(shard);
        self.bytes -= bytes;
        self.in_use -= in_use;
        self.responses -= responses;
    }

    /// The bytes that holders can still add by renewing. They count from the first grant, because no renewal is refused.
    pub(super) fn reserved(self, responses_per_shard: usize) -> u64 {
        (self.in_use * responses_per_shard as u64).saturating_sub(self.responses) * RESPONSE
    }
}
