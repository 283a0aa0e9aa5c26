//! The tier `cargo-mutants`: evaluates the tests on a seeded random sample of generated mutations.

use std::fs;

use anyhow::{Context, Result, ensure};
use gossip_harness::result::Status;

use super::record::{Record, missing_runs};
use crate::rows::{Row, Verdict};
use crate::settings::{self, Tier};
use crate::{plan, process};

const PROGRAM: &str = "cargo-mutants";
const OPTIONS: [&str; 4] = ["mutants", "--workspace", "--config", "tools/cargo-mutants.toml"];
const LOG: &str = "cargo-mutants.log";

/// The tool's lists of mutations by outcome, with the verdict and note of each.
const OUTCOMES: [(&str, Status, &str); 4] = [
    ("caught.txt", Status::Pass, "a test failed"),
    ("timeout.txt", Status::Pass, "a test timed out"),
    ("unviable.txt", Status::Pass, "it does not compile"),
    ("missed.txt", Status::Fail, "add a test, or exclude it with a reason in tools/cargo-mutants.toml"),
];

pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    if process::output(process::command(PROGRAM).args(["mutants", "--version"])).is_none() {
        return record.add(Row::new(Tier::CargoMutants, "", Verdict::Skipped, "cargo-mutants is not installed"));
    }
    let seed = &record.settings.master_seed;
    let list = process::command(PROGRAM).args(OPTIONS).args(["--list", "--colors=never"]).output()?;
    ensure!(list.status.success(), "listing the mutations: {}", String::from_utf8_lossy(&list.stderr).trim());
    let list = String::from_utf8_lossy(&list.stdout);
    let mut sample: Vec<&str> = list.lines().collect();
    sample.sort_by_cached_key(|name| plan::seed_for(seed, [PROGRAM, name]));
    sample.truncate(settings::number("NIGHTLY_MUTATIONS", 60)?.try_into()?);
    ensure!(!sample.is_empty(), "cargo-mutants lists no mutations");

    let out = record.new_path(PROGRAM)?;
    process::create_folder(&out)?;
    let mut command = process::command(PROGRAM);
    command.args(OPTIONS).arg("--output").arg(&out);
    for name in &sample {
        command.arg("--re").arg(exact_pattern(name));
    }
    let exit = process::run_logged(command, &record.new_path(LOG)?)?;
    let mut rows = Vec::new();
    for (file, status, note) in OUTCOMES {
        let path = out.join("mutants.out").join(file);
        let names = fs::read_to_string(&path).with_context(|| format!("{exit}, no {}; see {LOG}", path.display()))?;
        rows.extend(names.lines().map(|name| Row {
            seed: seed.clone(),
            command: format!("NIGHTLY_SEED={seed} make nightly ARGS={PROGRAM}"),
            ..Row::new(Tier::CargoMutants, name, Verdict::Mutant(status), note)
        }));
    }
    // If the tests fail without a mutation, no mutation is tried.
    rows.extend(missing_runs(Tier::CargoMutants, sample.len(), rows.len()));
    rows.into_iter().try_for_each(|row| record.add(row))
}

/// A regular expression that matches only this text.
fn exact_pattern(text: &str) -> String {
    let escape = |c: char| if r"\.+*?()|[]{}^$".contains(c) { format!(r"\{c}") } else { c.to_string() };
    format!("^{}$", text.chars().map(escape).collect::<String>())
}
