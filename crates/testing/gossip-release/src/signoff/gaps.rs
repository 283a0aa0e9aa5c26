//! Finds the tests that a sign-off requires but that have no result.
//!
//! The requirements do not depend on the master seed, so the results of several seeds can be merged.

use anyhow::Result;
use gossip_testkit::mutants::{self, Planted};
use gossip_testkit::record::coverage;
use gossip_testkit::record::events::Event;

use super::guarantees;
use crate::environment::{self, Facts};
use crate::plan::{self, Run};
use crate::programs;
use crate::rows::{self, Row, Verdict};
use crate::settings::{Part, Purpose};
use crate::suite::Suite;

/// Returns one message for each missing test.
pub(super) fn find(rows: &[Row], facts: &Facts) -> Result<Vec<String>> {
    let mut gaps = Vec::new();
    if !matches!(facts.values(environment::PROGRAMS)[..], [origin] if origin != programs::BUILT) {
        gaps.push("the parts local and jepsen did not test one archive from `make dist`".into());
    }

    // The advisories need the internet. Without them, the document lists that part as not tested.
    for part in Purpose::Signoff.parts().filter(|part| *part != Part::Advisories) {
        let mut add = |text: String| gaps.push(format!("part {}: {text}", part.name()));
        let of_part = rows.iter().filter(|row| row.part == part);
        let (skipped, ran): (Vec<&Row>, Vec<&Row>) = of_part.partition(|row| row.verdict == Verdict::Skipped);

        for row in &skipped {
            add(format!("{}, {}", format!("skipped {}", row.what).trim_end(), row.note));
        }
        if ran.is_empty() {
            if skipped.is_empty() {
                add("not run".into());
            }
            continue;
        }

        for (kind, names) in missing_runs(part, &ran)?.into_iter().filter(|(_, names)| !names.is_empty()) {
            add(format!("{} {kind} without a run: {}", names.len(), names.join(", ")));
        }
        if Part::WITH_CLUSTER.contains(&part) {
            for (kind, names) in missing_coverage(part, rows).into_iter().filter(|(_, names)| !names.is_empty()) {
                add(format!("{kind}: {}", names.join(", ")));
            }
        }
    }
    Ok(gaps)
}

/// The names of what the runs on real nodes had to reach and did not, by kind.
fn missing_coverage(part: Part, rows: &[Row]) -> Vec<(&'static str, Vec<&'static str>)> {
    let is_unchecked = |guarantee: &_| guarantees::events(*guarantee, part, rows) == 0;
    let unchecked = guarantees::all().filter(is_unchecked).map(|guarantee| guarantee.id).collect();
    let mut lists = vec![("guarantees that no run checked under faults", unchecked)];

    if part == Part::Local {
        let counts = rows::total_counts(part, rows.iter().filter(|row| row.verdict != Verdict::Skipped));
        let is_zero = |name: &&str| counts.get(*name).is_none_or(|count| *count == 0);
        let unreached = Event::ALL.iter().map(|event| event.name()).filter(is_zero).collect();
        lists.push(("rare events that no run reached", unreached));
        lists.push(("RPCs and reasons that no run covered", coverage::missing(&counts)));
    }
    lists
}

/// The names of the required runs without a row, by kind.
fn missing_runs(part: Part, rows: &[&Row]) -> Result<Vec<(&'static str, Vec<String>)>> {
    let named =
        |names: Vec<String>| names.into_iter().filter(|name| rows.iter().all(|row| row.what != *name)).collect();
    let runs = |runs: &[Run], name: fn(&Run) -> String| -> Vec<String> {
        runs.iter().filter(|run| !rows.iter().any(|row| covers(row, run))).map(name).collect()
    };

    Ok(match part {
        Part::Test | Part::Advisories | Part::Maelstrom | Part::CargoMutants | Part::Soak | Part::Fuzz | Part::Cost => {
            Vec::new()
        }
        Part::Compatibility => vec![("checks", named(plan::COMPATIBILITY_CHECKS.map(str::to_owned).into()))],
        Part::Simulation => vec![
            ("levels", named(plan::LEVELS.map(|level| format!("level {level}")).into())),
            ("sweeps", named(vec![plan::CLIENT_SIMULATION.into()])),
        ],
        Part::Mutants => vec![("planted bugs", named(mutants::ALL.iter().map(Planted::label).collect()))],
        Part::JepsenMutants => {
            vec![("planted bugs", named(mutants::OF_PROPERTIES.iter().map(Planted::label).collect()))]
        }
        Part::Local | Part::Jepsen => {
            let acceptance_runs = if part == Part::Jepsen { &plan::acceptance_runs()[..] } else { &[] };
            let reconfiguration = (part == Part::Jepsen).then(|| plan::reconfiguration_run(1));
            let Suite { workloads, mut nemeses } = plan::suite(part)?;
            nemeses.retain(|nemesis| rows.iter().all(|row| row.nemesis != *nemesis));

            let mut pairs = Vec::new();
            for &(nemesis, nodes) in plan::main_nemeses(part) {
                let required = workloads.iter().filter(|workload| plan::is_required(workload, nemesis));
                pairs.extend(required.map(|workload| Run { nodes, ..Run::new(workload, &nemesis.name(), 1) }));
            }

            let long_name = |run: &Run| format!("{} on {} nodes for {} s", pair_name(run), run.nodes, run.seconds);
            vec![
                ("pairs of workload and nemesis", runs(&pairs, pair_name)),
                ("nemeses", nemeses),
                ("acceptance tests", runs(acceptance_runs, long_name)),
                ("tests of TLS, upgrade and long faults", runs(&plan::feature_runs(1), pair_name)),
                ("tests of changing members", runs(reconfiguration.as_slice(), long_name)),
            ]
        }
    })
}

fn pair_name(run: &Run) -> String {
    format!("{} {}{}", run.workload, run.nemesis, if run.tls { " with TLS" } else { "" })
}

/// Whether the row is for this run, with at least as much load. The row's command contains its options.
fn covers(row: &Row, run: &Run) -> bool {
    let words = || row.command.split(' ');
    let number = |flag| words().skip_while(|word| *word != flag).nth(1).and_then(|word| word.parse::<u64>().ok());
    (&row.what, &row.nemesis, row.nodes.parse()) == (&run.workload, &run.nemesis, Ok(run.nodes))
        && words().any(|word| word == "--tls") == run.tls
        && words().any(|word| word == "--long-faults") == run.long_faults
        && words().any(|word| word == "--hold-level") == run.holds_level
        && (!run.is_acceptance() || (row.has_shipped_settings() && number("--concurrency") == run.concurrency))
        && number("--time-limit").is_some_and(|seconds| seconds >= run.seconds)
}
