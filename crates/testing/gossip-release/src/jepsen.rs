//! Executes one Jepsen run, and repeats it while its verdict is unknown.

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
    /// The verdict is unknown, and the run either finished or failed in the harness. Any other crash may be due to the service.
    is_repeatable: bool,
}

impl Outcome {
    pub(crate) fn without_result(note: String) -> Outcome {
        Outcome { status: Status::Unknown, result: None, notes: vec![note], is_repeatable: false }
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

    /// Keeps the log as `out/name.log` and the run's folder as `out/name`. Those of earlier attempts have the suffixes `.first`
    /// and `.second`.
    pub(crate) fn run(&self, out: &Path, name: &str, seconds: u64, options: &[String]) -> Result<Outcome> {
        const SUFFIXES: [&str; rows::MAX_REPEATS] = [".first", ".second"];
        let log = out.join(format!("{name}.log"));
        let folder = out.join(name);
        let mut outcome = self.try_once(&log, &folder, seconds, options)?;
        let mut earlier = Vec::new();
        for suffix in SUFFIXES {
            if !outcome.is_repeatable || process::is_interrupted() {
                break;
            }
            for path in [&log, &folder].into_iter().filter(|path| path.exists()) {
                let mut kept = path.clone().into_os_string();
                kept.push(suffix);
                process::remove(kept.as_ref())?;
                fs::rename(path, kept).with_context(|| format!("renaming {}", path.display()))?;
            }
            earlier.push(rows::earlier_attempt(&outcome.notes.join("; ")));
            outcome = self.try_once(&log, &folder, seconds, options)?;
        }
        outcome.notes.splice(..0, earlier);
        Ok(outcome)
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
            return Ok(Outcome::without_result(format!("no result, {cause}; see {}", log.display())));
        };
        let mut notes = vec![rows::reason(&result)];
        if exit.status() != result.verdict {
            notes.push(format!("{exit} does not match the result"));
        }
        if let Some(Err(error)) = result.folder.as_ref().map(|from| process::copy_folder(&project.join(from), folder)) {
            notes.push(error.to_string());
        }
        notes.retain(|note| !note.is_empty());
        let status = result.verdict.max(exit.status());
        let has_finished = exit == Exit(Some(2)) && result.verdict == Status::Unknown;
        let is_repeatable =
            status == Status::Unknown && result.violated.is_empty() && (has_finished || result.retryable);
        Ok(Outcome { status, result: Some(result), notes, is_repeatable })
    }
}
