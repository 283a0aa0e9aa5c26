//! Runs list jobs with real `gossipctl` processes, one after another, while faults are injected into the nodes.
//!
//! After the faults end, the last job is finished, and each job's outcome is recorded as a `read-job` operation.

mod list;
mod power;
mod processes;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use gossip_check::history::Value;
use gossip_testkit::record::finding::Finding;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use self::list::List;
use self::power::PowerLosses;
use self::processes::Processes;
use crate::load::gossipctl::{Script, Settings, failure};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs jobs until `load_ended` becomes true, finishes the last one, and records all outcomes.
/// Returns the panics of `gossipctl`.
///
/// # Errors
/// No job could be created, a file could not be used, or a process could not be started.
pub async fn run(settings: Settings, load_ended: watch::Receiver<bool>) -> Result<Vec<Finding>> {
    let script = settings.install("gossip-job", processes::SCRIPT)?;
    let mut jobs = Jobs { settings, script, started: Vec::new(), running: None, panics: Vec::new() };
    while !*load_ended.borrow() {
        if jobs.running.is_none() {
            jobs.start_next().await?;
        }
        jobs.poll().await?;
    }
    jobs.finish().await
}

#[derive(Debug)]
struct Job {
    list: List,
    /// The folder of its stored results. The workers of every second job print their output instead, unless the
    /// run has power losses.
    results: Option<String>,
    power_losses: Option<PowerLosses>,
    /// The first exit code that reported the job's outcome.
    exit_code: Option<i32>,
}

/// The jobs of one test run.
#[derive(Debug)]
struct Jobs {
    settings: Settings,
    script: Script,
    started: Vec<Job>,
    /// The processes of the last job, until it ends.
    running: Option<Processes>,
    panics: Vec<Finding>,
}

impl Jobs {
    async fn start_next(&mut self) -> Result<()> {
        let list = List::generate(self.settings.seed, format!("job-{}", self.started.len()));
        let file = self.settings.write(&format!("{}.txt", list.job), &list.items.join("\n"))?;
        // A fault can interrupt the command. The next call repeats it, which must be safe.
        if self.settings.succeed(&["run", "create", &list.job, "--lines", &file]).await.is_ok() {
            let disk = self.settings.disk.clone();
            let results = match &disk {
                Some(disk) => Some(disk.root().to_string_lossy().into_owned()),
                None => self.started.len().is_multiple_of(2).then(|| self.settings.path("results")),
            };
            let power_losses = disk.map(|disk| PowerLosses::plan(disk, self.settings.seed, &list));
            self.running = Some(Processes::start(&self.settings, &list.job, &self.script, results.as_deref())?);
            self.started.push(Job { list, results, power_losses, exit_code: None });
        }
        Ok(())
    }

    /// Returns whether the power was cut. That also happens as soon as the job's outcome is reported.
    async fn poll(&mut self) -> Result<bool> {
        sleep(POLL_INTERVAL).await;
        let Some((processes, job)) = self.running.as_mut().zip(self.started.last_mut()) else { return Ok(false) };
        job.exit_code = processes.poll(&mut self.panics).await?;
        let has_ended = job.exit_code.is_some();
        let mut was_cut = false;
        if let Some(power_losses) = &mut job.power_losses
            && (has_ended || power_losses.take_due(&job.list)?)
        {
            processes.kill().await;
            power_losses.cut(&self.settings.recorder).await?;
            was_cut = true;
        }
        if has_ended {
            self.stop().await;
        } else if was_cut {
            *processes = Processes::start(&self.settings, &job.list.job, &self.script, job.results.as_deref())?;
        }
        Ok(was_cut)
    }

    async fn stop(&mut self) {
        if let Some(mut processes) = self.running.take() {
            processes.kill().await;
        }
    }

    async fn finish(mut self) -> Result<Vec<Finding>> {
        ensure!(!self.started.is_empty(), "no job could be created");
        let mut deadline = Instant::now() + self.settings.liveness;
        while self.running.is_some() && Instant::now() < deadline {
            let was_cut = self.poll().await?;
            if was_cut {
                deadline = Instant::now() + self.settings.liveness;
            }
        }
        self.stop().await;
        let output = processes::output(&self.settings)?;
        for job in &self.started {
            self.record(job, &output).await?;
        }
        Ok(self.panics)
    }

    async fn record(&self, job: &Job, logs: &str) -> Result<()> {
        let Settings { recorder, process, .. } = &self.settings;
        let list = &job.list;
        let stored = match &job.results {
            Some(folder) => Some(self.settings.run(&["run", "results", &list.job, "--results", folder]).await?),
            None => None,
        };
        let output = &stored.as_ref().map_or(logs.into(), |stored| String::from_utf8_lossy(&stored.stdout));
        let name = Value::map([("job", list.job.as_str())]);
        for (f, happened) in [("split-job", list.was_split(output)), ("break-worker", list.reached_broken_worker(logs))]
        {
            if happened {
                recorder.nemesis(f, name.clone(), None);
            }
        }
        let request = name.with("items", list.items.clone()).with("bad", list.bad()).with("final?", true);
        let call = recorder.invoke(*process, "read-job", request.clone());
        let results_code = stored.as_ref().map(|stored| i64::from(stored.status.code().unwrap_or(-1)));
        let value = request.with("processed", list.processed(output)).with("results-exit-code", results_code);
        match self.outcome(job, value).await {
            Ok(outcome) => call.ok(|_| outcome),
            Err(error) => {
                call.failed(&failure("NO_OUTCOME", true, format!("{error:#}")));
            }
        }
        Ok(())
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
        if exit_code == 0 {
            return Ok(value);
        }
        self.settings.succeed(&["run", "skip", name]).await?;
        let after_skip = self.settings.run(&["wait", name]).await?.status.code().context("`wait` was killed")?;
        Ok(value.with("exit-code-after-skip", i64::from(after_skip)))
    }
}
