//! The table of operations: the target of each, its cluster level, and the requests that it can
//! unblock.

use strum::VariantNames;

use super::command::{Cursor, LeaseRef, Op};
use super::ids::{ShardId, WorkerId};
use crate::level::Level;

/// The part of the state that an operation names.
#[derive(Clone, Copy, Debug)]
enum Target<'a> {
    Cluster,
    Run,
    /// The items or members of an existing pool.
    Pool,
    Shard(&'a ShardId),
    /// A shard, which must be held under this lease.
    Lease(&'a LeaseRef),
}

/// The queued requests that may get another response after an operation has succeeded.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wakes {
    Nothing,
    /// A shard has become available, or the run has finished.
    Claims,
    /// A lease has ended, and its shard cannot be granted.
    Acquires,
    /// A lease has ended, and its range can be granted again.
    AcquiresAndClaims,
    WholeRun,
}

impl Op {
    /// The [name](Op::name) of every variant.
    pub const NAMES: &[&str] = Op::VARIANTS;

    /// A new operation needs a cluster level that is not released yet, because older nodes cannot
    /// decode it. State that it adds goes into `snapshot.rs` from that level on.
    fn row(&self) -> (Target<'_>, Level, Wakes) {
        use Target::{Cluster, Lease, Pool, Run, Shard};
        match self {
            Op::CreateRun { .. } => (Run, Level(0), Wakes::Nothing),
            Op::RegisterShards { .. } => (Run, Level(0), Wakes::Nothing),
            Op::StartRun => (Run, Level(0), Wakes::Nothing),
            Op::CompleteRun => (Run, Level(0), Wakes::Claims),
            Op::FailRun { .. } => (Run, Level(0), Wakes::WholeRun),
            Op::CancelRun { .. } => (Run, Level(0), Wakes::WholeRun),
            Op::DeleteRun => (Run, Level(0), Wakes::Nothing),
            Op::Acquire { shard, .. } => (Shard(shard), Level(0), Wakes::Nothing),
            Op::Claim { .. } => (Run, Level(0), Wakes::Nothing),
            Op::Renew { lease, .. } => (Lease(lease), Level(0), Wakes::Nothing),
            Op::Checkpoint { lease, .. } => (Lease(lease), Level(0), Wakes::Nothing),
            Op::Release { lease } => (Lease(lease), Level(0), Wakes::AcquiresAndClaims),
            Op::Complete { lease, .. } => (Lease(lease), Level(0), Wakes::Acquires),
            Op::Park { lease, .. } => (Lease(lease), Level(0), Wakes::Acquires),
            Op::Unpark { shard } => (Shard(shard), Level(0), Wakes::Claims),
            Op::SplitReplace { lease, .. } => (Lease(lease), Level(0), Wakes::AcquiresAndClaims),
            Op::SplitResidual { lease, .. } => (Lease(lease), Level(0), Wakes::Claims),
            Op::SetRunLimit { .. } => (Run, Level(2), Wakes::WholeRun),
            Op::Skip { shard } => (Shard(shard), Level(2), Wakes::Nothing),
            Op::SetRunRetention { .. } => (Run, Level(3), Wakes::Nothing),
            Op::SetQuotas(_) => (Cluster, Level(3), Wakes::Nothing),
            Op::Tick { .. } => (Cluster, Level(3), Wakes::Nothing),
            Op::CreatePool { .. } => (Run, Level(3), Wakes::Nothing),
            Op::AddItems { .. } => (Pool, Level(3), Wakes::Claims),
            Op::RemoveItems { .. } => (Pool, Level(3), Wakes::Nothing),
            Op::JoinPool { .. } => (Pool, Level(3), Wakes::Nothing),
            Op::LeavePool { .. } => (Pool, Level(3), Wakes::Nothing),
            Op::ReportItem { lease, .. } => (Lease(lease), Level(3), Wakes::Nothing),
            Op::Lock { .. } => (Run, Level(3), Wakes::Nothing),
            Op::LowDiskTick { .. } => (Cluster, Level(4), Wakes::Nothing),
        }
    }

    fn target(&self) -> Target<'_> {
        let (target, ..) = self.row();
        target
    }

    /// The cluster level that introduced the operation.
    pub(super) fn level(&self) -> Level {
        let (_, level, _) = self.row();
        level
    }

    pub(super) fn wakes(&self) -> Wakes {
        let (.., wakes) = self.row();
        wakes
    }

    /// The name used in logs, metrics and histories.
    pub fn name(&self) -> &'static str {
        self.into()
    }

    /// The target shard, if the operation has one.
    pub fn shard(&self) -> Option<&ShardId> {
        match self.target() {
            Target::Shard(shard) => Some(shard),
            Target::Lease(lease) => Some(&lease.shard),
            Target::Cluster | Target::Run | Target::Pool => None,
        }
    }

    /// The lease under which a write is made, if it needs one.
    pub fn lease(&self) -> Option<&LeaseRef> {
        let Target::Lease(lease) = self.target() else { return None };
        Some(lease)
    }

    /// Whether the operation changes the items or members of an existing pool.
    pub fn changes_pool(&self) -> bool {
        matches!(self.target(), Target::Pool)
    }

    /// The requesting worker, if the operation has one.
    pub fn worker(&self) -> Option<&WorkerId> {
        match self {
            Op::Acquire { worker, .. } | Op::Claim { worker, .. } | Op::Lock { worker, .. } => Some(worker),
            _ => self.lease().map(|lease| &lease.worker),
        }
    }

    /// The new cursor, if the operation has one.
    pub fn cursor(&self) -> Option<&Cursor> {
        match self {
            Op::Checkpoint { cursor, .. } => Some(cursor),
            Op::Complete { cursor, .. } => cursor.as_ref(),
            _ => None,
        }
    }
}
