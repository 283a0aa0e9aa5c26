//! Inside a supervisor: a command and its descendants. Jobs, shards, pools and locks all wait for them and stop them
//! here. `docs/use/job-commands.md` has the rules as a table.

pub(super) mod table;

use std::mem::replace;
use std::time::Duration;

use gossip_client::clock::Moment;
use gossip_common::job::Cause;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getpgid};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::messages::Exit;
use super::signals::STOP_SIGNALS;
use crate::args::Children;
use table::Process;

/// How long descendants may outlive the command before they are stopped or reported, for example a `tee` of its output.
pub(super) const LINGER: Duration = Duration::from_secs(1);

/// A pool's item is reported when children have delayed its restart for this long.
const REPORT_DELAY_AFTER: Duration = Duration::from_secs(30);

/// The grace of a lock without `--grace`.
const DEFAULT_GRACE: Duration = Duration::from_secs(10);

/// How long the descendants of such a lock's command may run after a signal has ended it. The command itself had no
/// limit, so this is longer.
const GRACE_AFTER_WRAPPER: Duration = Duration::from_secs(30);

/// The search for a stopped process reads the whole process table, so its interval grows with the command's age.
const MIN_STOP_CHECK: Duration = Duration::from_secs(1);
const MAX_STOP_CHECK: Duration = Duration::from_secs(30);

/// All that differs between the kinds of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Policy {
    pub(super) role: Role,
    /// With `None`, the descendants are awaited, except for daemons, which keep running.
    pub(super) children: Option<Children>,
    /// The time from a stop signal to SIGKILL. With `None`, the command decides what a forwarded signal means.
    pub(super) grace: Option<Duration>,
}

/// Decides what happens to the processes that a command leaves behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Role {
    /// Exit code 0 marks work as done, so [`Policy::children`] is always `None`.
    Task,
    /// The command of a pool's item. [`Policy::children`] applies after exit code 0.
    Item,
    /// A lock's command is not repeated, so [`Policy::children`] applies after any exit code.
    Lock,
}

#[derive(Debug)]
pub(super) struct ProcessTree {
    /// The command's process id. It is also the id of its process group, except for a lock's command at a terminal.
    command: Pid,
    policy: Policy,
    started: Instant,
    exit: Option<(Cause, Instant)>,
    /// The last stop signal that the tree got.
    signal: Option<Signal>,
    /// The first signal that has kept a child from finishing. The command's exit code 0 then does not count.
    child_signal: Option<Signal>,
    /// When the remaining processes get SIGKILL.
    kill_at: Option<Moment>,
    /// A descendant that was no daemon at the last check.
    awaited: Option<Pid>,
    daemons: Vec<i32>,
    /// `None` once a stopped process was reported.
    next_stop_check: Option<Instant>,
    /// Messages for the user.
    notices: Vec<String>,
    done: Steps,
}

/// The steps that happen only once.
#[derive(Debug, Default)]
struct Steps {
    report_wait: bool,
    report_delay: bool,
    report_kill: bool,
    terminate_ignoring: bool,
}

impl ProcessTree {
    pub(super) fn new(command: Pid, policy: Policy) -> Self {
        let started = Instant::now();
        ProcessTree {
            command,
            policy,
            started,
            exit: None,
            signal: None,
            child_signal: None,
            kill_at: None,
            awaited: None,
            daemons: Vec::new(),
            next_stop_check: Some(started + MIN_STOP_CHECK),
            notices: Vec::new(),
            done: Steps::default(),
        }
    }

    pub(super) fn was_signalled(&self) -> bool {
        self.signal.is_some()
    }

