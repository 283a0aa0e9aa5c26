//! The part `cargo-mutants`: evaluates the tests on a seeded random sample of generated mutations.
//!
//! Most samples contain a mutation that no test catches. So a survivor is reported, but fails the part only if it was
//! caught before.

mod history;

use std::fs;

use anyhow::{Context, Result, ensure};
use gossip_check::judge::Validity;

use self::history::History;
use super::record::{Record, missing_runs};
use crate::rows::{Row, Verdict};
use crate::settings::{self, Part};
use crate::{plan, process};

const PROGRAM: &str = "cargo-mutants";
const OPTIONS: [&str; 4] = ["mutants", "--workspace", "--config", "tools/cargo-mutants.toml"];
const LOG: &str = "cargo-mutants.log";
/// The sample must fit into a CI job of six hours. On two cores, a survivor takes over 17 minutes, because it runs all
/// tests, and a mutation that makes a test hang takes three times as long.
const DEFAULT_SAMPLE_SIZE: u64 = 20;
/// cargo-mutants 27.1 ignores `--re` and `exclude_re` for these mutations. It would run them all, and none could be
/// excluded.
const UNFILTERABLE: &str = ": delete field ";

/// The result of testing one mutation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Caught,
    Timeout,
    Unviable,
    Missed,
}

/// The tool's lists of mutations by outcome.
const OUTCOMES: [(&str, Outcome); 4] = [
    ("caught.txt", Outcome::Caught),
    ("timeout.txt", Outcome::Timeout),
    ("unviable.txt", Outcome::Unviable),
    ("missed.txt", Outcome::Missed),
];

pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    if process::output(process::command(PROGRAM).args(["mutants", "--version"])).is_none() {
        return record.add(Row::new(Part::CargoMutants, "", Verdict::Skipped, "cargo-mutants is not installed"));
    }

    let seed = &record.settings.master_seed;
    let list = process::command(PROGRAM).args(OPTIONS).args(["--list", "--colors=never"]).output()?;
    ensure!(list.status.success(), "listing the mutations: {}", String::from_utf8_lossy(&list.stderr).trim());
    let list = String::from_utf8_lossy(&list.stdout);
    let (unfilterable, mut sample): (Vec<&str>, Vec<&str>) = list.lines().partition(|name| name.contains(UNFILTERABLE));
    sample.sort_by_cached_key(|name| plan::seed_for(seed, [PROGRAM, name]));
    sample.truncate(settings::number("NIGHTLY_MUTATIONS", DEFAULT_SAMPLE_SIZE)?.try_into()?);
    ensure!(!sample.is_empty(), "cargo-mutants lists no mutations");
    let mut history = History::read(list.lines())?;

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
    let mut outcomes = Vec::new();
    for (file, outcome) in OUTCOMES {
        let path = results.join(file);
        let names = fs::read_to_string(&path).with_context(|| format!("{exit}, no {}; see {LOG}", path.display()))?;
        for name in names.lines() {
            let (verdict, note) = verdict(outcome, name, &mut history);
            outcomes.push(outcome);
            rows.push(Row { seed: seed.clone(), ..Row::new(Part::CargoMutants, name, verdict, note) });
        }
    }

    let any_compiled = outcomes.iter().any(|outcome| *outcome != Outcome::Unviable);
    ensure!(any_compiled || rows.is_empty(), "no mutation compiled, so no test was run; see {LOG}");
    // If the tests fail without a mutation, no mutation is tried.
    rows.extend(missing_runs(Part::CargoMutants, sample.len(), rows.len()));
    rows.into_iter().try_for_each(|row| record.add(row))?;
    history.save()?;

    let any_caught = outcomes.iter().any(|outcome| matches!(outcome, Outcome::Caught | Outcome::Timeout));
    ensure!(any_caught || !any_compiled, "no mutation was caught, so the tests may not have run; see {LOG}");
    Ok(())
}

/// The verdict and note for one mutation. A timeout is not remembered as caught, because a slow machine can cause one.
fn verdict(outcome: Outcome, name: &str, history: &mut History) -> (Verdict, &'static str) {
    let pass = Verdict::Mutant(Validity::True);
    match outcome {
        Outcome::Caught => {
            history.add(name, true);
            (pass, "a test failed")
        }
        Outcome::Timeout => (pass, "a test timed out"),
        Outcome::Unviable => (pass, "it does not compile"),
        Outcome::Missed => match history.add(name, false) {
            Some(true) => (Verdict::Mutant(Validity::False), "a test caught it in an earlier run"),
            Some(false) => (Verdict::Survived, "it also survived in an earlier run"),
            None => {
                (Verdict::Survived, "new survivor: add a test, or exclude it with a reason in tools/cargo-mutants.toml")
            }
        },
    }
}

/// A regular expression that matches only this text.
fn exact_pattern(text: &str) -> String {
    let escape = |c: char| if r"\.+*?()|[]{}^$".contains(c) { format!(r"\{c}") } else { c.to_string() };
    format!("^{}$", text.chars().map(escape).collect::<String>())
}
