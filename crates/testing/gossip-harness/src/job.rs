//! Runs list jobs with real `gossipctl` processes, one after another, while faults are injected into the nodes.
//!
//! After the faults end, the last job is finished, and each job's outcome is recorded as a `read-job` operation.

mod list;
mod processes;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use gossip_check::history::Value;
use gossip_check::judge::Diagnostics;
use gossip_client::Error;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::list::List;
use self::processes::Processes;
use crate::cluster::{Environment, Watchdog};
use crate::recorder::Recorder;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The timeout for a command that should return immediately.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// The exit code of `work` and `wait` for a job with failed items.
const ONLY_FAILURES_REMAIN: i32 = 5;

/// Whether a planted bug belongs to `gossipctl`.
pub fn is_job_bug(mutant: &str) -> bool {
    mutant.starts_with("job-")
}

/// The `gossipctl` in the same folder as a node's binary.
pub fn binary(worker: &Path) -> PathBuf {
    worker.with_file_name("gossipctl")
}

/// The configuration of the jobs.
#[derive(Debug)]
pub struct Settings {
    /// The path of `gossipctl`.
    pub binary: PathBuf,
    /// A bug to plant in gossipctl.
    pub mutant: Option<String>,
    /// The nodes' addresses.
    pub endpoints: Vec<String>,
    /// The environment variables that pass gossipctl its certificate.
    pub environment: Environment,
    /// Whether all nodes support `run skip`.
    pub can_skip: bool,
    /// The recorder of the test history.
    pub recorder: Recorder,
    /// The process number in the history.
    pub process: i64,
    /// The seed for generating the lists.
    pub seed: u64,
    /// The folder for lists and logs.
    pub folder: PathBuf,
}

impl Settings {
    fn arguments(&self, command: &[&str]) -> Vec<String> {
        let endpoints = self.endpoints.join(",");
        ["--endpoints", &endpoints, "--tenant", "jobs"].iter().chain(command).map(|&word| word.to_owned()).collect()
    }

    async fn run(&self, arguments: &[&str]) -> Result<Output> {
        let mut command = Command::new(&self.binary);
        command.args(self.arguments(arguments)).envs(self.environment.iter().cloned());
        let output = timeout(COMMAND_TIMEOUT, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;
        Ok(output.with_context(|| format!("`gossipctl {}` timed out", arguments.join(" ")))??)
    }

    /// Runs a command that must succeed, and returns its output.
    async fn succeed(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        let Output { status, stdout, stderr } = self.run(arguments).await?;
        let message = String::from_utf8_lossy(&stderr);
        ensure!(status.success(), "`gossipctl {}` failed with {status}: {}", arguments.join(" "), message.trim());
        Ok(stdout)
    }
}

#[derive(Debug)]
struct Job {
    list: List,
    /// The first exit code that reported the job's outcome.
    exit_code: Option<i32>,
}

/// The jobs of one test run.
#[derive(Debug)]
pub struct Jobs {
    settings: Settings,
    watchdog: Arc<Watchdog>,
    started: Vec<Job>,
    /// The processes of the last job, until it ends.
    running: Option<Processes>,
    panics: Vec<String>,
}

impl Jobs {
    /// Runs jobs until `over` becomes true. The last job's processes keep running.
    ///
    /// # Errors
    /// A file could not be written, or a process could not be started.
    pub async fn run(settings: Settings, over: watch::Receiver<bool>) -> Result<Self> {
        let watchdog = Arc::new(Watchdog::start()?);
        let mut jobs = Jobs { settings, watchdog, started: Vec::new(), running: None, panics: Vec::new() };
        while !*over.borrow() {
            if jobs.running.is_none() {
                jobs.start_next().await?;
            }
            jobs.poll().await?;
        }
        Ok(jobs)
    }

    async fn start_next(&mut self) -> Result<()> {
        let list = List::generate(self.settings.seed, format!("job-{}", self.started.len()));
        let file = self.settings.folder.join(format!("{}.txt", list.job));
        std::fs::write(&file, list.items.join("\n")).with_context(|| format!("writing {}", file.display()))?;
        // A fault can interrupt the command. The next call repeats it, which must be safe.
        if self.settings.succeed(&["run", "create", &list.job, "--lines", &file.to_string_lossy()]).await.is_ok() {
            self.running = Some(Processes::start(&self.settings, &list.job, &self.watchdog)?);
            self.started.push(Job { list, exit_code: None });
        }
        Ok(())
    }

    async fn poll(&mut self) -> Result<()> {
        sleep(POLL_INTERVAL).await;
        let Some((processes, job)) = self.running.as_mut().zip(self.started.last_mut()) else { return Ok(()) };
        job.exit_code = processes.poll(&mut self.panics).await?;
        if job.exit_code.is_some() {
            self.stop().await;
        }
        Ok(())
    }

    async fn stop(&mut self) {
        if let Some(processes) = self.running.take() {
            processes.kill().await;
        }
    }

    /// Waits up to `limit` for the last job to finish, and records the outcome of every job. The faults must have ended.
    ///
    /// # Errors
    /// No job was started, a log could not be read, or a process could not be started.
    pub async fn finish(mut self, limit: Duration, diagnostics: &mut Diagnostics) -> Result<()> {
        ensure!(!self.started.is_empty(), "no job could be created");
        let deadline = Instant::now() + limit;
        while self.running.is_some() && Instant::now() < deadline {
            self.poll().await?;
        }
        self.stop().await;
        diagnostics.system.append(&mut self.panics);
        let output = processes::output(&self.settings)?;
        for job in &self.started {
            self.record(job, &output).await;
        }
        Ok(())
    }

    async fn record(&self, job: &Job, output: &str) {
        let Settings { recorder, process, .. } = &self.settings;
        let list = &job.list;
        let name = Value::map([("job", list.job.as_str())]);
        for (f, happened) in
            [("split-job", list.was_split(output)), ("break-worker", list.reached_broken_worker(output))]
        {
            if happened {
                recorder.nemesis(f, name.clone(), None);
            }
        }
        let request = name.with("items", list.items.clone()).with("bad", list.bad()).with("final?", true);
        let call = recorder.invoke(*process, "read-job", request.clone());
        match self.outcome(job, request.with("processed", list.processed(output))).await {
            Ok(outcome) => call.ok(|_| outcome),
            Err(error) => {
                let message = format!("{error:#}");
                let reason = "NO_OUTCOME".into();
                call.failed(&Error { reason, definite: true, retry_after: None, metadata: BTreeMap::new(), message });
            }
        }
    }

    /// Adds the job status reported by `gossipctl`, before and after its failed items are skipped.
    async fn outcome(&self, job: &Job, value: Value) -> Result<Value> {
        let name = job.list.job.as_str();
        let exit_code = job.exit_code.context("the job did not finish in time")?;
        let listing = self.settings.succeed(&["--json", "run", "failed", name]).await?;
        let listing: serde_json::Value = serde_json::from_slice(&listing).context("parsing `run failed`")?;
        let rows = listing["failed"].as_array().context("`run failed` returned no list")?;
        let failed: Vec<Value> = rows.iter().map(|row| Value::from(row["item"].as_str())).collect();
        let value = value.with("failed", failed).with("exit-code", i64::from(exit_code));
        if !self.settings.can_skip || exit_code == 0 {
            return Ok(value);
        }
        self.settings.succeed(&["run", "skip", name]).await?;
        let after_skip = self.settings.run(&["wait", name]).await?.status.code().context("`wait` was killed")?;
        Ok(value.with("exit-code-after-skip", i64::from(after_skip)))
    }
}
