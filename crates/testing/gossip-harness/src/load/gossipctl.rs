//! Runs real `gossipctl` processes, for the workloads with jobs, locks and pools.
//!
//! The seed chooses how each command is wrapped, treats SIGTERM and buffers its output
//! (`jepsen/gossip-rs/resources/gossip-command`). It also kills, stops or pauses some job workers, or cuts off a write
//! to their results. In both tiers, some job commands are killed or hang once.
//!
//! In local runs with a nemesis, the workers are cut off in turn, and their clocks drift and jump. This needs a
//! dynamically linked `gossipctl`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use gossip_client::Error;
use gossip_testkit::record::finding::{Finding, LoadCheck};
use gossip_testkit::record::recorder::Recorder;
use tokio::process::Command;
use tokio::time::timeout;

use crate::cluster::{Environment, Process, Watchdog};
use crate::faults::power_loss::Disk;

/// Starts a workload's script in a way that the seed chooses.
const LAUNCHER: &str = include_str!("../../../../../jepsen/gossip-rs/resources/gossip-command");

/// The timeout for a command that should return immediately.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// A process that fails is restarted after this delay, as a service manager would do.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// The exit code of `work` and `wait` for a job with failed items.
const ONLY_FAILURES_REMAIN: i32 = 5;

/// The exit code of a panic.
const PANIC: i32 = 101;

/// The `gossipctl` in the same folder as a node's binary.
pub fn binary(worker: &Path) -> PathBuf {
    worker.with_file_name("gossipctl")
}

/// The configuration of a workload's processes.
#[derive(Debug)]
pub struct Settings {
    /// The path of `gossipctl`.
    pub binary: PathBuf,
    /// The run's planted bug.
    pub mutant: Option<String>,
    /// The nodes' addresses.
    pub endpoints: Vec<String>,
    /// The environment variables of every process, such as its certificate.
    pub environment: Environment,
    /// The further variables of each [host](crate::faults::hosts). Empty in a run without faults.
    pub hosts: Vec<Environment>,
    /// The disk for the workers' results, if it can lose power.
    pub disk: Option<Disk>,
    /// The recorder of the test history.
    pub recorder: Recorder,
    /// The first process number in the history.
    pub process: i64,
    /// The distance to the next free process number.
    pub step: i64,
    /// The seed for all random choices.
    pub seed: u64,
    /// The folder for inputs and logs.
    pub folder: PathBuf,
    /// Kills the processes if the harness dies.
    pub watchdog: Arc<Watchdog>,
    /// How long each step of the final phase may take.
    pub liveness: Duration,
}

impl Settings {
    fn arguments(&self, command: &[&str]) -> Vec<String> {
        let endpoints = self.endpoints.join(",");
        ["--endpoints", &endpoints, "--tenant", "jobs"].iter().chain(command).map(|&word| word.to_owned()).collect()
    }

    /// The environment of the worker with this number. Workers are assigned to the hosts in turn.
    pub(crate) fn environment_of(&self, worker: usize) -> Environment {
        let of_host = worker.checked_rem(self.hosts.len()).map_or(&[][..], |host| &self.hosts[host]);
        let mut environment = [&self.environment, of_host].concat();
        for (name, value) in self.disk.iter().flat_map(|disk| disk.environment(self.mutant.as_deref())) {
            match environment.iter_mut().find(|(other, _)| *other == name) {
                // Both the host and the disk preload a library.
                Some((_, list)) => list.as_mut_os_string().extend([":".as_ref(), value.as_os_str()]),
                None => environment.push((name, value)),
            }
        }
        environment
    }

    /// Runs a command that the faults of hosts do not affect.
    pub(crate) async fn run(&self, arguments: &[&str]) -> Result<Output> {
        self.run_in(self.environment.clone(), arguments).await
    }

    pub(crate) async fn run_in(&self, environment: Environment, arguments: &[&str]) -> Result<Output> {
        let mut command = Command::new(&self.binary);
        command.args(self.arguments(arguments)).envs(environment).process_group(0);
        let output = timeout(COMMAND_TIMEOUT, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;
        Ok(output.with_context(|| format!("`gossipctl {}` timed out", arguments.join(" ")))??)
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) async fn succeed(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        let Output { status, stdout, stderr } = self.run(arguments).await?;
        let message = String::from_utf8_lossy(&stderr);
        ensure!(status.success(), "`gossipctl {}` failed with {status}: {}", arguments.join(" "), message.trim());
        Ok(stdout)
    }

    /// Starts a long-running process, whose output is appended to the file `log`.
    pub(crate) fn start(&self, worker: usize, name: &str, arguments: &[&str], log: &str) -> Result<Supervised> {
        let (binary, log) = (self.binary.clone(), self.folder.join(log));
        let mut process = Process::new(name.into(), binary, self.arguments(arguments), log, Arc::clone(&self.watchdog));
        process.set_environment(self.environment_of(worker));
        process.start()?;
        Ok(Supervised { process, restart_at: None })
    }

    /// The path of a file in the run's folder, as an argument.
    pub(crate) fn path(&self, name: &str) -> String {
        self.folder.join(name).to_string_lossy().into_owned()
    }

    /// Writes a file in the run's folder, and returns its path.
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<String> {
        let path = self.path(name);
        fs::write(&path, text).with_context(|| format!("writing {path}"))?;
        Ok(path)
    }

    /// Writes a workload's script and its launcher in the run's folder.
    pub(crate) fn install(&self, name: &str, text: &str) -> Result<Script> {
        Ok(Script {
            launcher: self.write("gossip-command", LAUNCHER)?,
            seed: self.seed.to_string(),
            path: self.write(name, text)?,
        })
    }

    pub(crate) fn read(&self, name: &str) -> Result<String> {
        let bytes = fs::read(self.folder.join(name)).with_context(|| format!("reading {}", self.path(name)))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// The command of a workload's `gossipctl` processes.
#[derive(Debug)]
pub(crate) struct Script {
    launcher: String,
    seed: String,
    path: String,
}

impl Script {
    /// The end of a `gossipctl` command line that runs the script.
    pub(crate) fn command<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        [&["--", "bash", &self.launcher, &self.seed, &self.path], arguments].concat()
    }
}

/// The error of an operation that ran a command, for the history.
pub(crate) fn failure(reason: &str, definite: bool, message: String) -> Error {
    Error { reason: reason.into(), definite, retry_after: None, metadata: BTreeMap::new(), message }
}

/// A finding if this exit code is that of a panic.
pub(crate) fn panic(code: Option<i32>, message: &str) -> Option<Finding> {
    (code == Some(PANIC))
        .then(|| Finding::of(LoadCheck::NoProgramPanic, format!("gossipctl panicked: {}", message.trim())))
}

/// A process that is restarted after a failure.
#[derive(Debug)]
pub(crate) struct Supervised {
    pub(crate) process: Process,
    restart_at: Option<Instant>,
}

impl Supervised {
    /// Restarts the process after a failure. Returns its exit code if it has just reported the outcome of its run.
    pub(crate) async fn poll(&mut self, panics: &mut Vec<Finding>) -> Result<Option<i32>> {
        if self.restart_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.process.start()?;
        }
        match self.process.ended(Duration::from_millis(1)).await {
            None => {}
            Some((code @ Some(0 | ONLY_FAILURES_REMAIN), _)) => return Ok(code),
            Some((code, last_line)) => {
                panics.extend(panic(code, &last_line));
                self.restart_at = Some(Instant::now() + RESTART_DELAY);
            }
        }
        Ok(None)
    }
}
