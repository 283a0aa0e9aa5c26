//! Inside a supervisor: waits for a command and its descendants, and kills them before the lease may be lost.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use gossip_client::clock::Moment;
use gossip_common::job::Cause;
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};

use super::messages::{self, Deadline, Receiver, Request, Sender};
use super::shutdown::{SIGNALS, stop_signals};

/// How long descendants may outlive the command, for example a `tee` of its output.
pub(super) const LINGER: Duration = Duration::from_secs(1);

/// Turns this process into a supervisor, whose stdin is the socket to `gossipctl`, and runs `work` in it.
pub(super) fn supervise(work: impl AsyncFnOnce(Monitor, Sender) -> io::Result<()>) -> io::Result<()> {
    let _ = prctl::set_name(c"gossip-supervis");
    prctl::set_child_subreaper(true)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        // `gossipctl` decides which signals the command receives. Installing a handler also restores the default
        // disposition in the command, which would otherwise inherit ignored signals when started as a script's
        // background job.
        for signal in stop_signals() {
            drop(unix::signal(SignalKind::from_raw(signal as i32))?);
        }
        // Install this before any child starts: while SIGCHLD is ignored, the kernel discards exit statuses.
        let exits = unix::signal(SignalKind::child())?;
        let (requests, events) = messages::open(io::stdin().as_fd().try_clone_to_owned()?.into())?;
        work(Monitor { requests, exits, ticks: None }, events).await
    })
}

#[derive(Debug)]
pub(super) struct Monitor {
    pub(super) requests: Receiver,
    exits: unix::Signal,
    /// The deadline is polled, because a timer would not count the time in which the machine was suspended.
    ticks: Option<Interval>,
}

impl Monitor {
    /// Waits until the command and all its descendants have exited. Returns how it ended, and
    /// whether its deadline stopped it. Returns `None` if `gossipctl` has exited.
    pub(super) async fn watch(&mut self, command: Pid, deadline: Deadline) -> Option<(Cause, bool)> {
        let Deadline { mut until, notice } = deadline;
        let ticks = self.ticks.get_or_insert_with(|| {
            let mut ticks = interval((notice / 20).max(Duration::from_millis(5)));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        });
        let mut tree = ProcessTree { command, exit: None };
        let mut expired = false;
        let mut orphaned = false;
        loop {
            tokio::select! {
                request = self.requests.next::<Request>(), if !orphaned => match request {
                    Some(Request::Until(nanos)) => until = nanos,
                    Some(Request::Signal(number)) => tree.signal(number),
                    Some(Request::Run(..)) => unreachable!("gossipctl never starts a command while another is running"),
                    None => orphaned = true,
                },
                _ = self.exits.recv() => {}
                _ = ticks.tick() => {}
            }
            let has_ended = tree.reap();
            let left = Moment::from_nanos(until).since(Moment::now());
            if has_ended {
                let cause = tree.exit.map_or_else(|| Cause::Signal("an unknown signal".into()), |(cause, _)| cause);
                // If this process was paused, the command may have run beyond its deadline.
                return (!orphaned).then_some((cause, expired || left.is_zero()));
            }
            if !expired && left <= notice {
                expired = true;
                tree.signal(Signal::SIGTERM as i32);
            }
            let has_lingered = tree.exit.as_ref().is_some_and(|(_, at)| at.elapsed() > LINGER);
            if orphaned || has_lingered || left <= notice / 5 {
                tree.kill();
            }
        }
    }
}

struct ProcessTree {
    /// The command's process id. It is also the id of its process group, except for a lock's command at a terminal.
    command: Pid,
    exit: Option<(Cause, Instant)>,
}

impl ProcessTree {
    fn signal(&self, number: i32) {
        let Ok(signal) = Signal::try_from(number) else { return };
        if SIGNALS.contains(&signal) {
            self.signal_all(signal);
        } else if self.exit.is_none() {
            // A signal such as SIGUSR1 would kill the children that do not expect it.
            let _ = kill(self.command, signal);
        }
    }

    /// Signals the command's process group, or all descendants if there is no such group.
    fn signal_all(&self, signal: Signal) {
        if killpg(self.command, signal).is_ok() {
            return;
        }
        let processes = processes();
        let mut parents = vec![Pid::this()];
        let mut seen = BTreeSet::new();
        while let Some(parent) = parents.pop() {
            for (child, _) in processes.iter().filter(|(child, of)| *of == parent && seen.insert(*child)) {
                // Ignore errors, because the process may have just exited.
                let _ = kill(*child, signal);
                parents.push(*child);
            }
        }
    }

    /// Returns whether no process is left. Orphans become children of the supervisor, so it sees all descendants.
    fn reap(&mut self) -> bool {
        loop {
            let cause = match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) => return false,
                Ok(WaitStatus::Exited(pid, code)) if pid == self.command => Cause::ExitCode(code),
                Ok(WaitStatus::Signaled(pid, signal, _)) if pid == self.command => Cause::Signal(signal.to_string()),
                // nix reports a death by a real-time signal as EINVAL.
                Ok(_) | Err(Errno::EINTR | Errno::EINVAL) => continue,
                Err(_) => return true,
            };
            self.exit = Some((cause, Instant::now()));
        }
    }

    /// Kills the process group. Processes that left it are killed by later calls, as they become orphans.
    fn kill(&self) {
        self.signal_all(Signal::SIGKILL);
        for child in children() {
            let _ = kill(child, Signal::SIGKILL);
        }
    }
}

/// The children of this process.
pub(super) fn children() -> Vec<Pid> {
    let me = Pid::this();
    processes().into_iter().filter(|(_, parent)| *parent == me).map(|(child, _)| child).collect()
}

/// Every process, with its parent.
fn processes() -> Vec<(Pid, Pid)> {
    let with_parent = |pid: i32| {
        let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
        // `PID (NAME) STATE PARENT …`, where the name may contain any byte.
        let parent = String::from_utf8_lossy(&stat).rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()?;
        Some((Pid::from_raw(pid), Pid::from_raw(parent)))
    };
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| with_parent(entry.file_name().to_str()?.parse().ok()?)).collect()
}
