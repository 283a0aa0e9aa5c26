//! Runs a scanner, and measures its time and memory.

use std::ffi::OsStr;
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
    /// The CPU time, including child processes such as git.
    pub(super) cpu_seconds: f64,
    /// The peak resident memory of the scanner's own process.
    pub(super) megabytes: f64,
}

/// The result that a run must have, so that a broken scan cannot look fast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    /// Some files are read. Others may be archives that cannot be opened.
    SomeFiles,
    Complete,
    /// A complete scan that finds the planted secrets. Only `gossip-scan` must report this number.
    Secrets(usize),
}

#[derive(Clone, Debug)]
pub(super) struct Scanner {
    pub(super) name: String,
    program: Option<PathBuf>,
    arguments: Vec<PathBuf>,
    /// The exit code for findings.
    found: i32,
    is_ours: bool,
}

impl Scanner {
    pub(super) fn ours(name: &str, program: &Path, arguments: &[&str]) -> Self {
        Self {
            name: name.to_owned(),
            program: Some(program.to_owned()),
            arguments: Vec::new(),
            found: 1,
            is_ours: true,
        }
        .with(arguments)
    }

    /// gitleaks or Betterleaks. Decoding is off, which halves their time; `gossip-scan` decodes.
    pub(super) fn gitleaks(name: &str, arguments: &[&str]) -> Self {
        // By default, these scanners use the same exit code for findings and for errors.
        let common = [".", "--no-banner", "--exit-code=3", "--max-decode-depth=0"];
        Self { name: name.to_owned(), program: on_path(name), arguments: Vec::new(), found: 3, is_ours: false }
            .with(arguments)
            .with(&common)
    }

    /// These options keep Kingfisher off the network.
    pub(super) fn kingfisher(arguments: &[&str]) -> Self {
        let scanner = Self {
            name: "kingfisher".into(),
            program: on_path("kingfisher"),
            arguments: Vec::new(),
            found: 200,
            is_ours: false,
        };
        scanner.with(&["scan", ".", "--no-validate", "--no-update-check"]).with(arguments)
    }

    pub(super) fn with(mut self, arguments: &[impl AsRef<OsStr>]) -> Self {
        self.arguments.extend(arguments.iter().map(PathBuf::from));
        self
    }

    /// The run with the median CPU time, or `None` if the scanner is not installed.
    pub(super) fn measure(&self, folder: &Path, expected: Expected, runs: usize) -> Result<Option<Usage>> {
        let Some(program) = &self.program else { return Ok(None) };
        let mut all = (0..runs).map(|_| self.run(program, folder, expected)).collect::<Result<Vec<_>>>()?;
        all.sort_by(|a, b| a.cpu_seconds.total_cmp(&b.cpu_seconds));
        Ok(all.get(runs / 2).copied())
    }

    /// `summary` is the last line of standard error.
    fn is_valid(&self, code: Option<i32>, summary: &str, expected: Expected) -> bool {
        let has_read = summary.contains(" read in ") && !summary.contains(", 0 B read");
        match expected {
            _ if self.is_ours && !has_read => false,
            Expected::Secrets(count) => {
                code == Some(self.found) && (!self.is_ours || summary.ends_with(&format!(": {count} found")))
            }
            Expected::SomeFiles if self.is_ours && code == Some(2) => true,
            Expected::SomeFiles | Expected::Complete => code == Some(0) || code == Some(self.found),
        }
    }

    fn run(&self, program: &Path, folder: &Path, expected: Expected) -> Result<Usage> {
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
        let mut child =
            command.spawn().with_context(|| format!("cannot run {} in {}", program.display(), folder.display()))?;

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
        let last_line = log.lines().next_back().unwrap_or_default();
        ensure!(
            self.is_valid(status.code(), last_line, expected),
            "{} did not scan {} as expected ({status}):\n{}",
            self.name,
            folder.display(),
            log.trim_end()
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
    Some(crate::processes::peak_kib(pid).ok()? as f64 * 1024.0 / 1e6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_that_fails_or_misses_a_secret_is_not_measured() {
        let found = "echo '9 files, 1 MiB read in 1 s: 2 found' >&2";
        for (script, expected, is_valid) in [
            (format!("{found}; exit 1"), Expected::Secrets(2), true),
            (format!("{found}; exit 1"), Expected::Secrets(3), false),
            (format!("{found}; exit 0"), Expected::Secrets(2), false),
            (format!("{found}; exit 2"), Expected::SomeFiles, true),
            (format!("{found}; exit 2"), Expected::Complete, false),
            (format!("{found}; kill $$"), Expected::SomeFiles, false),
            ("echo '0 files, 0 B read in 0 s: 0 found' >&2".into(), Expected::SomeFiles, false),
            ("exit 1".into(), Expected::SomeFiles, false),
        ] {
            let usage = Scanner::ours("script", Path::new("sh"), &["-c", &script]).measure(Path::new("/"), expected, 1);
            assert_eq!(usage.is_ok(), is_valid, "{script}: {usage:?}");
        }
    }
}
