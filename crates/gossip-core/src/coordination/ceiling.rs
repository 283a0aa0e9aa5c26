//! The operations allowed to a run once its tenant or the cluster has reached its ceiling.
//! `quotas.proto` has the rules.
//!
//! From cluster level 4 on, each run has an allowance for the responses of its unfinished shards. It depends on nothing
//! outside the run, and finishing a shard frees its part. So a run can always continue with some of its shards.

use super::command::Op;
use super::error::Rejection;
use super::ids::WorkerId;
use super::limits::{OP_LOG_PER_SHARD, SMALL_CURSOR};
use super::rules;
use super::run::{Context, Run};
use super::shard::Slot;
use super::size;

/// The allowance suffices for about three shards in progress, and one more for every twenty shards of the run.
const ALLOWANCE_PER_RUN: u64 = 32 * 1024;
const ALLOWANCE_PER_SHARD: u64 = 640;
/// A run keeps the response to every change of its settings. At a ceiling, it keeps at most about this many.
const RUN_RESPONSES: usize = 32;
/// When a grant that waits for room is tried again, in milliseconds. Work in any run can make room.
const RETRY_MS: u64 = 250;

impl Run {
    /// A shard's first grant reserves its op log, and every grant remembers its cursor.
    pub(super) fn admit_growth_by_grant(&self, cx: &Context, slot: Slot, is_claim: bool) -> Result<(), Rejection> {
        let Err(at_ceiling) = cx.room.admit_growth() else { return Ok(()) };
        let shard = &self.shards.records[slot as usize];
        let is_first = shard.remembered.responses == 0;
        let has_large_cursor = size::of_cursor(shard.cursor.as_deref()) > SMALL_CURSOR;
        if !rules::runs_have_allowances(cx) {
            return if is_first || has_large_cursor { Err(at_ceiling) } else { Ok(()) };
        }
        let sizes = self.shards.sizes;
        let allowance = ALLOWANCE_PER_RUN + ALLOWANCE_PER_SHARD * self.shards.count();
        let in_progress = sizes.unfinished_responses + sizes.reserved(OP_LOG_PER_SHARD);
        // Items and locks never finish, so they cannot take turns.
        let shards_finish = self.pool.is_none();
        let lacks_room_for_responses = is_first && shards_finish && in_progress >= allowance;
        let lacks_room_for_cursor = has_large_cursor && sizes.unfinished_cursors >= allowance;
        if !lacks_room_for_responses && !lacks_room_for_cursor {
            Ok(())
        } else if shards_finish && self.claims.next_expiry(cx.now).is_some() {
            Err(Rejection::RunAtCeiling { retry_ms: RETRY_MS, is_claim })
        } else {
            Err(at_ceiling)
        }
    }

    /// The shard for a claim: `next`, or one whose work has begun if there is no room for `next`.
    pub(super) fn claimable(&self, cx: &Context, next: Slot) -> Result<Slot, Rejection> {
        let admit = |slot| self.admit_growth_by_grant(cx, slot, true).map(|()| slot);
        admit(next).or_else(|rejection| match self.claims.first_begun() {
            Some(begun) if cx.level.isolates_tenants() => admit(begun),
            _ => Err(rejection),
        })
    }

    /// Limits the changes of a run's settings. A lease limit can always be removed, because it may pause the run.
    pub(super) fn admit_setting(&self, cx: &Context, op: &Op) -> Result<(), Rejection> {
        let is_optional = match op {
            Op::SetRunLimit { limit } => limit.is_some() || self.limit.is_none(),
            op => matches!(op, Op::SetRunRetention { .. }),
        };
        let grows = is_optional && self.log.run_responses() >= RUN_RESPONSES;
        if grows && cx.level.isolates_tenants() { cx.room.admit_growth() } else { Ok(()) }
    }

    /// Limits the members for which a pool has no items.
    pub(super) fn admit_member(&self, cx: &Context, worker: &WorkerId) -> Result<(), Rejection> {
        let Some(pool) = &self.pool else { return Ok(()) };
        let grows = !pool.members.contains_key(worker) && pool.members.len() as u64 > self.shards.count();
        if grows && cx.level.isolates_tenants() { cx.room.admit_growth() } else { Ok(()) }
    }
}
