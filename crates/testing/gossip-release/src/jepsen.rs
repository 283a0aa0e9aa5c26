//! Executes one Jepsen run, and repeats it while it has too little evidence.

mod batch;
mod unfinished;

use std::fs::{self, File};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use gossip_check::judge::Validity;
use gossip_testkit::record::result::RunResult;

use self::batch::{Batch, Lost};
use crate::process::{self, Exit};
use crate::rows;
use crate::settings::{BadInput, number, processors};

/// The script that runs Jepsen in the control container.
pub(crate) const PROGRAM: &str = "jepsen/gossip-rs/bin/run";
/// Jepsen's working directory.
const PROJECT: &str = "jepsen/gossip-rs";
/// The checkout's root, relative to Jepsen's working directory.
pub(crate) const ROOT: &str = "../../";
/// The variable that selects a cluster of containers, for the scripts.
const CLUSTER_VARIABLE: &str = "GOSSIP_CLUSTER";
/// The limit of `docker/compose`.
const MAX_CLUSTERS: u64 = 9;

/// Clusters start one at a time, because the first start builds the images and creates the SSH key for all.
static STARTING: Mutex<()> = Mutex::new(());

/// The outcome of one Jepsen run.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The worse of the result and the exit code.
    pub(crate) status: Validity,
    pub(crate) result: Option<RunResult>,
    /// Why the run did not pass.
    pub(crate) notes: Vec<String>,
    /// Why each earlier attempt had no verdict.
    pub(crate) earlier: Vec<String>,
    /// The run ended by itself, and its result says that it only had too little evidence.
    pub(crate) is_repeatable: bool,
}

impl Outcome {
    fn without_result(note: String) -> Outcome {
        Outcome {
            status: Validity::Unknown,
            result: None,
            notes: vec![note],
            earlier: Vec::new(),
            is_repeatable: false,
        }
    }
}

/// Runs Jepsen on one cluster, with a timeout.
#[derive(Debug)]
pub(crate) struct Runner {
    cluster: u64,
    /// The JVM that is ready for the next run.
    batch: Option<Batch>,
    /// Seconds that a run may take in addition to its load, for setup, recovery and the checkers.
    margin: u64,
    /// Seconds allowed for the script to stop the run in the container, before the script is killed.
    grace: u64,
}

impl Runner {
    /// There are several clusters of containers, because a run mostly waits. Each starts with its first run.
    pub(crate) fn for_each_cluster() -> Result<Vec<Runner>> {
        let count = number("JEPSEN_CLUSTERS", processors().min(4))?;
        ensure!(count <= MAX_CLUSTERS, BadInput(format!("JEPSEN_CLUSTERS={count}: must be at most {MAX_CLUSTERS}")));
        (1..=count).map(Runner::from_environment).collect()
    }

    fn from_environment(cluster: u64) -> Result<Runner> {
        Ok(Runner { cluster, batch: None, margin: number("JEPSEN_MARGIN", 900)?, grace: number("JEPSEN_GRACE", 60)? })
    }

    /// Keeps the log as `out/name.log` and the run's folder as `out/name`. Those of earlier attempts have the suffixes
    /// `.first` and `.second`.
    pub(crate) fn run(&mut self, out: &Path, name: &str, seconds: u64, options: &[String]) -> Outcome {
        self.try_repeatedly(out, name, seconds, options)
            .unwrap_or_else(|error| Outcome::without_result(format!("{error:#}")))
    }

    /// Like [`Runner::run`], but first checks an attempt that was interrupted. That attempt is the outcome if it
    /// shows a violation, or could hide one. Otherwise its files get the suffix `.interrupted`.
    pub(crate) fn resume(&mut self, out: &Path, name: &str, seconds: u64, options: &[String]) -> Outcome {
        let log = out.join(format!("{name}.log"));
        let folder = out.join(name);
        if !log.exists() {
            return self.run(out, name, seconds, options);
        }

        let analysis = self.analyze(&log, &folder);
        let has_no_violation = matches!(analysis, Ok(None));
        if !has_no_violation || process::is_interrupted() {
            return Outcome::of_unfinished(analysis, "an attempt was interrupted".into());
        }
        if let Err(error) = keep_attempt(&log, &folder, ".interrupted") {
            return Outcome::without_result(format!("{error:#}"));
        }

        self.run(out, name, seconds, options)
    }

