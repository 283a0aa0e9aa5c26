//! Violations that the harness detects itself, because the history does not show them.

use gossip_check::guarantees::Invariant;
use gossip_check::judge::{Checker, Diagnostics, Validity};
use strum::VariantArray;

use super::result::Check;

/// A check that a load makes. It fails [`Check::Load`] if it belongs to a guarantee, and [`Check::Node`] otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum LoadCheck {
    /// `Client::work` stops when its lease is lost.
    WorkStops,
    /// A pool's command stops when its worker is killed.
    CommandStops,
    /// A complete backup is valid.
    BackupValid,
    /// A backup has every entry that was committed before it was requested.
    BackupCurrent,
    /// The pages of a listing have each shard once.
    Pages,
    /// A forwarded write that was acknowledged has taken effect.
    ForwardedSuccess,
    /// A forwarded write that was definitely rejected has no effect.
    ForwardedFailure,
    /// Every node forwards writes after the faults.
    ForwardingRecovers,
    /// A restored cluster has the runs and shards of its backup.
    RestoredContents,
    /// A restored cluster rejects the original's leases.
    RestoredLeases,
    /// A restored cluster's fences are above the original's.
    RestoredFences,
    /// A restored cluster's log indexes are above the original's.
    RestoredIndexes,
    /// No node of a restored cluster exits.
    RestoredNodesRun,
    /// `Client::work` returns only after its run has ended.
    WorkContinues,
    /// A guard keeps its lease until its notice is due.
    GuardPersists,
    /// Every key of a completed shard was processed.
    KeysProcessed,
    /// No shard is parked without cause.
    NotParked,
    /// A request that is overtaken gets its own response.
    OvertakenResponse,
    /// A request that overtakes another gets its own response.
    OvertakingResponse,
    /// A watch returns each change once, and in order.
    WatchOrder,
    /// A large write to an absent run is rejected.
    LargeWriteRejected,
    /// A gossip view lists each node once.
    UniqueMembers,
    /// `gossipctl` does not panic.
    NoProgramPanic,
    /// A scanner does not panic.
    NoScannerPanic,
    /// A pool's worker does not leave by itself.
    WorkerStays,
    /// A tenant cannot create runs beyond its quota.
    QuotaFills,
    /// Each request of the flood is rejected for the expected reason.
    FloodRejected,
    /// A holder can finish its shards at the quota.
    HolderAtQuota,
    /// The quota is still full after the flood.
    QuotaStays,
    /// Deleting a run makes room for a new one.
    DeletionMakesRoom,
    /// A tenant's work is not rejected below its ceiling.
    GrowthAllowed,
    /// A tenant's growth stops at its ceiling.
    GrowthStops,
    /// A large cursor is rejected at the ceiling.
    CursorAtCeiling,
    /// A run can finish at the ceiling.
    FinishesAtCeiling,
}

impl LoadCheck {
    /// The guarantee whose row fails. Without one, the report lists a node failure.
    fn guarantee(self) -> Option<Invariant> {
        Some(match self {
            Self::WorkStops | Self::CommandStops => Invariant::S1,
            Self::RestoredLeases | Self::RestoredFences => Invariant::S2,
            Self::Pages => Invariant::S4,
            Self::ForwardingRecovers => Invariant::S6,
            Self::BackupValid | Self::BackupCurrent | Self::ForwardedSuccess => Invariant::S8,
            Self::RestoredContents | Self::RestoredIndexes => Invariant::S8,
            Self::ForwardedFailure => Invariant::L,
            _ => return None,
        })
    }
}

/// An amount that a [`LoadCheck`] tolerates.
#[derive(Clone, Copy, Debug, VariantArray)]
pub enum LoadAllowance {
    /// The percentage of its lease by which a guard may give up early.
    Notice,
    /// The seconds for which the commands of a killed worker may run. A busy machine cannot explain so many leases.
    OrphanTime,
    /// The bytes by which the last grant may exceed a tenant's ceiling.
    GrantBytes,
}

impl LoadAllowance {
    pub fn amount(self) -> u32 {
        match self {
            Self::Notice => 10,
            Self::OrphanTime => 20,
            Self::GrantBytes => 13_000,
        }
    }
}

/// A check of the nodes' processes. It fails [`Check::Node`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum NodeCheck {
    /// No node exits before the load begins.
    Starts,
    /// No node exits by itself.
    KeepsRunning,
    /// No node logs a panic or an error.
    CleanLog,
    /// Every node serves in time after the faults.
    Recovers,
    /// Every node exits in time after SIGTERM.
    Stops,
    /// A transfer that has succeeded has made its target the leader, in a new term.
    Transfers,
    /// A backup can be restored, and the restored cluster responds.
    Restores,
    /// A restored cluster serves in time.
    RestoreServes,
    /// A node that refuses a damaged disk has the documented exit code.
    DamageExitCode,
    /// A node does not serve if data that it needs is damaged.
    RefusesDamage,
    /// A node does not serve if damage has changed its stored state.
    RefusesChangedState,
}

/// A case in which a [`NodeCheck`] does not apply.
#[derive(Clone, Copy, Debug, VariantArray)]
pub enum Exemption {
    /// The harness has measured that a resource of the machine ran out.
    ResourceShortage,
    /// A removed node is expected to exit.
    RemovedNode,
    /// A node may serve after damage to a file that also has unused parts.
    UnusedData,
    /// The database may log errors while it opens a disk that was damaged on purpose.
    DamagedDatabase,
}

impl Exemption {
    /// Marks the condition under which the exemption applies. Every exemption is decided through this function.
    pub fn applies_if(self, condition: bool) -> bool {
        condition
    }
}

/// One violation.
#[derive(Clone, Debug)]
pub struct Finding<C = LoadCheck> {
    /// The check that has failed.
    pub check: C,
    /// A description of the violation.
    pub message: String,
}

/// A violation of a [`NodeCheck`].
pub type NodeFailure = Finding<NodeCheck>;

impl<C> Finding<C> {
    /// A violation of this check.
    pub fn of(check: C, message: String) -> Self {
        Finding { check, message }
    }
}

impl Finding {
    /// Adds it to a run's results.
    pub fn report(self, checkers: &mut Vec<Checker>, diagnostics: &mut Diagnostics) {
        match self.check.guarantee() {
            Some(guarantee) => {
                let checker = Checker::new(Check::Load.id(), Validity::False, format!("{guarantee}: {}", self.message));
                checkers.push(Checker { guarantee: Some(guarantee), ..checker });
            }
            None => diagnostics.system.push(self.message),
        }
    }
}
