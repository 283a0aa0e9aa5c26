//! The column `checks` of a row: the figures of a run's result, such as `S1 12, guard-lost 2, fault:kill 3`.

use gossip_testkit::record::coverage;
use gossip_testkit::record::result::RunResult;

/// The longest outage.
pub(crate) const OUTAGE_MS: &str = "outage-ms";
/// The longest outage with a healthy majority.
pub(crate) const HEALTHY_OUTAGE_MS: &str = "healthy-outage-ms";
/// The value of a row of the part `cost`.
pub(crate) const COST: &str = "value";

/// The prefix of a property or invariant that passed. The count is its number of events.
pub(crate) const PASSED: &str = "passed:";
/// The prefix of one that failed.
pub(crate) const FAILED: &str = "failed:";
/// The number of unexplained findings.
pub(crate) const UNEXPLAINED: &str = "unexplained";
/// The prefix of a kind of fault that was injected.
pub(crate) const FAULT: &str = "fault:";

/// The column for one run. Counts of zero are left out.
pub(crate) fn of_run(result: &RunResult) -> String {
    let mut entries = Vec::new();
    for (prefix, counts) in [
        ("", &result.checks),
        ("", &result.events),
        ("", &result.coverage),
        (PASSED, &result.passed_checks),
        (FAULT, &result.faults),
    ] {
        let reached = counts.iter().filter(|(_, count)| **count > 0);
        entries.extend(reached.map(|(name, count)| format!("{prefix}{name} {count}")));
    }
    entries.extend(failures(&result.violated, &result.failed_properties));
    if !result.unexplained.is_empty() {
        entries.push(format!("{UNEXPLAINED} {}", result.unexplained.len()));
    }
    for (name, seconds) in [(OUTAGE_MS, result.longest_outage_s), (HEALTHY_OUTAGE_MS, result.longest_healthy_outage_s)]
    {
        entries.extend(seconds.map(|seconds| format!("{name} {:.0}", seconds * 1000.0)));
    }
    entries.join(", ")
}

/// The entries for the invariants and properties that failed.
pub(crate) fn failures(violated: &[String], properties: &[String]) -> Vec<String> {
    violated.iter().chain(properties).map(|id| format!("{FAILED}{id} 1")).collect()
}

/// Whether a count says that something was tested.
pub(crate) fn is_coverage(name: &str) -> bool {
    !name.starts_with(FAILED) && ![OUTAGE_MS, HEALTHY_OUTAGE_MS].contains(&name)
}

/// The column without the entries that other tables and the row's note show.
pub(crate) fn abridged(column: &str) -> String {
    let is_shown = |entry: &&str| {
        let name = entry.split(' ').next().unwrap_or_default();
        !name.starts_with(PASSED) && !name.starts_with(FAILED) && coverage::entries().all(|other| other != name)
    };
    let shown: Vec<&str> = column.split(", ").filter(is_shown).collect();
    if shown.is_empty() { "-".into() } else { shown.join(", ") }
}
