//! Violations that a load detects itself, because the history does not show them.

use gossip_check::guarantees::Invariant;
use gossip_check::judge::{Checker, Diagnostics, Validity};
use strum::VariantArray;

use super::result::Check;

/// One of the separate checks behind [`Check::Load`].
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
}

impl LoadCheck {
    /// The guarantee whose row fails.
    fn guarantee(self) -> Invariant {
        match self {
            Self::WorkStops | Self::CommandStops => Invariant::S1,
            Self::RestoredLeases | Self::RestoredFences => Invariant::S2,
            Self::Pages => Invariant::S4,
            Self::ForwardingRecovers => Invariant::S6,
            Self::BackupValid | Self::BackupCurrent | Self::ForwardedSuccess => Invariant::S8,
            Self::RestoredContents | Self::RestoredIndexes => Invariant::S8,
            Self::ForwardedFailure => Invariant::L,
        }
    }
}

/// One such violation.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The check that has failed. Without one, the report lists a node failure.
    pub check: Option<LoadCheck>,
    /// A description of the violation.
    pub message: String,
}

impl Finding {
    /// A violation of a guarantee.
    pub fn of(check: LoadCheck, message: String) -> Self {
        Finding { check: Some(check), message }
    }

    /// A failure that no guarantee describes, such as a panic.
    pub fn other(message: String) -> Self {
        Finding { check: None, message }
    }

    /// Adds it to a run's results.
    pub fn report(self, checkers: &mut Vec<Checker>, diagnostics: &mut Diagnostics) {
        match self.check.map(LoadCheck::guarantee) {
            Some(guarantee) => {
                let checker = Checker::new(Check::Load.id(), Validity::False, format!("{guarantee}: {}", self.message));
                checkers.push(Checker { guarantee: Some(guarantee), ..checker });
            }
            None => diagnostics.system.push(self.message),
        }
    }
}
