//! The groups of nightly tests (tiers). Each runs its program, reads the program's result file, and adds rows to the
//! results.

mod cargo_mutants;
mod checks;
mod cluster;
mod cost;
mod fuzz;
mod jepsen;
mod local;
mod maelstrom;
mod mutants;
mod progress;
mod record;
mod released;
mod simulation;
mod soak;

use anyhow::Result;

pub(crate) use self::record::Record;
use crate::process;
use crate::rows::{Row, Verdict};
use crate::settings::Tier;

pub(crate) fn run(tier: Tier, record: &mut Record<'_>) -> Result<()> {
    match tier {
        Tier::Test => checks::test(record),
        Tier::Compatibility => checks::compatibility(record),
        Tier::Simulation => simulation::run(record),
        Tier::Local => local::run(record),
        Tier::Mutants => mutants::local(record),
        Tier::CargoMutants => cargo_mutants::run(record),
        Tier::Cost => cost::run(record),
        Tier::Soak => soak::run(record),
        Tier::Fuzz => fuzz::run(record),
        Tier::Maelstrom => maelstrom::run(record),
        Tier::Jepsen => in_containers(tier, record, jepsen::run),
        Tier::JepsenMutants => in_containers(tier, record, mutants::jepsen),
    }
}

fn in_containers(tier: Tier, record: &mut Record<'_>, run: fn(&mut Record<'_>) -> Result<()>) -> Result<()> {
    if process::output(process::command("docker").arg("info")).is_none() {
        return record.add(Row::new(tier, "", Verdict::Skipped, "Docker is not available"));
    }
    run(record)?;
    // Jepsen runs in the control container, which has its own versions.
    for (name, words) in [("java in control", ["java", "-version"]), ("gnuplot in control", ["gnuplot", "--version"])] {
        record.facts.add_version(name, &[&["docker/compose", "exec", "-T", "control"], &words[..]].concat());
    }
    Ok(())
}
