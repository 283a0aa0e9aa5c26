//! One node's process.

use std::fs::{File, OpenOptions};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::watchdog::Watchdog;
use crate::cluster::logs;

const USER_SETTINGS: [&str; 4] = ["GOSSIP_DATA", "GOSSIP_TLS_CA", "GOSSIP_TLS_CERT", "GOSSIP_TLS_KEY"];

/// Environment variables in addition to the inherited ones.
pub type Environment = Vec<(&'static str, PathBuf)>;

/// A child process that can be stopped and restarted.
#[derive(Debug)]
pub struct Process {
    name: String,
    binary: PathBuf,
    arguments: Vec<String>,
    environment: Environment,
    log: PathBuf,
    watchdog: Arc<Watchdog>,
    child: Option<Child>,
    paused: bool,
    /// The size of the log at the last start.
    log_from: u64,
    /// Set when the process exited unexpectedly.
    died: Option<String>,
}

impl Process {
    /// A process that is not started yet. Its output is appended to `log`.
    pub fn new(
        name: String,
        binary: PathBuf,
        arguments: Vec<String>,
        log: PathBuf,
        watchdog: Arc<Watchdog>,
    ) -> Process {
        let environment = Vec::new();
        Process {
            name,
            binary,
            arguments,
            environment,
            log,
            watchdog,
            child: None,
            paused: false,
            log_from: 0,
            died: None,
        }
    }

    /// Starts the process.
    ///
    /// # Errors
    /// The process is already running, or cannot be started.
    pub fn start(&mut self) -> Result<()> {
        if self.is_up() {
            bail!("{} is already running", self.name);
        }
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log: File = log.with_context(|| format!("opening {}", self.log.display()))?;
        self.log_from = log.metadata().map_or(0, |log| log.len());
        let child = Command::new(&self.binary)
            .args(&self.arguments)
            // The user's data folder and credentials are for another cluster. An empty variable counts as unset.
            .envs(USER_SETTINGS.map(|name| (name, "")))
            .envs(self.environment.iter().cloned())
            .stdin(std::process::Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            // A separate process group, so that only the harness receives a Ctrl-C.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("starting {}", self.binary.display()))?;
        if let Some(pid) = child.id() {
            self.watchdog.add(pid);
        }
        self.child = Some(child);
        self.paused = false;
        Ok(())
    }

    /// Sets the program for the next start.
    pub fn set_binary(&mut self, binary: PathBuf) {
        self.binary = binary;
    }

    /// Sets the environment for the next start.
    pub fn set_environment(&mut self, environment: Environment) {
        self.environment = environment;
    }

    /// Sets the arguments for the next start.
    pub fn set_arguments(&mut self, arguments: Vec<String>) {
        self.arguments = arguments;
    }

    /// Whether the process is running. Also records an unexpected exit.
    pub fn is_up(&mut self) -> bool {
        let Some(child) = self.child.as_mut() else { return false };
        let pid = child.id();
        match child.try_wait() {
            Ok(None) => true,
            Ok(Some(status)) => {
                // A killed process cannot log a reason.
                let killed = status.signal() == Some(Signal::SIGKILL as i32);
                let words = if killed { None } else { logs::last_message(&self.log, self.log_from) };
                let words = words.map(|words| format!(": {words}")).unwrap_or_default();
                self.died = Some(format!("{} ended by itself: {status}{words}", self.name));
                self.forget(pid);
                false
            }
            Err(error) => {
                self.died = Some(format!("cannot wait for {}: {error}", self.name));
                self.forget(pid);
                false
            }
        }
    }

    pub(super) fn pid(&self) -> Result<u32> {
        self.child.as_ref().and_then(Child::id).with_context(|| format!("{} is not running", self.name))
    }

    fn forget(&mut self, pid: Option<u32>) {
        if let Some(pid) = pid {
            self.watchdog.remove(pid);
        }
        self.child = None;
        self.paused = false;
    }

    /// Whether the harness has paused the process.
    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// Returns the reason for an unexpected exit, once.
    pub fn take_death(&mut self) -> Option<String> {
        self.is_up();
        self.died.take()
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = self.pid()?;
        kill(Pid::from_raw(pid as i32), signal).with_context(|| format!("sending {signal} to {}", self.name))
    }

    /// Sends SIGKILL and returns the exit status.
    ///
    /// # Errors
    /// The process is not running.
    pub async fn kill(&mut self) -> Result<std::process::ExitStatus> {
        self.is_up();
        self.signal(Signal::SIGKILL)?;
        self.wait(Duration::from_secs(10)).await
    }

    /// Waits for an expected exit.
    /// Returns the exit code and the last log message, or `None` if the process is still running.
    pub async fn ended(&mut self, limit: Duration) -> Option<(Option<i32>, String)> {
        let status = self.wait(limit).await.ok()?;
        Some((status.code(), logs::last_message(&self.log, self.log_from).unwrap_or_default()))
    }

    /// Sends SIGTERM and returns the exit status.
    ///
    /// # Errors
    /// The process is not running, or does not exit in time.
    pub async fn terminate(&mut self, limit: Duration) -> Result<std::process::ExitStatus> {
        self.signal(Signal::SIGTERM)?;
        if self.paused {
            self.signal(Signal::SIGCONT)?;
        }
        self.wait(limit).await
    }

    async fn wait(&mut self, limit: Duration) -> Result<std::process::ExitStatus> {
        let Some(child) = self.child.as_mut() else { bail!("{} is not running", self.name) };
        let pid = child.id();
        let Ok(status) = timeout(limit, child.wait()).await else {
            bail!("{} did not exit within {limit:?}", self.name)
        };
        self.forget(pid);
        Ok(status?)
    }

    /// Pauses the process with SIGSTOP.
    ///
    /// # Errors
    /// The process is not running.
    pub fn pause(&mut self) -> Result<()> {
        self.signal(Signal::SIGSTOP)?;
        self.paused = true;
        Ok(())
    }

    /// Resumes the process with SIGCONT.
    ///
    /// # Errors
    /// The process is not running.
    pub fn resume(&mut self) -> Result<()> {
        self.signal(Signal::SIGCONT)?;
        self.paused = false;
        Ok(())
    }

    /// Whether the kernel reports the process as stopped.
    pub fn is_seen_stopped(&self) -> bool {
        let Some(pid) = self.child.as_ref().and_then(Child::id) else { return false };
        let stat = procfs::process::Process::new(pid.cast_signed()).and_then(|process| process.stat());
        stat.is_ok_and(|stat| stat.state == 'T')
    }
}

impl Drop for Process {
    /// Dropping the child kills it. The watchdog must not keep its id, which may be reused.
    fn drop(&mut self) {
        self.forget(self.child.as_ref().and_then(Child::id));
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    fn sh(script: &str, folder: &Path) -> Process {
        let watchdog = Arc::new(Watchdog::start().unwrap());
        let arguments = vec!["-c".into(), script.into()];
        Process::new("p".into(), "/bin/sh".into(), arguments, folder.join("log"), watchdog)
    }

    #[tokio::test]
    async fn pause_is_seen_and_kill_works_on_a_stopped_process() {
        let folder = tempfile::tempdir().unwrap();
        let mut process = sh("while :; do sleep 0.05; done", folder.path());
        process.start().unwrap();
        process.pause().unwrap();
        while !process.is_seen_stopped() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(process.is_up() && process.is_paused());
        process.kill().await.unwrap();
        assert!(!process.is_up() && !process.is_paused());
        assert_eq!(process.take_death(), None, "a requested kill is not an unexpected exit");
    }

    #[tokio::test]
    async fn an_unexpected_exit_is_reported_once() {
        let folder = tempfile::tempdir().unwrap();
        let mut process = sh("echo no room >&2; exit 3", folder.path());
        process.start().unwrap();
        while process.is_up() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(process.take_death().unwrap(), "p ended by itself: exit status: 3: no room");
        assert_eq!(process.take_death(), None);
        process.start().unwrap();
    }

    #[tokio::test]
    async fn output_is_appended_over_restarts() {
        let folder = tempfile::tempdir().unwrap();
        let mut process = sh("echo once; sleep 60", folder.path());
        for _ in 0..2 {
            process.start().unwrap();
            while fs::read_to_string(folder.path().join("log")).unwrap().is_empty() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
            process.kill().await.unwrap();
        }
        assert_eq!(fs::read_to_string(folder.path().join("log")).unwrap(), "once\nonce\n");
    }
}
