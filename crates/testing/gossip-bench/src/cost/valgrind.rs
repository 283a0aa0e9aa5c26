//! Counts with Valgrind, because most virtual machines have no hardware counters.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::processes::on_path;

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
    pub(super) fn take(&mut self) -> Result<Counts> {
        let profile = self.write_profile()?;
        let total = profile.lines().find_map(|line| line.strip_prefix("totals: "));
        let instructions = total.context("Valgrind's profile has no total")?.trim().parse()?;

        let log = self.read(&format!("calls.{}", self.pid))?;
        let total = log.lines().filter(|line| is_system_call(line)).count() as u64;
        let system_calls = total - std::mem::replace(&mut self.system_calls, total);
        ensure!(instructions > 0 && system_calls > 0, "Valgrind has counted nothing");
        Ok(Counts { instructions, system_calls })
    }

    fn write_profile(&mut self) -> Result<String> {
        let mut vgdb = Command::new("vgdb");
        vgdb.arg(format!("--vgdb-prefix={}/control", self.folder.display()));
        // A node wakes up often enough to see the request, so no permission to trace it is needed.
        vgdb.args([&format!("--pid={}", self.pid), "--max-invoke-ms=0", "--cmd-time-out=60", "dump"]);
        let output = vgdb.output().context("cannot start vgdb, which is a part of Valgrind")?;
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

/// A call that blocks has a second line. Reading a clock is a system call only under Valgrind.
fn is_system_call(line: &str) -> bool {
    line.starts_with("SYSCALL[") && !line.contains("... [async] -->") && !line.contains("clock_gettime")
}
