//! Reads the kernel's table of processes.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::FromRead;
use procfs::process::Stat;

#[derive(Debug)]
pub(in crate::work) struct Process {
    pub(in crate::work) pid: Pid,
    name: String,
    state: char,
    parent: Pid,
    pub(super) group: i32,
    session: i32,
    /// The process group that its terminal's input goes to. Negative without a terminal.
    foreground: i32,
    /// One bit for each signal, starting with number 1.
    ignored_signals: u64,
}

impl Process {
    pub(in crate::work) fn read(pid: Pid) -> Option<Process> {
        // `procfs::process::Process` would also open the folder of each process in the table.
        let stat = Stat::from_file(format!("/proc/{pid}/stat")).ok()?;
        Some(Process {
            pid,
            name: stat.comm,
            state: stat.state,
            parent: Pid::from_raw(stat.ppid),
            group: stat.pgrp,
            session: stat.session,
            foreground: stat.tpgid,
            ignored_signals: stat.sigignore,
        })
    }

    pub(super) fn has_terminal(&self) -> bool {
        self.foreground >= 0
    }

    pub(in crate::work) fn is_in_foreground(&self) -> bool {
        self.foreground == self.group
    }

    pub(super) fn is_alive(&self) -> bool {
        self.state != 'Z'
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.state == 'T'
    }

    pub(super) fn ignores(&self, signal: Signal) -> bool {
        (self.ignored_signals >> (signal as i32 - 1)) & 1 == 1
    }

    /// Whether it runs, and we have no right to signal it.
    pub(in crate::work) fn is_unkillable(&self) -> bool {
        self.is_alive() && kill(self.pid, None) == Err(Errno::EPERM)
    }

    /// Whether it has detached on purpose: it has left our session, and cannot add to the command's output.
    /// A zombie does not count, because it may have a child that has not been seen yet.
    pub(super) fn is_daemon(&self) -> bool {
        let stdout = |pid: Pid| std::fs::read_link(format!("/proc/{pid}/fd/1")).ok();
        let shares_stdout =
            || stdout(self.pid).is_some_and(|file| file != Path::new("/dev/null") && stdout(Pid::this()) == Some(file));
        let has_left = Process::read(Pid::this()).is_some_and(|this| this.session != self.session);
        self.is_alive() && has_left && !shares_stdout()
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (process {})", self.name, self.pid)
    }
}

fn all() -> Vec<Process> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Process::read(Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))).collect()
}

/// The children of this process.
pub(in crate::work) fn children() -> Vec<Process> {
    let this = Pid::this();
    all().into_iter().filter(|process| process.parent == this).collect()
}

/// The descendants of this process. Each comes after its parent.
pub(super) fn descendants() -> Vec<Process> {
    descendants_except(&BTreeSet::new())
}

/// Like [`descendants`], but without these processes and their own descendants.
pub(in crate::work) fn descendants_except(excluded: &BTreeSet<Pid>) -> Vec<Process> {
    let mut others = all();
    others.retain(|process| !excluded.contains(&process.pid));
    let mut parents = BTreeSet::from([Pid::this()]);
    let mut found = Vec::new();
    while !parents.is_empty() {
        let generation: Vec<_> = others.extract_if(.., |process| parents.contains(&process.parent)).collect();
        parents = generation.iter().map(|process| process.pid).collect();
        found.extend(generation);
    }
    found
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_name_may_have_any_byte() {
        let folder = tempfile::tempdir().unwrap();
        for name in [&b"a) Z 1 (b"[..], b"a\nb ", b"m\xfcller"] {
            let program = folder.path().join(OsStr::from_bytes(name));
            std::os::unix::fs::symlink("/bin/sh", &program).unwrap();
            let mut child = Command::new(program).stdin(Stdio::piped()).spawn().unwrap();
            let pid = Pid::from_raw(child.id().cast_signed());

            let expected = String::from_utf8_lossy(name);
            let is_listed = |process: &Process| process.pid == pid && process.name == expected && process.is_alive();
            gossip_programs::until("the child is listed", || children().iter().any(is_listed));

            child.wait().unwrap();
            assert!(Process::read(pid).is_none());
        }
    }
}
