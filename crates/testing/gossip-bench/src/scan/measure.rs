//! Runs a scanner, and measures its time and memory.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;

use crate::processes::on_path;

/// How often a process's peak memory is read.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) seconds: f64,
    /// Includes child processes, such as git.
    pub(super) cpu_seconds: f64,
    /// The peak resident memory of the scanner's own process.
    pub(super) megabytes: f64,
}

#[derive(Clone, Debug)]
pub(super) struct Scanner {
    pub(super) name: String,
    program: Option<PathBuf>,
    arguments: Vec<PathBuf>,
    /// The exit code for findings.
    found: i32,
}

impl Scanner {
    pub(super) fn ours(name: &str, program: &Path, arguments: &[&str]) -> Self {
        Self { name: name.to_owned(), program: Some(program.to_owned()), arguments: Vec::new(), found: 1 }
            .with(arguments)
    }

    /// gitleaks or Betterleaks. Decoding is off, which halves their time; `gossip-scan` decodes.
    pub(super) fn gitleaks(name: &str, arguments: &[&str]) -> Self {
        // Their default exit code for findings is the same as for errors.
        let common = [".", "--no-banner", "--exit-code=3", "--max-decode-depth=0"];
        Self { name: name.to_owned(), program: on_path(name), arguments: Vec::new(), found: 3 }
            .with(arguments)
            .with(&common)
    }

    /// These options keep Kingfisher off the network.
    pub(super) fn kingfisher(arguments: &[&str]) -> Self {
        let scanner =
            Self { name: "kingfisher".into(), program: on_path("kingfisher"), arguments: Vec::new(), found: 200 };
        scanner.with(&["scan", ".", "--no-validate", "--no-update-check"]).with(arguments)
    }

    pub(super) fn with(mut self, arguments: &[impl AsRef<OsStr>]) -> Self {
        self.arguments.extend(arguments.iter().map(PathBuf::from));
        self
    }

    /// The run with the median CPU time, or `None` if the scanner is not installed.
    ///
    /// With `has_secrets`, a run that finds nothing is an error, so that a broken scan cannot look fast.
    pub(super) fn measure(&self, folder: &Path, has_secrets: bool, runs: usize) -> Result<Option<Usage>> {
        let Some(program) = &self.program else { return Ok(None) };
        let mut all = (0..runs).map(|_| self.run(program, folder, has_secrets)).collect::<Result<Vec<_>>>()?;
        all.sort_by(|a, b| a.cpu_seconds.total_cmp(&b.cpu_seconds));
        Ok(all.get(runs / 2).copied())
    }

    fn run(&self, program: &Path, folder: &Path, has_secrets: bool) -> Result<Usage> {
        let mut stderr = tempfile::tempfile()?;
        let mut command = Command::new(program);
        command
            .args(&self.arguments)
            .current_dir(folder)
            .env_remove("GITLEAKS_CONFIG")
            .env_remove("GITLEAKS_CONFIG_TOML");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr.try_clone()?);
        let cpu_before = cpu_seconds_of_children()?;
        let started = Instant::now();
        let mut child = command.spawn().with_context(|| format!("cannot start {}", program.display()))?;
        let pid = child.id();
        let (running, exited) = channel::<()>();
        let memory = std::thread::spawn(move || {
            let mut peak = 0.0;
            while exited.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                peak = peak_megabytes(pid).unwrap_or(peak);
            }
            peak
        });
        let status = child.wait()?;
        let seconds = started.elapsed().as_secs_f64();
        drop(running);
        stderr.rewind()?;
        let log = io::read_to_string(stderr).unwrap_or_default();
        // `gossip-scan` exits with 2 after a scan in which some archives were unreadable. Only then does it print a summary.
        let is_complete = status.success() || (status.code() == Some(2) && log.contains(" read in "));
        let last_line = log.lines().next_back().unwrap_or_default();
        ensure!(
            status.code() == Some(self.found) || (is_complete && !has_secrets),
            "{}: {status}: {last_line}",
            self.name
        );
        let megabytes = memory.join().ok().context("cannot measure the memory")?;
        Ok(Usage { seconds, cpu_seconds: cpu_seconds_of_children()? - cpu_before, megabytes })
    }
}

/// The total CPU time of the child processes that have exited.
fn cpu_seconds_of_children() -> Result<f64> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    Ok((usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e6)
}

fn peak_megabytes(pid: u32) -> Option<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<f64>().ok()? * 1024.0 / 1e6)
}