    pub(super) fn take_notices(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notices)
    }

    pub(super) fn outcome(&self, expired: bool) -> Exit {
        let cause = match (&self.exit, self.child_signal) {
            (Some((Cause::ExitCode(0), _)), Some(signal)) => Cause::Signal(signal.to_string()),
            (Some((cause, _)), _) => cause.clone(),
            (None, _) => Cause::Signal("an unknown signal".into()),
        };
        Exit { cause, expired, daemons: self.daemons.clone() }
    }

    /// Passes on a signal that `gossipctl` has received.
    pub(super) fn forward(&mut self, number: i32) {
        let Ok(signal) = Signal::try_from(number) else { return };
        let is_reload = signal == Signal::SIGHUP && self.policy.role == Role::Lock;
        if STOP_SIGNALS.contains(&signal) && !is_reload {
            self.interrupt(signal);
            let processes = self.signal_all(&[signal, Signal::SIGCONT]);
            self.record_child_signal(&processes, signal);
        } else if self.exit.is_none() {
            // It would kill the children that do not expect it.
            let _ = kill(self.command, signal);
        }
    }

    /// Passes a signal from the terminal on to the processes that it has not reached.
    pub(super) fn forward_typed(&mut self, number: i32) {
        let Ok(signal) = Signal::try_from(number) else { return };
        self.interrupt(signal);
        for process in table::descendants().iter().filter(|process| !process.is_in_foreground()) {
            let _ = kill(process.pid, signal);
        }
    }

    fn interrupt(&mut self, signal: Signal) {
        if self.has_succeeded() {
            self.child_signal = Some(signal);
        }
        self.signal = Some(signal);
        if let Some(grace) = self.policy.grace {
            self.kill_within(grace);
        }
    }

    fn record_child_signal(&mut self, processes: &[Process], signal: Signal) {
        if processes.iter().any(|process| process.is_alive() && process.pid != self.command) {
            self.child_signal.get_or_insert(signal);
        }
    }

    /// Sends SIGTERM and SIGCONT now, and SIGKILL after the grace.
    pub(super) fn stop(&mut self) {
        self.stop_within(self.policy.grace.unwrap_or(DEFAULT_GRACE));
    }

    pub(super) fn stop_within(&mut self, grace: Duration) {
        let is_stopping = self.signal == Some(Signal::SIGTERM) && self.kill_at.is_some();
        self.kill_within(grace);
        if !is_stopping {
            self.signal = Some(Signal::SIGTERM);
            self.signal_all(&[Signal::SIGTERM, Signal::SIGCONT]);
        }
    }

    fn kill_within(&mut self, time: Duration) {
        let due = Moment::now().after(time);
        self.kill_at = Some(self.kill_at.map_or(due, |earlier| earlier.min(due)));
    }

    /// Takes the steps that are due. Call it regularly while any process is left.
    pub(super) fn check(&mut self) {
        if self.kill_at.is_some_and(|due| due <= Moment::now()) {
            return self.kill();
        }
        self.report_stopped();
        if self.exit.as_ref().is_some_and(|(_, at)| at.elapsed() > LINGER) {
            match self.signal {
                Some(signal) => self.check_signalled_children(signal),
                None => self.check_children(),
            }
        }
    }

    fn has_succeeded(&self) -> bool {
        self.signal.is_none() && matches!(self.exit, Some((Cause::ExitCode(0), _)))
    }

    /// Whether the command has ended in a way that lets its descendants continue.
    fn has_ended_normally(&self) -> bool {
        match self.policy.role {
            Role::Task | Role::Item => self.has_succeeded(),
            Role::Lock => self.signal.is_none() && matches!(self.exit, Some((Cause::ExitCode(_), _))),
        }
    }

    /// Handles the descendants of a command that has exited by itself.
    fn check_children(&mut self) {
        if !self.has_ended_normally() {
            self.report_child("the command has failed; stopping its child");
            self.stop();
        } else if self.policy.children == Some(Children::Stop) {
            self.stop();
        } else if self.policy.children.is_none() && !replace(&mut self.done.report_wait, true) {
            self.report_child("the command has exited; waiting for its child");
        }
    }

    /// Handles the descendants of a command that has exited after a stop signal.
    fn check_signalled_children(&mut self, signal: Signal) {
        if self.policy.grace.is_none() && self.policy.children != Some(Children::Wait) {
            self.kill_within(GRACE_AFTER_WRAPPER);
        }
        // A shell makes its background jobs ignore SIGINT and SIGQUIT.
        if !replace(&mut self.done.terminate_ignoring, true) {
            for process in table::descendants().iter().filter(|process| process.ignores(signal)) {
                let _ = kill(process.pid, Signal::SIGTERM);
                self.child_signal.get_or_insert(Signal::SIGTERM);
            }
        }
    }

    fn report_child(&mut self, text: &str) {
        let child = self.awaited.and_then(Process::read).or_else(|| table::children().into_iter().next());
        self.notices.extend(child.map(|child| format!("{text} {child}")));
    }

    /// Says once which child keeps a pool's item from restarting.
    pub(super) fn take_delay(&mut self) -> Option<String> {
        let is_due = self.exit.as_ref().is_some_and(|(_, at)| at.elapsed() > REPORT_DELAY_AFTER);
        if self.policy.role != Role::Item || !is_due || self.done.report_delay {
            return None;
        }
        let child = table::children().into_iter().next()?;
        self.done.report_delay = true;
        Some(format!("the command has exited, and its child {child} delays the restart; see --children"))
    }

    /// Whether the command has ended normally, and all its remaining children may keep running.
    pub(super) fn has_only_daemons(&mut self) -> bool {
        let is_daemon = match self.policy.children {
            _ if !self.has_ended_normally() => return false,
            None => Process::is_daemon,
            Some(Children::Leave) => Process::is_alive,
            Some(Children::Wait | Children::Stop) => return false,
        };
        let awaited = self.awaited.and_then(Process::read).filter(|process| !is_daemon(process));
        let children = awaited.map_or_else(table::children, |process| vec![process]);
        self.awaited = children.iter().find(|child| !is_daemon(child)).map(|child| child.pid);
        let (None, Some(daemon)) = (self.awaited, children.first()) else { return false };
        if self.policy.children.is_none() {
            self.notices.push(format!("{daemon} has detached from the command, and keeps running"));
        }
        self.daemons = children.iter().map(|child| child.pid.as_raw()).collect();
        true
    }

    /// The kernel stops a process outside the foreground process group when it reads from the terminal.
    fn report_stopped(&mut self) {
        if self.next_stop_check.is_none_or(|due| Instant::now() < due) {
            return;
        }
        let Some(this) = Process::read(Pid::this()) else { return };
        let processes =
            if this.has_terminal() { table::descendants() } else { Process::read(self.command).into_iter().collect() };
        // A lock's command may use the terminal. It is in `gossipctl`'s process group, and Ctrl-Z stops both.
        let is_own_group = getpgid(Some(self.command)).ok().is_none_or(|group| group == self.command);
        let delay = self.started.elapsed().clamp(MIN_STOP_CHECK, MAX_STOP_CHECK);
        self.next_stop_check = Some(Instant::now() + delay);
        if let Some(stopped) = processes.iter().rfind(|process| is_own_group && process.is_stopped()) {
            self.next_stop_check = None;
            let cause = ", probably at a prompt for a password. Commands cannot read from the terminal";
            self.notices.push(format!("{stopped} is stopped{}", if this.has_terminal() { cause } else { "" }));
        }
    }

    /// Sends the signals to each process once, and returns the processes. Errors are ignored, because a process may
    /// have just exited.
    fn signal_all(&self, signals: &[Signal]) -> Vec<Process> {
        // List them first, so that a process which a signal handler starts is not signalled.
        let processes = table::descendants();
        let is_in_group = |process: &Process| process.group == self.command.as_raw();
        // Once the group is empty, its id may belong to another one.
        let has_group = self.exit.is_none() || processes.iter().any(is_in_group);
        for &signal in signals {
            // This also reaches the members that have started since the listing.
            if has_group {
                let _ = killpg(self.command, signal);
            }
            for process in processes.iter().filter(|process| !is_in_group(process)) {
                let _ = kill(process.pid, signal);
            }
        }
        processes
    }

    /// A process that starts meanwhile outside the process group is killed by a later call.
    fn kill(&mut self) {
        // Listing the processes takes time on a busy machine, and the lease may be about to end.
        if self.exit.is_none() {
            let _ = killpg(self.command, Signal::SIGKILL);
        }
        let processes = self.signal_all(&[Signal::SIGKILL]);
        if self.policy.children != Some(Children::Stop) {
            self.record_child_signal(&processes, Signal::SIGKILL);
        }
        if !replace(&mut self.done.report_kill, true) {
            let killed = || processes.first().map(|process| format!("{process} did not exit in time, and was killed"));
            self.notices.extend(unkillable_warning(&processes).or_else(killed));
        }
    }

    /// Returns whether no process is left. Orphans become children of the supervisor, so it sees all descendants.
    pub(super) fn reap(&mut self) -> bool {
        loop {
            let is_command = |pid| pid == self.command && self.exit.is_none();
            let cause = match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) => return false,
                Ok(WaitStatus::Exited(pid, code)) if is_command(pid) => Cause::ExitCode(code),
                Ok(WaitStatus::Signaled(pid, signal, _)) if is_command(pid) => Cause::Signal(signal.to_string()),
                // nix reports a death by a real-time signal as EINVAL.
                Ok(_) | Err(Errno::EINTR | Errno::EINVAL) => continue,
                Err(_) => return true,
            };
            self.exit = Some((cause, Instant::now()));
        }
    }
}

/// A message for the user, if one of the processes cannot be killed.
pub(super) fn unkillable_warning(processes: &[Process]) -> Option<String> {
    let process = processes.iter().find(|process| process.is_unkillable())?;
    Some(format!(
        "cannot kill {process}, which belongs to another user. The lease is not released before it exits, but may expire"
    ))
}
