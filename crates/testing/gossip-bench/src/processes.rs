//! The servers under test: child processes that end with the benchmark.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;

/// A child process that is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Server {
    command: Command,
    child: Child,
    log: PathBuf,
    /// The address for clients.
    pub(crate) endpoint: String,
}

impl Server {
    /// Starts `command`, and redirects its output to `log`.
    pub(crate) fn start(mut command: Command, endpoint: String, log: &Path) -> Result<Self> {
        let output = File::create(log).with_context(|| format!("cannot write {}", log.display()))?;
        let program = command.get_program().to_owned();
        let child = command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        Ok(Server { command, child, log: log.into(), endpoint })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        kill(Pid::from_raw(i32::try_from(self.child.id())?), signal).context("cannot signal a server")
    }

    /// The program and its output, if it has exited.
    pub(crate) fn exit_report(&self) -> Option<String> {
        let pid = Pid::from_raw(i32::try_from(self.child.id()).ok()?);
        let status = waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT);
        let report = || format!("{} exited:\n{}", self.command.get_program().display(), self.log().trim_end());
        (status != Ok(WaitStatus::StillAlive)).then(report)
    }

    /// Sends `signal`, and waits for the process to exit.
    pub(crate) fn stop(&mut self, signal: Signal) {
        // Both calls fail only if the process has already exited.
        if matches!(self.child.try_wait(), Ok(None)) && self.signal(signal).is_ok() {
            let _ = self.child.wait();
        }
    }

    pub(crate) fn restart(&mut self) -> Result<()> {
        self.stop(Signal::SIGKILL);
        self.child = self.command.spawn()?;
        Ok(())
    }

    /// Starts a stopped server with `program`, and with `flags` in addition to its original arguments.
    pub(crate) fn start_again(&mut self, program: &Path, flags: &[&str]) -> Result<()> {
        let mut command = Command::new(program);
        command.args(self.command.get_args()).args(flags).stdin(Stdio::null()).stderr(Stdio::null());
        command.envs(self.command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        self.child = command.spawn().with_context(|| format!("cannot start {}", program.display()))?;
        Ok(())
    }

    /// The server's output so far.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The last line of the server's output, which says why it exited.
    pub(crate) fn last_log_line(&self) -> String {
        self.log().lines().last().unwrap_or_default().to_owned()
    }

    pub(crate) fn resident_mib(&self) -> Result<u64> {
        resident_mib(self.child.id())
    }

    /// The most memory that the process has had resident.
    pub(crate) fn peak_mib(&self) -> Result<u64> {
        Ok(peak_kib(self.child.id())? >> 10)
    }

    /// The bytes that Linux has counted as written to storage.
    pub(crate) fn written_bytes(&self) -> Result<u64> {
        Ok(process(self.child.id())?.io()?.write_bytes)
    }

    /// The user and system CPU time so far, in seconds. The process's clock is finer than the 10 ms of `/proc`.
    pub(crate) fn cpu_seconds(&self) -> Result<f64> {
        let clock = clock_getcpuclockid(Pid::from_raw(self.child.id().try_into()?))?;
        Ok(Duration::from(clock.now()?).as_secs_f64())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop(Signal::SIGKILL);
    }
}

fn process(pid: u32) -> Result<procfs::process::Process> {
    Ok(procfs::process::Process::new(pid.try_into()?)?)
}

pub(crate) fn resident_mib(pid: u32) -> Result<u64> {
    Ok(process(pid)?.status()?.vmrss.context("the process has ended")? >> 10)
}

pub(crate) fn peak_kib(pid: u32) -> Result<u64> {
    process(pid)?.status()?.vmhwm.context("the process has ended")
}

/// The folder of the programs under test, if it is not that of this program.
pub(crate) static PROGRAMS: OnceLock<PathBuf> = OnceLock::new();

/// Finds the program under test with this name.
pub(crate) fn program_under_test(name: &str) -> Result<PathBuf> {
    if let Some(folder) = PROGRAMS.get() {
        let path = std::path::absolute(folder.join(name))?;
        ensure!(path.is_file(), "--programs: {} does not exist", path.display());
        return Ok(path);
    }
    let path = std::env::current_exe()?.with_file_name(name);
    path.exists().then_some(path).with_context(|| format!("{name} is not built: run `make build` first"))
}

/// Finds the program `name` on the PATH.
pub(crate) fn on_path(name: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?).map(|dir| dir.join(name)).find(|path| path.is_file())
}
