//! Tells the descendants that still work, such as a compressor, from idle ones, such as an agent or a `tail -f`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::time::Duration;

use nix::libc::O_NONBLOCK;
use nix::unistd::Pid;
use tokio::time::Instant;

use super::table::{self, Process};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The descendants are idle when none has worked for this long.
const IDLE_AFTER: Duration = Duration::from_secs(10);

/// A process with unread input has work left, and may be waiting for a server.
const IDLE_WITH_INPUT_AFTER: Duration = Duration::from_secs(60);

/// Less processor time than this between two samples is only polling. A tick is 10 ms.
const WORKING_TICKS: u64 = 5;

#[derive(Debug, Default)]
pub(super) struct Activity {
    usage: BTreeMap<Pid, Usage>,
    sampled: Option<Instant>,
    idle_since: Option<Instant>,
}

impl Activity {
    /// Takes a sample if one is due.
    pub(super) fn is_idle(&mut self) -> bool {
        if self.sampled.is_some_and(|at| at.elapsed() < SAMPLE_INTERVAL) {
            return false;
        }
        self.sampled = Some(Instant::now());
        let usage = table::descendants().iter().map(|process| (process.pid, Usage::of(process))).collect();
        let earlier = std::mem::replace(&mut self.usage, usage);
        if self.usage.iter().any(|(pid, usage)| usage.shows_work_since(earlier.get(pid))) {
            self.idle_since = None;
        }
        let idle_time = self.idle_since.get_or_insert_with(Instant::now).elapsed();
        idle_time >= IDLE_WITH_INPUT_AFTER
            || (idle_time >= IDLE_AFTER && !self.usage.keys().copied().any(has_unread_input))
    }
}

/// The kernel's counters for one process. The bytes of another user's process are unreadable, and count as 0.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    ticks: u64,
    /// The bytes that it and its finished children have written.
    written: u64,
    /// The bytes that its own threads have read. Children do not count, because even `sleep` reads its libraries.
    read: u64,
    waits_for_disk: bool,
}

impl Usage {
    fn of(process: &Process) -> Usage {
        let entry = procfs::process::Process::new(process.pid.as_raw());
        let threads = entry.iter().flat_map(|entry| entry.tasks()).flatten().flatten();
        let of_threads = threads.filter_map(|thread| thread.io().ok());
        let of_process = entry.iter().find_map(|entry| entry.io().ok());
        Usage {
            ticks: process.ticks,
            written: of_process.map_or(0, |counters| counters.wchar),
            read: of_threads.map(|counters| counters.rchar).sum(),
            waits_for_disk: process.waits_for_disk(),
        }
    }

    /// `earlier` is `None` for a new process.
    fn shows_work_since(&self, earlier: Option<&Usage>) -> bool {
        let earlier = earlier.copied().unwrap_or(Usage { read: self.read, ..Usage::default() });
        self.written > earlier.written
            || self.read > earlier.read
            || self.ticks >= earlier.ticks + WORKING_TICKS
            || (self.waits_for_disk && earlier.waits_for_disk)
    }
}

/// Whether the process's stdin is a pipe with data in it.
fn has_unread_input(pid: Pid) -> bool {
    let path = format!("/proc/{pid}/fd/0");
    if !fs::metadata(&path).is_ok_and(|stdin| stdin.file_type().is_fifo()) {
        return false;
    }
    let pipe = File::options().read(true).custom_flags(O_NONBLOCK).open(&path);
    pipe.is_ok_and(|pipe| rustix::io::ioctl_fionread(pipe).is_ok_and(|bytes| bytes > 0))
}
