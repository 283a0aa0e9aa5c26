//! The rules that depend on the cluster level (format version) or that a planted bug can break. Keeping them here keeps
//! both concerns out of the main logic.

use std::sync::Arc;

use super::answer::{RunStatus, RunSummary, ShardStatus};
use super::claims::Claims;
use super::command::{Command, Cursor};
use super::error::Rejection;
use super::ids::{Fence, OpId, RunId, Stamp};
use super::oplog::CommandHash;
use super::range::{Key, Range};
use super::run::Context;
use super::shard::{Lease, Shard, Timing, is_live};
use crate::level::Level;
use crate::mutants::{Mutant, Planted};

/// Only an Active shard can be granted.
pub(super) fn may_be_acquired(status: ShardStatus, planted: Planted) -> bool {
    status == ShardStatus::Active || (status == ShardStatus::Done && planted.is(Mutant::DoneIsAcquirable))
}

/// A live lease blocks other workers.
pub(super) fn blocks_grants(cx: &Context, lease: &Lease) -> bool {
    is_live(lease.deadline, cx.now, cx.planted) && !cx.planted.is(Mutant::AcquireIgnoresLiveLease)
}

/// A write needs the shard's current fence, with or without the rise of its grant.
pub(super) fn is_fenced_off(cx: &Context, shard: &Shard, fence: Fence) -> bool {
    if fence > shard.fence {
        return fence.0 - shard.fence.0 != cx.rises.at(shard.timing.turn);
    }
    fence < shard.fence && !cx.planted.is(Mutant::FenceUnchecked)
}

/// A write needs a live lease. This also applies when a planted bug accepts an old fence.
pub(super) fn has_expired(cx: &Context, lease: &Lease) -> bool {
    !is_live(lease.deadline, cx.now, cx.planted) && !cx.planted.is(Mutant::ExpiryUnchecked)
}

/// Taking over an expired lease raises the fence, like any other grant.
pub(super) fn grant_raises_fence(shard: &Shard, planted: Planted) -> bool {
    shard.lease.is_none() || !planted.is(Mutant::FenceNotRaisedOnTakeover)
}

/// Creating a run leaves the floor of new tenants' fences unchanged.
pub(super) fn keep_floor(floor: &mut Fence, planted: Planted) {
    if planted.is(Mutant::EntryAppliedDifferently) && *floor == Fence(0) {
        *floor = Fence(1);
    }
}

/// A Done shard is never reopened, except by the planted bug that grants a lease on one.
pub(super) fn reopen(shard: &mut Shard, planted: Planted) {
    if planted.is(Mutant::DoneIsAcquirable) {
        shard.status = ShardStatus::Active;
    }
}

/// Unpark raises the fence, so that the worker that parked the shard cannot write again.
pub(super) fn unpark_raises_fence(planted: Planted) -> bool {
    !planted.is(Mutant::UnparkKeepsFence)
}

/// A released shard keeps its cursor for the next holder.
pub(super) fn keep_cursor(shard: &mut Shard, planted: Planted) {
    if planted.is(Mutant::ReleaseForgetsCursor) {
        shard.cursor = None;
    }
}

/// A grant records its time, and moves the shard to the end of the claim order. Not recorded at cluster level 0.
pub(super) fn record_grant(cx: &Context, timing: &mut Timing) {
    if cx.level.records_timing() {
        let turn = if cx.planted.is(Mutant::ClaimsIgnoreTurns) { 0 } else { cx.index };
        (timing.turn, timing.since) = (turn, cx.now);
    }
}

/// The time of the cursor's last move: now, unless only its token changes. Not recorded at cluster level 0.
pub(super) fn moved(cx: &Context, shard: &Shard, cursor: &Cursor) -> Option<Stamp> {
    let stays = shard.cursor.as_ref().is_some_and(|old| old.key == cursor.key);
    if stays || !cx.level.records_timing() { shard.timing.moved } else { Some(cx.now) }
}

/// The log index to record for a deletion. None is recorded at cluster level 0.
pub(super) fn deleted_at(level: Level, index: u64) -> u64 {
    if level.records_timing() { index } else { 0 }
}

/// A cursor lies inside the range.
pub(super) fn owns(cx: &Context, shard: &Shard, cursor: &Cursor) -> bool {
    shard.range.contains(&cursor.key, cx.planted) || cx.planted.is(Mutant::CursorLeavesRange)
}

/// A cursor never moves backwards.
pub(super) fn moves_back(cx: &Context, shard: &Shard, cursor: &Cursor) -> bool {
    let back = shard.cursor.as_ref().is_some_and(|old| cursor.key < old.key);
    back && !cx.planted.is(Mutant::CursorMovesBack)
}

/// A run is complete when none of its shards is Active or Parked.
pub(super) fn is_finished(unfinished: u64, planted: Planted) -> bool {
    unfinished == 0 || planted.is(Mutant::CompleteRunIgnoresActive)
}

/// Ending a run cancels its unfinished shards and raises their fences.
pub(super) fn end_fences(planted: Planted) -> bool {
    !planted.is(Mutant::CancelDoesNotFence)
}

/// Only an ended run may be deleted, whether it is Done, Failed or Cancelled.
pub(super) fn may_be_deleted(status: RunStatus, planted: Planted) -> bool {
    let kept = planted.is(Mutant::FailedRunUndeletable) && status == RunStatus::Failed;
    (status.is_terminal() || planted.is(Mutant::LiveRunDeletable)) && !kept
}

