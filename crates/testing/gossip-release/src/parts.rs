//! The parts of a nightly run. Each runs its program, reads the program's result file, and adds rows to the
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
use crate::settings::Part;

pub(crate) fn run(part: Part, record: &mut Record<'_>) -> Result<()> {
    match part {
        Part::Test => checks::test(record),
        Part::Compatibility => checks::compatibility(record),
        Part::Advisories => checks::advisories(record),
        Part::Simulation => simulation::run(record),
        Part::Local => local::run(record),
        Part::Mutants => mutants::local(record),
        Part::CargoMutants => cargo_mutants::run(record),
        Part::Cost => cost::run(record),
        Part::Soak => soak::run(record),
        Part::Fuzz => fuzz::run(record),
        Part::Maelstrom => maelstrom::run(record),
        Part::Jepsen => in_containers(part, record, jepsen::run),
        Part::JepsenMutants => in_containers(part, record, mutants::jepsen),
    }
}

fn in_containers(part: Part, record: &mut Record<'_>, run: fn(&mut Record<'_>) -> Result<()>) -> Result<()> {
    if process::output(process::command("docker").arg("info")).is_none() {
        return record.add(Row::new(part, "", Verdict::Skipped, "Docker is not available"));
    }
    run(record)?;
    // Jepsen runs in the control container, which has its own versions.
    for (name, words) in [("java in control", ["java", "-version"]), ("gnuplot in control", ["gnuplot", "--version"])] {
        record.facts.add_version(name, &[&["docker/compose", "exec", "-T", "control"], &words[..]].concat());
    }
    Ok(())
}
