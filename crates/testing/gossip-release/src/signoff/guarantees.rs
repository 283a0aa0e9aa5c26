//! The guarantees on a sign-off's first page, and what the rows show about each.

use gossip_check::guarantees::{Class, Property};
use gossip_check::judge::Validity;
use gossip_testkit::mutants::{self, Planted};
use gossip_testkit::schedule::Nemesis;

use crate::counts;
use crate::rows::{self, Row, Verdict};
use crate::settings::Part;

/// The eight main properties, the availability guarantees, and the remaining invariants.
pub(super) fn all() -> impl Iterator<Item = Property> {
    let others = |class| Property::others(move |invariant| invariant.class() == class);
    Property::MAIN.into_iter().chain(others(Class::TimeBound)).chain(others(Class::Correctness))
}

/// The events in a part's runs that had faults, and in which this guarantee passed.
pub(super) fn events(guarantee: Property, part: Part, rows: &[Row]) -> u64 {
    let runs = rows.iter().filter(|row| row.part == part && had_faults(row));
    runs.filter_map(|row| passed_events(guarantee, row)).fold(0, u64::saturating_add)
}

/// The verdict over the runs on real nodes.
pub(super) fn verdict(guarantee: Property, rows: &[Row]) -> &'static str {
    let is_violated = |row: &Row| matches!(row.verdict, Verdict::Test(_)) && failed_in(guarantee, row);
    let is_undecided = |row: &Row| {
        Part::WITH_CLUSTER.contains(&row.part) && row.is_problem() && passed_events(guarantee, row).is_none()
    };
    if rows.iter().any(is_violated) {
        "**FAIL**"
    } else if rows.iter().any(is_undecided) {
        "**UNKNOWN**"
    } else if Part::WITH_CLUSTER.iter().all(|part| events(guarantee, *part, rows) == 0) {
        "**not checked**"
    } else {
        "PASS"
    }
}

/// The names of the planted bugs that target this guarantee, and were caught by a run in which it failed.
pub(super) fn caught(guarantee: Property, rows: &[Row]) -> Vec<&'static str> {
    let caught = rows.iter().filter(|row| row.verdict == Verdict::Mutant(Validity::True) && failed_in(guarantee, row));
    let bug_of = |row: &Row| {
        mutants::OF_PROPERTIES
            .iter()
            .chain(mutants::ALL.iter())
            .chain(mutants::ONLY_IN_JEPSEN.iter())
            .find(|bug| bug.label() == row.what)
    };
    rows::distinct(caught.filter_map(bug_of).filter(|bug| is_target_of(guarantee, bug)).map(|bug| bug.name))
}

fn is_target_of(guarantee: Property, bug: &Planted) -> bool {
    match bug.property {
        Some(property) => property == guarantee.id,
        None => guarantee.invariants.iter().any(|id| bug.violates.contains(id)),
    }
}

fn passed_events(guarantee: Property, row: &Row) -> Option<u64> {
    row.value(&format!("{}{}", counts::PASSED, guarantee.id))
}

fn failed_in(guarantee: Property, row: &Row) -> bool {
    row.failures().any(|id| id == guarantee.id)
}

/// Some workloads disrupt their own workers even without a nemesis. That does not count.
fn had_faults(row: &Row) -> bool {
    row.nemesis != Nemesis::None.name() && row.counts().any(|(name, _)| name.starts_with(counts::FAULT))
}
