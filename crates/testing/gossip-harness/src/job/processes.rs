//! The `gossipctl` processes of one job: its workers, and a `wait` that reports its end.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::list::{BROKEN, HEALTHY};
use super::{ONLY_FAILURES_REMAIN, Settings};
use crate::cluster::{Process, Watchdog};

/// Each worker's name and script. The broken worker starts first, so that it gets a shard.
const WORKERS: [(&str, &str); 4] = [("w1-broken", BROKEN), ("w2", HEALTHY), ("w3", HEALTHY), ("w4", HEALTHY)];

const WORK_FLAGS: [&str; 8] = ["--lease", "4s", "--tries", "3", "--stall", "1500ms", "--grace", "200ms"];

/// A process that fails is restarted after this delay, as a service manager would do.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// The exit code of a panic.
const PANIC: i32 = 101;

#[derive(Debug)]
struct Supervised {
    process: Process,
    restart_at: Option<Instant>,
}

impl Supervised {
    /// Restarts the process after a failure. Returns its exit code if it has just reported the job's outcome.
    async fn poll(&mut self, panics: &mut Vec<String>) -> Result<Option<i32>> {
        if self.restart_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.process.start()?;
        }
        match self.process.ended(Duration::from_millis(1)).await {
            None => {}
            Some((code @ Some(0 | ONLY_FAILURES_REMAIN), _)) => return Ok(code),
            Some((code, last_line)) => {
                panics.extend((code == Some(PANIC)).then(|| format!("gossipctl panicked: {last_line}")));
                self.restart_at = Some(Instant::now() + RESTART_DELAY);
            }
        }
        Ok(None)
    }
}

#[derive(Debug)]
pub(super) struct Processes(Vec<Supervised>);

impl Processes {
    pub(super) fn start(settings: &Settings, job: &str, watchdog: &Arc<Watchdog>) -> Result<Self> {
        let mutant: Vec<&str> = settings.mutant.iter().flat_map(|mutant| ["--mutant", mutant]).collect();
        let workers = WORKERS.map(|(name, script)| {
            let command = ["--", "sh", "-c", script, "sh", "{}"];
            (name, [&["work", job, "--worker", name][..], &WORK_FLAGS, &mutant, &command].concat())
        });
        let start = |(name, arguments): (&str, Vec<&str>)| {
            let arguments = settings.arguments(&arguments);
            let log = log_file(settings, name);
            let mut process = Process::new(name.into(), settings.binary.clone(), arguments, log, Arc::clone(watchdog));
            process.set_environment(settings.environment.clone());
            process.start()?;
            Ok(Supervised { process, restart_at: None })
        };
        workers.into_iter().chain([("wait", vec!["wait", job])]).map(start).collect::<Result<_>>().map(Processes)
    }

    /// Returns the exit code of the first process that reports the job's outcome.
    pub(super) async fn poll(&mut self, panics: &mut Vec<String>) -> Result<Option<i32>> {
        for supervised in &mut self.0 {
            if let Some(code) = supervised.poll(panics).await? {
                return Ok(Some(code));
            }
        }
        Ok(None)
    }

    /// Kills all processes. If the outcome was reported too early, the remaining items therefore stay unprocessed.
    pub(super) async fn kill(self) {
        for mut supervised in self.0 {
            // The process may have exited already.
            let _ = supervised.process.kill().await;
        }
    }
}

fn log_file(settings: &Settings, name: &str) -> PathBuf {
    settings.folder.join(format!("{name}.log"))
}

/// Everything that the workers have written, for all jobs.
pub(super) fn output(settings: &Settings) -> Result<String> {
    let read = |(name, _): &(&str, &str)| {
        let log = log_file(settings, name);
        let bytes = fs::read(&log).with_context(|| format!("reading {}", log.display()))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned() + "\n")
    };
    WORKERS.iter().map(read).collect()
}
