//! Keeps and checks what a run has recorded if it ended without a result.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use gossip_check::judge::Validity;
use gossip_testkit::record::result::{self, RunResult};

use super::{Outcome, PROJECT, Runner};
use crate::{process, rows};

/// Jepsen logs this and the run's folder when a run starts.
const FOLDER_PREFIX: &str = "Results are in ";
/// The files that can hold a run's history.
const HISTORY_FILES: [&str; 2] = ["test.jepsen", "history.edn"];

impl Outcome {
    /// The run fails if [`Runner::analyze`] found a violation, and is otherwise unknown.
    pub(super) fn of_unfinished(analysis: Result<Option<RunResult>>, cause: String) -> Outcome {
        let mut outcome = Outcome::without_result(cause);
        match analysis {
            Ok(Some(result)) => {
                outcome.status = result.verdict;
                outcome.notes.insert(0, rows::reason(&result));
                outcome.result = Some(result);
            }
            Ok(None) => {}
            Err(error) => outcome.notes.push(format!("its history was not checked: {error:#}")),
        }
        outcome
    }
}

impl Runner {
    /// Copies the run that `log` names to `folder`, and returns its result if that shows a violation. A history that
    /// cannot be checked is an error.
    pub(super) fn analyze(&mut self, log: &Path, folder: &Path) -> Result<Option<RunResult>> {
        let text = fs::read_to_string(log).with_context(|| format!("reading {}", log.display()))?;
        let Some((_, name)) = text.lines().find_map(|line| line.split_once(FOLDER_PREFIX)) else { return Ok(None) };
        let stored = Path::new(PROJECT).join(name);
        ensure!(stored.is_dir(), "{} is missing", stored.display());

        let mut log = File::options().append(true).open(log)?;
        let executed = self.execute(&format!("analyze --test {name}"), &mut log, Duration::from_secs(self.margin));
        let copied = process::copy_folder(&stored, folder);

        // A violation counts even if another step has failed.
        let result = match process::read_result::<RunResult>(&stored.join(result::FILE)) {
            Ok(result) if result.verdict == Validity::False => return Ok(Some(result)),
            Err(_) if !HISTORY_FILES.iter().any(|file| stored.join(file).exists()) => return Ok(None),
            result => copied.and(executed).and(result)?,
        };

        // For example, a checker that crashed may have missed a violation.
        if let Some(doubt) = result.unexplained.first() {
            bail!("{doubt}");
        }
        Ok(None)
    }
}
