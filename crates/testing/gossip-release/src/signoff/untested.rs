//! What a sign-off did not test, whether or not it passes.

use anyhow::Result;
use gossip_testkit::record::coverage;

use crate::plan;
use crate::rows::{Row, Verdict};
use crate::settings::Part;

/// What no tier tests.
const LIMITS: [&str; 3] = [
    "The parts that the manual lists as [not tested under faults](docs/reference/test-coverage.md#not-tested-under-faults).",
    "Nodes on separate machines, faults of real hardware, and systems other than those under *Environment*.",
    "Installation and deployment, which `make test-dist test-deploy` tests.",
];

pub(super) fn find(rows: &[Row]) -> Result<Vec<String>> {
    let ran = |part| rows.iter().filter(move |row| row.part == part && row.verdict != Verdict::Skipped);
    let mut lines = Vec::new();
    for part in Part::WITH_CLUSTER {
        let suite = plan::suite(part)?;
        let pairs =
            suite.workloads.iter().flat_map(|workload| suite.nemeses.iter().map(move |nemesis| (workload, nemesis)));
        let total = pairs.clone().count();
        let missing = pairs.filter(|pair| ran(part).all(|row| (&row.what, &row.nemesis) != *pair)).count();
        if missing > 0 {
            lines.push(format!("{missing} of the {total} pairs of workload and nemesis in the part {}.", part.name()));
        }
    }

    let bugs = plan::jepsen_mutants().filter(|bug| ran(Part::JepsenMutants).all(|row| row.what != bug.label())).count();
    if bugs > 0 {
        lines.push(format!("{bugs} of the {} searches for planted bugs in Jepsen.", plan::jepsen_mutants().count()));
    }
    if !ran(Part::Test).any(|row| row.command.starts_with("SEARCH_SEEDS")) {
        lines.push("Whether the simulator finds its planted bugs without their stored seeds.".into());
    }

    let parts: Vec<&str> = Part::ALL.into_iter().filter(|part| ran(*part).next().is_none()).map(Part::name).collect();
    if !parts.is_empty() {
        lines.push(format!("These parts: {}.", parts.join(", ")));
    }

    let exceptions: Vec<&str> = coverage::EXCEPTIONS.iter().map(|(name, _)| *name).collect();
    lines.push(format!("The contract coverage leaves out {}.", exceptions.join(", ")));
    lines.extend(LIMITS.map(str::to_owned));
    Ok(lines)
}
