//! Runs `make test-all`, the compatibility checks and the search for known vulnerabilities.

use std::time::Instant;

use anyhow::Result;
use gossip_check::judge::Validity;
use serde::Deserialize;

use super::record::Record;
use crate::plan;
use crate::process;
use crate::rows::{Row, Verdict};
use crate::settings::{Part, Purpose};

/// The result file of `tools/test`.
#[derive(Debug, Deserialize)]
struct Steps {
    steps: Vec<Step>,
}

#[derive(Debug, Deserialize)]
struct Step {
    name: String,
    result: StepResult,
    /// The exit code, or why the step was skipped.
    detail: String,
    seconds: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum StepResult {
    Passed,
    Failed,
    Skipped,
}

pub(super) fn test(record: &mut Record<'_>) -> Result<()> {
    let file = record.new_path("test.json")?;
    // Do not run this through make, which uses the same exit code for every failure.
    let mut command = process::command("tools/test");
    command.args(["--all", "--result-file"]).arg(&file);
    let repeat = match record.settings.purpose {
        Purpose::Nightly | Purpose::Weekly => {
            // The simulator must also find each planted bug without its stored seed.
            command.env("SEARCH_SEEDS", "1");
            "SEARCH_SEEDS=1 make test-all"
        }
        Purpose::Signoff => {
            command.env_remove("SEARCH_SEEDS");
            "make test-all"
        }
    };

    let exit = process::run_logged(command, &record.new_path("test.log")?)?;
    let rows = process::read_result(&file).map(|Steps { steps }| step_rows(&steps, repeat));
    record.add_result(Part::Test, exit, "test.log", rows)
}

/// One row for the steps that ran, and one for each that was skipped.
fn step_rows(steps: &[Step], command: &str) -> Vec<Row> {
    let with = |result| steps.iter().filter(move |step| step.result == result);
    let [passed, failed, skipped] =
        [StepResult::Passed, StepResult::Failed, StepResult::Skipped].map(|result| with(result).count());
    let status = match (failed, passed) {
        (0, 0) => Validity::Unknown,
        (0, _) => Validity::True,
        _ => Validity::False,
    };

    let failures: Vec<String> =
        with(StepResult::Failed).map(|step| format!("failed: {} ({})", step.name, step.detail)).collect();
    let row =
        |what: &str, verdict, note: &str| Row { command: command.into(), ..Row::new(Part::Test, what, verdict, note) };
    let total = Row {
        seconds: Some(steps.iter().map(|step| step.seconds).sum()),
        checks: format!("{passed} passed, {failed} failed, {skipped} skipped"),
        ..row("make test", Verdict::Test(status), &failures.join("; "))
    };
    let skips = with(StepResult::Skipped).map(|step| row(&step.name, Verdict::Skipped, &step.detail));
    std::iter::once(total).chain(skips).collect()
}

/// Compares the protobuf contract and the client's API with the last release.
pub(super) fn compatibility(record: &mut Record<'_>) -> Result<()> {
    for check in plan::COMPATIBILITY_CHECKS.into_iter().take_while(|_| !process::is_interrupted()) {
        lint(record, Part::Compatibility, check)?;
    }
    Ok(())
}

/// Looks up the dependencies in the database of advisories.
pub(super) fn advisories(record: &mut Record<'_>) -> Result<()> {
    lint(record, Part::Advisories, "advisories")
}

fn lint(record: &mut Record<'_>, part: Part, check: &str) -> Result<()> {
    let started = Instant::now();
    let log = format!("lint-{check}.log");
    let mut command = process::command("tools/lint");
    command.arg(check);
    let exit = process::run_logged(command, &record.new_path(&log)?)?;

    let (verdict, note) = match exit.0 {
        Some(0) => (Verdict::Test(Validity::True), String::new()),
        Some(127) => (Verdict::Skipped, format!("the check's tool or data is missing; see {log}")),
        // The exit code of buf and cargo-semver-checks for a breaking change.
        Some(100) => (Verdict::Test(Validity::False), format!("{exit}; see {log}")),
        _ => (Verdict::Test(exit.status()), format!("{exit}; see {log}")),
    };
    record.add(Row {
        seconds: Some(started.elapsed().as_secs()),
        command: format!("tools/lint {check}"),
        ..Row::new(part, check, verdict, note)
    })
}
