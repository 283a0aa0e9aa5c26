//! Finds the tests that a sign-off requires but that have no result.

use gossip_harness::coverage;
use gossip_harness::events::Event;
use gossip_harness::mutants::{self, Planted};

use crate::plan::{self, Run};
use crate::rows::{self, Row, Verdict};
use crate::settings::Tier;

/// Returns one message for each missing test.
pub(super) fn find(rows: &[Row]) -> Vec<String> {
    let mut gaps = Vec::new();
    for tier in Tier::of_signoff() {
        let mut add = |text: String| gaps.push(format!("tier {}: {text}", tier.name()));
        let of_tier = rows.iter().filter(|row| row.tier == tier);
        let (skipped, ran): (Vec<&Row>, Vec<&Row>) = of_tier.partition(|row| row.verdict == Verdict::Skipped);
        for row in &skipped {
            add(format!("{}, {}", format!("skipped {}", row.what).trim_end(), row.note));
        }
        if ran.is_empty() {
            if skipped.is_empty() {
                add("not run".into());
            }
            continue;
        }
        for (kind, names) in missing(tier, &ran).into_iter().filter(|(_, names)| !names.is_empty()) {
            add(format!("{} {kind} without a run: {}", names.len(), names.join(", ")));
        }
        if Tier::WITH_CLUSTER.contains(&tier) {
            let counts = rows::total_counts(tier, ran);
            let is_zero = |name: &&str| counts.get(*name).is_none_or(|count| *count == 0);
            let unchecked = plan::guarantees().map(|(id, _)| id).filter(is_zero).collect();
            let mut lists: Vec<(&str, Vec<&str>)> = vec![("guarantees that no run checked", unchecked)];
            if tier == Tier::Local {
                let unreached = Event::ALL.iter().map(|event| event.name()).filter(is_zero).collect();
                lists.push(("rare events that no run reached", unreached));
                lists.push(("RPCs and reasons that no run covered", coverage::missing(&counts)));
            }
            for (kind, names) in lists.into_iter().filter(|(_, names)| !names.is_empty()) {
                add(format!("{kind}: {}", names.join(", ")));
            }
        }
    }
    gaps
}

/// The names of the required runs without a row, by kind.
fn missing(tier: Tier, rows: &[&Row]) -> Vec<(&'static str, Vec<String>)> {
    let named =
        |names: Vec<String>| names.into_iter().filter(|name| rows.iter().all(|row| row.what != *name)).collect();
    let runs = |runs: &[Run], name: fn(&Run) -> String| -> Vec<String> {
        runs.iter().filter(|run| !rows.iter().any(|row| covers(row, run))).map(name).collect()
    };
    match tier {
        Tier::Test | Tier::Maelstrom | Tier::CargoMutants | Tier::Soak | Tier::Fuzz => Vec::new(),
        Tier::Compatibility => vec![("checks", named(plan::COMPATIBILITY_CHECKS.map(str::to_owned).into()))],
        Tier::Simulation => vec![("levels", named(plan::LEVELS.map(|level| format!("level {level}")).into()))],
        Tier::Mutants => vec![("planted bugs", named(mutants::ALL.iter().map(Planted::label).collect()))],
        Tier::JepsenMutants => vec![("planted bugs", named(plan::jepsen_mutants().map(Planted::label).collect()))],
        Tier::Local | Tier::Jepsen => {
            let long_runs = if tier == Tier::Jepsen { &plan::long_runs()[..] } else { &[] };
            let pairs = if tier == Tier::Jepsen { plan::jepsen_matrix(1) } else { plan::matrix(&[], &[], 1) };
            let long_name = |run: &Run| format!("{} on {} nodes for {} s", pair_name(run), run.nodes, run.seconds);
            vec![
                ("pairs of workload and nemesis", runs(&pairs, pair_name)),
                ("pairs under long load", runs(long_runs, long_name)),
                ("tests of TLS and upgrade", runs(&plan::feature_runs(1), pair_name)),
            ]
        }
    }
}

fn pair_name(run: &Run) -> String {
    format!("{} {}{}", run.workload, run.nemesis, if run.tls { " with TLS" } else { "" })
}

/// Whether the row is for this run, with at least as much load. The row's command contains its options.
fn covers(row: &Row, run: &Run) -> bool {
    let words = || row.command.split(' ');
    let seconds = words().skip_while(|word| *word != "--time-limit").nth(1).and_then(|word| word.parse().ok());
    (&row.what, &row.nemesis, row.nodes.parse()) == (&run.workload, &run.nemesis, Ok(run.nodes))
        && words().any(|word| word == "--tls") == run.tls
        && seconds.is_some_and(|seconds: u64| seconds >= run.seconds)
}
