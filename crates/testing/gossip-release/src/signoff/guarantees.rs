//! The guarantees on a sign-off's first page, and what the rows show about each.

use gossip_check::invariants::Invariant;
use gossip_check::report::MAIN_PROPERTIES;
use gossip_harness::mutants::{self, Planted};
use gossip_harness::result::Status;
use gossip_harness::schedule::Nemesis;

use crate::counts;
use crate::rows::{self, Row, Verdict};
use crate::settings::Tier;

/// The titles and invariants, in the order of [`MAIN_PROPERTIES`].
const MAIN: [(&str, &[&str]); MAIN_PROPERTIES.len()] = [
    ("Linearizability", &["L"]),
    ("Fences and exclusivity", &["S1", "S2"]),
    ("Gossip convergence", &["G1"]),
    ("Gossip speed, O(log n)", &["G2"]),
    ("Terminal states", &["S3"]),
    ("Split coverage", &["S4"]),
    ("Exactly-once commit", &["S9"]),
    ("No missed or duplicate secret", &["S9"]),
];

/// A row of the table in a run's report.
pub(super) struct Guarantee {
    pub(super) id: &'static str,
    pub(super) title: String,
    invariants: Vec<&'static str>,
}

/// The eight main properties, the availability guarantees, and the remaining invariants.
pub(super) fn all() -> impl Iterator<Item = Guarantee> {
    use Invariant::{A1, A2, A3, A4, A5, S5, S6, S7, S8};
    let main = MAIN_PROPERTIES.into_iter().zip(MAIN).map(|(id, (title, ids))| Guarantee::new(id, title, ids));
    let other = |of: Invariant| Guarantee::new(of.id(), of.title(), &[of.id()]);
    main.chain([A1, A2, A3, A4, A5, S5, S6, S7, S8].map(other))
}

impl Guarantee {
    fn new(id: &'static str, title: &str, invariants: &[&'static str]) -> Self {
        Guarantee { id, title: format!("{title} ({})", invariants.join(", ")), invariants: invariants.to_vec() }
    }

    /// The events in a tier's runs that had faults, and in which this guarantee passed.
    pub(super) fn events(&self, tier: Tier, rows: &[Row]) -> u64 {
        let runs = rows.iter().filter(|row| row.tier == tier && had_faults(row));
        runs.filter_map(|row| self.passed_events(row)).fold(0, u64::saturating_add)
    }

    /// The verdict over the runs on real nodes.
    pub(super) fn verdict(&self, rows: &[Row]) -> &'static str {
        let is_violated = |row: &Row| matches!(row.verdict, Verdict::Test(_)) && self.failed_in(row);
        let is_undecided =
            |row: &Row| Tier::WITH_CLUSTER.contains(&row.tier) && row.is_problem() && self.passed_events(row).is_none();
        if rows.iter().any(is_violated) {
            "**FAIL**"
        } else if rows.iter().any(is_undecided) {
            "**UNKNOWN**"
        } else if Tier::WITH_CLUSTER.iter().all(|tier| self.events(*tier, rows) == 0) {
            "**not checked**"
        } else {
            "PASS"
        }
    }

    /// The names of the planted bugs that target this guarantee, and were caught by a run in which it failed.
    pub(super) fn caught(&self, rows: &[Row]) -> Vec<&'static str> {
        let caught = rows.iter().filter(|row| row.verdict == Verdict::Mutant(Status::Pass) && self.failed_in(row));
        let bug_of = |row: &Row| mutants::OF_PROPERTIES.iter().chain(mutants::ALL).find(|bug| bug.label() == row.what);
        rows::distinct(caught.filter_map(bug_of).filter(|bug| self.is_target_of(bug)).map(|bug| bug.name))
    }

    fn is_target_of(&self, bug: &Planted) -> bool {
        match bug.property {
            Some(property) => property == self.id,
            None => self.invariants.iter().any(|id| bug.violates.contains(id)),
        }
    }

    fn passed_events(&self, row: &Row) -> Option<u64> {
        row.value(&format!("{}{}", counts::PASSED, self.id))
    }

    fn failed_in(&self, row: &Row) -> bool {
        row.failures().any(|id| id == self.id)
    }
}

/// Some workloads disrupt their own workers even without a nemesis. That does not count.
fn had_faults(row: &Row) -> bool {
    row.nemesis != Nemesis::None.name() && row.counts().any(|(name, _)| name.starts_with(counts::FAULT))
}
