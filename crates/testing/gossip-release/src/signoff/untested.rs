//! What a sign-off did not test, whether or not it is valid.

use anyhow::Result;
use gossip_harness::coverage;

use crate::plan;
use crate::rows::{Row, Verdict};
use crate::settings::Tier;

/// What no tier tests.
const LIMITS: [&str; 3] = [
    "The parts that the manual lists as [not tested under faults](docs/verify/guarantees.md#not-tested-under-faults).",
    "Nodes on separate machines, faults of real hardware, and systems other than those under *Environment*.",
    "Installation and deployment, which `make test-dist test-deploy` tests.",
];

pub(super) fn find(rows: &[Row]) -> Result<Vec<String>> {
    let ran = |tier| rows.iter().filter(move |row| row.tier == tier && row.verdict != Verdict::Skipped);
    let mut lines = Vec::new();
    for tier in Tier::WITH_CLUSTER {
        let suite = plan::suite(tier)?;
        let pairs =
            suite.workloads.iter().flat_map(|workload| suite.nemeses.iter().map(move |nemesis| (workload, nemesis)));
        let total = pairs.clone().count();
        let missing = pairs.filter(|pair| ran(tier).all(|row| (&row.what, &row.nemesis) != *pair)).count();
        if missing > 0 {
            lines.push(format!("{missing} of the {total} pairs of workload and nemesis in the tier {}.", tier.name()));
        }
    }
    let bugs = plan::jepsen_mutants().filter(|bug| ran(Tier::JepsenMutants).all(|row| row.what != bug.label())).count();
    if bugs > 0 {
        lines.push(format!("{bugs} of the {} searches for planted bugs in Jepsen.", plan::jepsen_mutants().count()));
    }
    if !ran(Tier::Test).any(|row| row.command.starts_with("SEARCH_SEEDS")) {
        lines.push("Whether the simulator finds its planted bugs without their stored seeds.".into());
    }
    let tiers: Vec<&str> = Tier::ALL.into_iter().filter(|tier| ran(*tier).next().is_none()).map(Tier::name).collect();
    if !tiers.is_empty() {
        lines.push(format!("These tiers: {}.", tiers.join(", ")));
    }
    let exceptions: Vec<&str> = coverage::EXCEPTIONS.iter().map(|(name, _)| *name).collect();
    lines.push(format!("The contract coverage leaves out {}.", exceptions.join(", ")));
    lines.extend(LIMITS.map(str::to_owned));
    Ok(lines)
}
