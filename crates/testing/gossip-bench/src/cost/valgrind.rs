//! Counts with Valgrind, because most virtual machines have no hardware counters.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::processes::on_path;

/// The name of the file that controls the nodes' clocks.
pub(super) const CLOCK_FILE: &str = "clock-control";

/// Reading a clock is a system call only under Valgrind. The number of waits for events depends on whether the next
/// event has already arrived, and so on the machine's speed.
const IGNORED_CALLS: [&str; 3] = ["clock_gettime", "epoll_wait", "epoll_pwait"];

/// The start of a command that runs a program under Valgrind, with its files in `folder`.
pub(super) fn command(folder: &Path) -> Result<Vec<OsString>> {
    let valgrind = on_path("valgrind").context("valgrind is not installed")?;
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let folder = folder.display().to_string().replace('%', "%%");
    Ok(vec![
        valgrind.into(),
        "--tool=callgrind".into(),
        "--trace-syscalls=yes".into(),
        format!("--callgrind-out-file={folder}/profile.%p").into(),
        format!("--log-file={folder}/calls.%p").into(),
        format!("--vgdb-prefix={folder}/control").into(),
    ])
}

/// The work of all threads of a process. Instructions of the kernel are not included.
pub(super) struct Counts {
    pub(super) instructions: u64,
    pub(super) system_calls: u64,
}

/// Reads the counts of a process that was started with [`command`].
pub(super) struct Counter {
    folder: PathBuf,
    pid: u32,
    profiles: u32,
    system_calls: u64,
}

impl Counter {
    pub(super) fn new(folder: &Path, pid: u32) -> Self {
        Counter { folder: folder.to_owned(), pid, profiles: 0, system_calls: 0 }
    }

    /// The counts since the previous call.
    pub(super) async fn take(&mut self) -> Result<Counts> {
        let profile = self.write_profile().await?;
        let total = profile.lines().find_map(|line| line.strip_prefix("totals: "));
        let instructions = total.context("Valgrind's profile has no total")?.trim().parse()?;

        let log = self.read(&format!("calls.{}", self.pid))?;
        let total = count_system_calls(&log);
        let system_calls = total - std::mem::replace(&mut self.system_calls, total);
        ensure!(instructions > 0 && system_calls > 0, "Valgrind has counted nothing");
        Ok(Counts { instructions, system_calls })
    }

    async fn write_profile(&mut self) -> Result<String> {
        let mut vgdb = Command::new("vgdb");
        vgdb.arg(format!("--vgdb-prefix={}/control", self.folder.display()));
        // A node wakes up often enough to see the request, so no permission to trace it is needed.
        vgdb.args([&format!("--pid={}", self.pid), "--max-invoke-ms=0", "--cmd-time-out=60", "dump"]);
        let output = vgdb.output().await.context("cannot start vgdb, which is a part of Valgrind")?;
        ensure!(output.status.success(), "vgdb failed: {}", String::from_utf8_lossy(&output.stderr));
        self.profiles += 1;
        self.read(&format!("profile.{}.{}", self.pid, self.profiles))
    }

    fn read(&self, name: &str) -> Result<String> {
        let path = self.folder.join(name);
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// Counts the calls in Valgrind's log, except [`IGNORED_CALLS`] and those that read [`CLOCK_FILE`].
/// Only tests have that file, and a busy node reads it less often than an idle one.
fn count_system_calls(log: &str) -> u64 {
    let calls = log.lines().filter_map(|line| line.strip_prefix("SYSCALL[")?.split_once(']'));
    let mut clock_readers = HashSet::new();
    let mut count = 0;

    for (thread, call) in calls {
        if call.contains(CLOCK_FILE) {
            clock_readers.insert(thread);
        }
        if clock_readers.contains(thread) {
            if call.contains("sys_close") || call.contains("Failure") {
                clock_readers.remove(thread);
            }
            continue;
        }

        // A call that blocks has a second line.
        let is_continuation = call.contains("... [async] -->");
        let is_ignored = IGNORED_CALLS.iter().any(|name| call.contains(name));
        count += u64::from(!is_continuation && !is_ignored);
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_that_depend_on_timing_are_not_counted() {
        let log = "\
SYSCALL[7,1](257) sys_openat ( 4294967196, 0x10(/tmp/clock-control), 524288 ) --> [async] ...
SYSCALL[7,1](257) ... [async] --> Failure(0x2)
SYSCALL[7,1](20) sys_writev ( 9, 0x10, 1 ) --> [async] ...
SYSCALL[7,1](20) ... [async] --> Success(0x9)
SYSCALL[7,1](257) sys_openat ( 4294967196, 0x10(/tmp/clock-control), 524288 ) --> [async] ...
SYSCALL[7,2](75) sys_fdatasync ( 12 ) --> [async] ...
SYSCALL[7,1](257) ... [async] --> Success(0x18)
SYSCALL[7,1](0) sys_read ( 24, 0x10, 9 ) --> [async] ...
SYSCALL[7,1](3) sys_close ( 24 )[sync] --> Success(0x0)
SYSCALL[7,1](228) sys_clock_gettime( 1, 0x10 )[sync] --> Success(0x0)
SYSCALL[7,1](232) sys_epoll_wait ( 4, 0x10, 1024, 20 ) --> [async] ...
SYSCALL[7,1](3) sys_close ( 9 )[sync] --> Success(0x0)";

        // The write, the sync and the last close.
        assert_eq!(count_system_calls(log), 3);
    }
}
