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
/// cargo-mutants 27.1 ignores `--re` and `exclude_re` for these mutations. It would run them all, and none could be excluded.
const UNFILTERABLE: &str = ": delete field ";
const UNVIABLE: &str = "unviable.txt";

/// The tool's lists of mutations by outcome, with the verdict and note of each.
const OUTCOMES: [(&str, Status, &str); 4] = [
    ("caught.txt", Status::Pass, "a test failed"),
    ("timeout.txt", Status::Pass, "a test timed out"),
    (UNVIABLE, Status::Pass, "it does not compile"),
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
    let (unfilterable, mut sample): (Vec<&str>, Vec<&str>) = list.lines().partition(|name| name.contains(UNFILTERABLE));
    sample.sort_by_cached_key(|name| plan::seed_for(seed, [PROGRAM, name]));
    sample.truncate(settings::number("NIGHTLY_MUTATIONS", 60)?.try_into()?);
    ensure!(!sample.is_empty(), "cargo-mutants lists no mutations");

    let out = record.new_path(PROGRAM)?;
    let results = out.join("mutants.out");
    process::create_folder(&results)?;
    // With `--iterate`, the tool skips the mutations in this file.
    fs::write(results.join("previously_caught.txt"), unfilterable.join("\n"))
        .context("writing the mutations to skip")?;
    let mut command = process::command(PROGRAM);
    command.args(OPTIONS).args(["--iterate", "--output"]).arg(&out);
    for name in &sample {
        command.arg("--re").arg(exact_pattern(name));
    }
    let exit = process::run_logged(command, &record.new_path(LOG)?)?;
    let mut rows = Vec::new();
    let mut any_compiled = false;
    for (file, status, note) in OUTCOMES {
        let path = results.join(file);
        let names = fs::read_to_string(&path).with_context(|| format!("{exit}, no {}; see {LOG}", path.display()))?;
        any_compiled |= file != UNVIABLE && !names.is_empty();
        rows.extend(names.lines().map(|name| Row {
            seed: seed.clone(),
            command: format!("NIGHTLY_SEED={seed} make nightly ARGS={PROGRAM}"),
            ..Row::new(Tier::CargoMutants, name, Verdict::Mutant(status), note)
        }));
    }
    ensure!(any_compiled || rows.is_empty(), "no mutation compiled, so no test was run; see {LOG}");
    // If the tests fail without a mutation, no mutation is tried.
    rows.extend(missing_runs(Tier::CargoMutants, sample.len(), rows.len()));
    rows.into_iter().try_for_each(|row| record.add(row))
}

/// A regular expression that matches only this text.
fn exact_pattern(text: &str) -> String {
    let escape = |c: char| if r"\.+*?()|[]{}^$".contains(c) { format!(r"\{c}") } else { c.to_string() };
    format!("^{}$", text.chars().map(escape).collect::<String>())
}
