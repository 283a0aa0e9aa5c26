//! Executes one Jepsen run, and repeats it once if only the harness failed.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use gossip_harness::result::{RunResult, Status};

use crate::process::{self, Exit};
use crate::rows;
use crate::settings::number;

/// The script that runs Jepsen in the control container.
pub(crate) const PROGRAM: &str = "jepsen/gossip-rs/bin/run";
/// Jepsen's working directory.
const PROJECT: &str = "jepsen/gossip-rs";
/// The checkout's root, relative to Jepsen's working directory.
pub(crate) const ROOT: &str = "../../";

/// The outcome of one Jepsen run.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The worse of the result and the exit code.
    pub(crate) status: Status,
    pub(crate) result: Option<RunResult>,
    /// Why the run did not pass, and whether it was repeated.
    pub(crate) notes: Vec<String>,
}

impl Outcome {
    fn is_retryable(&self) -> bool {
        let harness_failed = |result: &RunResult| result.retryable && result.violated.is_empty();
        self.status == Status::Unknown && self.result.as_ref().is_some_and(harness_failed)
    }
}

/// Runs Jepsen with a timeout.
#[derive(Debug)]
pub(crate) struct Runner {
    /// Seconds that a run may take in addition to its load, for setup, recovery and the checkers.
    margin: u64,
    /// Seconds allowed for the script to stop the run in the container, before the script is killed.
    grace: u64,
}

impl Runner {
    pub(crate) fn from_environment() -> Result<Runner> {
        Ok(Runner { margin: number("JEPSEN_MARGIN", 900)?, grace: number("JEPSEN_GRACE", 60)? })
    }

    /// Keeps the log as `out/name.log` and the run's folder as `out/name`. After a retry, the first attempt's log and folder have
    /// the suffix `.first`.
    pub(crate) fn run(&self, out: &Path, name: &str, seconds: u64, options: &[String]) -> Result<Outcome> {
        let log = out.join(format!("{name}.log"));
        let folder = out.join(name);
        let first = self.try_once(&log, &folder, seconds, options)?;
        if !first.is_retryable() || process::is_interrupted() {
            return Ok(first);
        }
        for path in [&log, &folder].into_iter().filter(|path| path.exists()) {
            let mut kept = path.clone().into_os_string();
            kept.push(".first");
            process::remove(kept.as_ref())?;
            fs::rename(path, kept).with_context(|| format!("renaming {}", path.display()))?;
        }
        let mut second = self.try_once(&log, &folder, seconds, options)?;
        second.notes.insert(0, format!("retried after a harness failure ({})", first.notes.join("; ")));
        Ok(second)
    }

    fn try_once(&self, log: &Path, folder: &Path, seconds: u64, options: &[String]) -> Result<Outcome> {
        let project = Path::new(PROJECT);
        // The file is inside the checkout, where the control container can write it.
        let result_file = format!("store/result-{}.json", std::process::id());
        let result_path = project.join(&result_file);
        process::create_folder(&project.join("store"))?;
        process::remove(&result_path)?;
        process::remove(folder)?;

        let within = seconds + self.margin;
        let log_file = process::create(log)?;
        // Runs in the foreground, so that Ctrl-C reaches the program.
        let ended = process::command("timeout")
            .args(["--foreground", &format!("--kill-after={}", self.grace), &(within + self.grace).to_string()])
            .args([PROGRAM, "test"])
            .args(options)
            .args(["--result-file", &result_file])
            .env("JEPSEN_WITHIN", within.to_string())
            .stdout(log_file.try_clone()?)
            .stderr(log_file)
            .status();
        let exit = Exit(ended.context("starting timeout")?.code());

        let result = process::read_result::<RunResult>(&result_path).ok();
        // The next attempt checks that the file is gone.
        let _ = process::remove(&result_path);
        let Some(result) = result else {
            // Leiningen exits with 1 if it cannot start, so an exit code alone does not prove a violation.
            let cause = match exit.0 {
                Some(124 | 137) => format!("the run did not finish within {within} s"),
                _ => exit.to_string(),
            };
            let notes = vec![format!("no result, {cause}; see {}", log.display())];
            return Ok(Outcome { status: Status::Unknown, result: None, notes });
        };
        let mut notes = vec![rows::reason(&result)];
        if exit.status() != result.verdict {
            notes.push(format!("{exit} does not match the result"));
        }
        if let Some(Err(error)) = result.folder.as_ref().map(|from| process::copy_folder(&project.join(from), folder)) {
            notes.push(error.to_string());
        }
        notes.retain(|note| !note.is_empty());
        Ok(Outcome { status: result.verdict.max(exit.status()), result: Some(result), notes })
    }
}
