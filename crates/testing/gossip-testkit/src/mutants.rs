//! The planted bugs, which show that each tier can fail.

pub mod search;
mod tiers;

use gossip_check::guarantees::Invariant;

pub use self::tiers::{ALL, OF_PROPERTIES, ONLY_IN_JEPSEN, Tier, WITHOUT_A_BUG, entries};
use crate::record::result::{Check, RunResult};
use crate::schedule::{Nemesis, Planner, Schedule};
use crate::workload::Kind;

/// The rows of Jepsen's checkers in a report.
pub const KNOSSOS: &str = "Knossos";
pub const ELLE: &str = "Elle";
pub const CLOJURE: &str = "Clojure S1-S4";

/// The planted bug in which the set's storage accepts any fence. It needs no special build.
pub const IGNORES_FENCE: &str = "lock-ignores-fence";

/// A planted bug, the run on real nodes that catches it, and the expected violation.
#[derive(Clone, Copy, Debug)]
pub struct Planted {
    /// The bug's name, as in `gossip_core::mutants`, `gossip_scan::mutants` or the harness's `power_loss`.
    pub name: &'static str,
    /// The workload that catches it.
    pub workload: Kind,
    /// The nemesis under which the bug is caught.
    pub nemesis: Nemesis,
    /// The run must violate one of these guarantees, or fail one of `cluster_checks`.
    pub violates: &'static [Invariant],
    /// [`Check::Node`] is listed only if the bug makes a node stop itself.
    cluster_checks: &'static [Check],
    /// For a bug of [`OF_PROPERTIES`], the property whose row must fail.
    pub property: Option<&'static str>,
    /// The checkers in Clojure whose own rows must fail, each with the guarantee that it must report.
    pub checkers: &'static [(&'static str, Invariant)],
    /// Whether `make test-all` checks that this bug is caught.
    pub always: bool,
    /// The seed that last caught the bug locally, if it was not the first of the search. It is tried first.
    pub failing_seed: Option<u64>,
    /// The minimum time limit. A shorter run does not reach the fault that exposes the bug.
    pub min_time_limit: u64,
    /// The `--nemesis-interval` in seconds, if the bug needs faults that outlast a bound.
    pub interval: Option<u64>,
    /// Whether a schedule has the fault that exposes the bug, if some schedules of the nemesis lack it.
    needs: Option<fn(&Schedule) -> bool>,
}

impl Planted {
    /// The name of this row in results. A bug can have a row in both tables.
    pub fn label(&self) -> String {
        self.property.map_or_else(|| self.name.to_owned(), |property| format!("{property}:{}", self.name))
    }

    /// Whether a run failed in the way that this bug is known to cause.
    pub fn is_caught_by(&self, result: &RunResult) -> bool {
        let fails_its_row =
            self.property.is_none_or(|property| result.failed_properties.iter().any(|id| id == property));
        fails_its_row && self.expected().any(|expected| result.violated.iter().any(|id| id == expected))
    }

    /// The entries of [`RunResult::violated`] that show this bug.
    pub fn expected(&self) -> impl Iterator<Item = &'static str> {
        self.violates.iter().map(|guarantee| guarantee.id()).chain(self.cluster_checks.iter().map(|check| check.id()))
    }

    /// The same bug, which these checks of the running nodes may find instead.
    const fn or(self, cluster_checks: &'static [Check]) -> Planted {
        Planted { cluster_checks, ..self }
    }

    /// The same bug, which these checkers must find in Jepsen.
    const fn failing(self, checkers: &'static [(&'static str, Invariant)]) -> Planted {
        Planted { checkers, ..self }
    }

    /// Whether the Jepsen tier must catch this bug too.
    pub fn is_for_jepsen(&self) -> bool {
        (is_node_bug(self.name) || self.name == IGNORES_FENCE) && self.cluster_checks != [Check::Contract]
    }

    /// The planner for this bug's runs.
    pub fn planner(&self, usual: Planner) -> Planner {
        Planner { interval_ms: self.interval.map(|seconds| seconds * 1_000).or(usual.interval_ms), ..usual }
    }

    /// The seeds whose schedule has the fault that exposes the bug. A run that is too short for that fault has none.
    pub fn useful_seeds<S: Copy>(
        &self,
        candidates: impl Iterator<Item = S>,
        schedule: impl Fn(S) -> Schedule,
    ) -> impl Iterator<Item = S> {
        const MAX_CANDIDATES: usize = 1_000;
        let needs = self.needs;
        candidates.take(MAX_CANDIDATES).filter(move |&seed| needs.is_none_or(|needs| needs(&schedule(seed))))
    }
}

/// The reason for an unknown result if [`Planted::useful_seeds`] finds none.
pub const NO_USEFUL_SEED: &str = "no seed plans the fault that exposes the bug; raise the time limit";

/// Whether a planted bug is in the scanner rather than the nodes.
pub fn is_of_scanner(mutant: &str) -> bool {
    mutant.starts_with("scan-")
}

/// Whether a planted bug belongs to `gossipctl`.
pub fn is_job_bug(mutant: &str) -> bool {
    mutant.starts_with("job-")
}

/// Whether a bug is planted in the nodes, and not in the programs that use them.
pub fn is_node_bug(name: &str) -> bool {
    !is_of_scanner(name) && !is_job_bug(name) && name != IGNORES_FENCE
}

/// Whether Jepsen can plant a bug.
/// It does so in the nodes and their disks, in `gossip-scan work` and in the lock's storage.
pub fn can_plant_in_jepsen(name: &str) -> bool {
    !is_job_bug(name) && !["scan-report-reads-orphans", "scan-page-no-sync"].contains(&name)
}