/// A read returns a run's actual status, even after it has ended.
pub(super) fn as_read(mut summary: RunSummary, planted: Planted) -> Result<RunSummary, Rejection> {
    if planted.is(Mutant::EndedRunForgotten) && summary.status.is_terminal() {
        return Err(Rejection::RunNotFound);
    }
    if planted.is(Mutant::FailedRunReadsCancelled) && summary.status == RunStatus::Failed {
        summary.status = RunStatus::Cancelled;
    }
    Ok(summary)
}

/// The op log replays the response to every retry whose op id it still has.
pub(super) fn op_log_forgets(planted: Planted) -> bool {
    planted.is(Mutant::OpLogForgotten)
}

/// Two calls with the same op id are the same request only if their payloads match.
pub(super) fn is_same_request(known: CommandHash, payload: CommandHash, planted: Planted) -> bool {
    known == payload || planted.is(Mutant::OpIdConflictUnchecked)
}

/// The new shard of a residual split starts at the split point.
pub(super) fn residual_start<'a>(whole: &'a Range, at: &'a Key, planted: Planted) -> &'a Key {
    if planted.is(Mutant::ResidualOverlaps) { &whole.start } else { at }
}

/// A child shard starts exactly at its split point, so that no key falls between two children.
pub(super) fn child_start(cut: &Key, planted: Planted) -> Key {
    if planted.is(Mutant::SplitDropsBoundary) { [&cut[..], &[0]].concat().into() } else { cut.clone() }
}

/// The first child of a split inherits its parent's cursor.
pub(super) fn first_cursor(parent: &Shard, planted: Planted) -> Option<Arc<Cursor>> {
    if planted.is(Mutant::SplitMovesCursor) {
        let from = parent.cursor.as_ref().map_or(&parent.range.start, |cursor| &cursor.key);
        return Some(Arc::new(Cursor { key: [&from[..], &[0]].concat().into(), token: Vec::new() }));
    }
    parent.cursor.clone()
}

/// A cluster that is restored from a backup never reuses a fence of the original cluster.
pub(super) fn restored_fence_floor(floor: u64, planted: Planted) -> u64 {
    if planted.is(Mutant::RestoreKeepsFences) { 0 } else { floor }
}

/// A retry gets its original response, even after the lease has ended.
pub(super) fn checks_op_log_first(planted: Planted) -> bool {
    !planted.is(Mutant::OpLogAfterLease)
}

/// A snapshot includes the op log.
pub(super) fn snapshots_op_log(planted: Planted) -> bool {
    !planted.is(Mutant::SnapshotWithoutOpLog)
}

/// A claim takes a shard only from the requested run.
pub(super) fn claims_in_named_run(planted: Planted) -> bool {
    !planted.is(Mutant::RunOfClaimIgnored)
}

/// A run grants no lease while it has `limit` live ones.
pub(super) fn is_at_limit(cx: &Context, claims: &Claims, limit: u32) -> bool {
    let recorded = || claims.leases_from((Stamp::default(), 0)).count() as u64;
    let leases = if cx.planted.is(Mutant::LimitCountsExpired) { recorded() } else { claims.live(cx.now) };
    leases >= u64::from(limit) + u64::from(cx.planted.is(Mutant::LimitOffByOne))
}

/// Only a Parked shard can be skipped.
pub(super) fn skips_unparked(status: ShardStatus, planted: Planted) -> bool {
    status == ShardStatus::Active && planted.is(Mutant::ActiveShardSkippable)
}

/// A removed item is deleted only when its lease ends.
pub(super) fn removal_time(cx: &Context, lease_end: Stamp) -> Stamp {
    if cx.planted.is(Mutant::RemovalEndsLease) { cx.now } else { lease_end }
}

/// A deleted run raises its tenant's fence floor. So does the run of the tenant's locks.
pub(super) fn raises_floor(run: &RunId, planted: Planted) -> bool {
    !(planted.is(Mutant::LockFenceRestarts) && run.is_locks())
}

/// A new shard's metadata counts towards the byte quotas.
pub(super) fn metadata_bytes(metadata: &[u8], planted: Planted) -> u64 {
    if planted.is(Mutant::QuotaIgnoresMetadata) { 0 } else { metadata.len() as u64 }
}

/// At a ceiling, a run can still work on some of its shards.
pub(super) fn runs_have_allowances(cx: &Context) -> bool {
    cx.level.isolates_tenants() && !cx.planted.is(Mutant::CeilingStopsRuns)
}

/// A tenant's growth beyond its quota counts against that tenant, and not against the cluster's quota.
pub(super) fn charges_growth_to_tenant(level: Level, planted: Planted) -> bool {
    level.isolates_tenants() && !planted.is(Mutant::GrowthChargedToCluster)
}

/// A dropped grant keeps its op id.
pub(super) fn op_id_of_dropped_grant(op_id: OpId, planted: Planted) -> OpId {
    if planted.is(Mutant::DroppedGrantForgotten) { OpId(!op_id.0) } else { op_id }
}

/// The retention time starts only once the run has ended.
pub(super) fn starts_retention(status: RunStatus, planted: Planted) -> bool {
    status.is_terminal() || planted.is(Mutant::RetentionDeletesLiveRun)
}

/// An operation enters the log only once every node can decode it.
pub(super) fn required_level(command: &Command, planted: Planted) -> Level {
    match command.op.level() {
        level if command.run.is_locks() => level.max(Level::QUOTAS_AND_POOLS),
        Level::LIMITS_AND_SKIPS if planted.is(Mutant::CommandBeforeLevel) => Level::default(),
        level => level,
    }
}
