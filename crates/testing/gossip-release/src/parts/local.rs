//! The part `local`: the planned runs, on processes of this machine.

use std::path::PathBuf;

use anyhow::Result;
use gossip_check::judge::Validity;
use gossip_testkit::record::result::RunResult;
use serde::Deserialize;

use super::cluster;
use super::record::Record;
use crate::plan::Run;
use crate::rows::{self, Row, Verdict};
use crate::settings::{Part, Settings};
use crate::{process, programs};

/// The result file of `gossip-verify test-all` for one pair. That command derives the run's seed from the master seed.
#[derive(Debug, Deserialize)]
struct Summary {
    runs: [SummaryRun; 1],
}

#[derive(Debug, Deserialize)]
struct SummaryRun {
    seed: u64,
    verdict: Validity,
    why: String,
    reproduction: String,
    /// The run's folder.
    results: Option<PathBuf>,
    /// Missing if the harness could not complete the run.
    result: Option<RunResult>,
}

struct Attempt {
    row: Row,
    /// The result and the exit code agree that the run only had too little evidence.
    is_repeatable: bool,
}

pub(super) fn run(record: &mut Record<'_>) -> Result<()> {
    let settings = record.settings;
    let mut workers = vec![(); settings.jobs.try_into()?];
    cluster::run_plan(Part::Local, record, &mut workers, |(), run| try_repeatedly(settings, run))
}

/// Returns the row of the last attempt, whose note lists the earlier ones.
fn try_repeatedly(settings: &Settings, run: &Run) -> Row {
    let mut earlier = Vec::new();
    loop {
        let suffix = if earlier.is_empty() { String::new() } else { format!("-attempt-{}", earlier.len() + 1) };
        let name = format!("local-{}{suffix}", run.key().join("-"));
        let Attempt { row, is_repeatable } = try_once(settings, run, &name).unwrap_or_else(|error| Attempt {
            row: Row::unknown(Part::Local, &run.workload, format!("{error:#}")),
            is_repeatable: false,
        });
        if !is_repeatable || earlier.len() == rows::MAX_REPEATS || process::is_interrupted() {
            return Row { note: rows::note(&earlier, [row.note]), ..row };
        }
        earlier.push(row.note);
    }
}

fn try_once(settings: &Settings, run: &Run, name: &str) -> Result<Attempt> {
    let Settings { master_seed, out, .. } = settings;
    let file = process::new_path(out, &format!("{name}.json"))?;
    let program = format!("{}/gossip-verify", programs::folder(&settings.programs));
    let mut command = process::command(&program);
    let mut arguments = ["test-all", "--test-seed", master_seed].map(str::to_owned).to_vec();
    arguments.extend(run.options(""));
    command.args(&arguments).arg("--store").arg(out.join("local")).arg("--result-file").arg(&file);
    let exit = process::run_quietly(command, &out.join(format!("{name}.log")))?;

    let row =
        |status: Validity, note| Row::new(Part::Local, &run.workload, Verdict::Test(status.max(exit.status())), note);
    let Ok(Summary { runs: [ended] }) = process::read_result(&file) else {
        let note = format!("no result, {exit}; see {name}.log");
        let row = Row { command: format!("{program} {}", arguments.join(" ")), ..row(Validity::Unknown, note) };
        return Ok(Attempt { row, is_repeatable: false });
    };

    let status = ended.verdict.max(ended.result.as_ref().map_or(Validity::Unknown, |result| result.verdict));
    let mismatch = (exit.status() != status).then(|| format!("{exit} does not match the result"));
    let is_repeatable = status == Validity::Unknown
        && mismatch.is_none()
        && ended.result.as_ref().is_some_and(|result| result.retryable);
    let note = rows::note(&[], [ended.why].into_iter().chain(mismatch));
    let row =
        Row { seed: ended.seed.to_string(), command: ended.reproduction, folder: ended.results, ..row(status, note) };
    Ok(Attempt { row: row.with_result(ended.result.as_ref()), is_repeatable })
}