    fn try_repeatedly(&mut self, out: &Path, name: &str, seconds: u64, options: &[String]) -> Result<Outcome> {
        const SUFFIXES: [&str; rows::MAX_REPEATS] = [".first", ".second"];
        let log = out.join(format!("{name}.log"));
        let folder = out.join(name);

        let mut outcome = self.try_once(&log, &folder, seconds, options)?;
        let mut earlier = Vec::new();
        for suffix in SUFFIXES {
            if !outcome.is_repeatable || process::is_interrupted() {
                break;
            }
            keep_attempt(&log, &folder, suffix)?;
            earlier.push(outcome.notes.join("; "));
            outcome = self.try_once(&log, &folder, seconds, options)?;
        }
        Ok(Outcome { earlier, ..outcome })
    }

    fn try_once(&mut self, log: &Path, folder: &Path, seconds: u64, options: &[String]) -> Result<Outcome> {
        let project = Path::new(PROJECT);
        // The file is inside the checkout, where the control container can write it.
        let result_file = format!("store/result-{}-{}.json", std::process::id(), self.cluster);
        let result_path = project.join(&result_file);
        process::create_folder(&project.join("store"))?;
        process::remove(&result_path)?;
        process::remove(folder)?;

        let within = seconds + self.margin;
        let command = format!("test {} --result-file {result_file}", options.join(" "));
        // The exit code of a whole batch says nothing about its unfinished run.
        let (exit, cause) = match self.execute(&command, &mut process::create(log)?, Duration::from_secs(within))? {
            Ok(exit) => (exit, exit.to_string()),
            Err(Lost::Ended(exit)) => (Exit(None), format!("the JVM ended early ({exit})")),
            Err(Lost::TimedOut) => (Exit(None), format!("the run did not finish within {within} s")),
        };

        let result = process::read_result::<RunResult>(&result_path).ok();
        // The next attempt checks that the file is gone.
        let _ = process::remove(&result_path);
        let Some(result) = result else {
            // Leiningen exits with 1 if it cannot start, so an exit code alone does not prove a violation.
            let analysis = self.analyze(log, folder);
            return Ok(Outcome::of_unfinished(analysis, format!("no result, {cause}; see {}", log.display())));
        };

        let mut notes = vec![rows::reason(&result)];
        if exit.0.is_none() {
            notes.push(cause);
        } else if exit.status() != result.verdict {
            notes.push(format!("{exit} does not match the result"));
        }
        if let Some(Err(error)) = result.folder.as_ref().map(|from| process::copy_folder(&project.join(from), folder)) {
            notes.push(error.to_string());
        }
        notes.retain(|note| !note.is_empty());

        let status = result.verdict.max(exit.status());
        let is_repeatable = status == Validity::Unknown && result.retryable && matches!(exit, Exit(Some(2 | 255)));
        Ok(Outcome { status, result: Some(result), notes, earlier: Vec::new(), is_repeatable })
    }

    /// Executes a command in the cluster's JVM, which it starts if necessary.
    fn execute(&mut self, command: &str, log: &mut File, within: Duration) -> Result<Result<Exit, Lost>> {
        let mut batch = match self.batch.take() {
            Some(batch) => batch,
            None => {
                let _starting = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
                // A JVM that starts after Ctrl-C would not get that signal.
                ensure!(!process::is_interrupted(), "interrupted by a signal");
                let mut batch = Batch::start(self.cluster, Duration::from_secs(self.grace))?;
                if let Err(lost) = batch.await_ready(log, within) {
                    return Ok(Err(lost));
                }
                batch
            }
        };

        let ended = batch.execute(command, log, within);
        // A run that crashed or had a checker time out may have left threads behind, so its JVM is not used again.
        if ended.is_ok_and(|exit| exit.status() != Validity::Unknown) {
            self.batch = Some(batch);
        }
        Ok(ended)
    }
}

/// Renames an attempt's files, so that the next attempt does not replace them.
fn keep_attempt(log: &Path, folder: &Path, suffix: &str) -> Result<()> {
    for path in [log, folder].into_iter().filter(|path| path.exists()) {
        let mut kept = path.as_os_str().to_owned();
        kept.push(suffix);
        process::remove(kept.as_ref())?;
        fs::rename(path, kept).with_context(|| format!("renaming {}", path.display()))?;
    }
    Ok(())
}
