//! Inside a supervisor: waits for a command and its descendants, and kills them before the lease may be lost.

pub(super) mod table;

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::os::fd::AsFd;
use std::pin::pin;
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

use super::messages::{self, Deadline, Event, Exit, Receiver, Request, Sender};
use super::shutdown::{SIGNALS, stop_signals};
use table::Process;

/// How long descendants may outlive the command before they are killed or reported, for example a `tee` of its output.
pub(super) const LINGER: Duration = Duration::from_secs(1);

/// The search for a stopped process reads the whole process table, so its interval grows with the command's age.
const MIN_STOP_CHECK: Duration = Duration::from_secs(1);
const MAX_STOP_CHECK: Duration = Duration::from_secs(30);

/// Turns this process into a supervisor, whose stdin is the socket to `gossipctl`, and runs `work` in it.
pub(super) fn supervise(work: impl AsyncFnOnce(Monitor) -> io::Result<()>) -> io::Result<()> {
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
        work(Monitor { requests, events, exits, ticks: None }).await
    })
}

/// The role of a command. It decides what happens to the processes that the command leaves behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) enum Role {
    /// Exit code 0 marks work as done. So the descendants are then awaited, except for daemons, which keep running.
    Task,
    /// It runs under a lock or for a pool's item. Its descendants are killed after [`LINGER`].
    Holder,
}

#[derive(Debug)]
pub(super) struct Monitor {
    pub(super) requests: Receiver,
    pub(super) events: Sender,
    exits: unix::Signal,
    /// The deadline is polled, because a timer would not count the time in which the machine was suspended.
    ticks: Option<Interval>,
}

#[derive(Debug)]
pub(super) enum Watched<T> {
    /// The future resolved before the command got any signal.
    Resolved(T),
    Exited(Exit),
    /// `gossipctl` has exited, and all processes were killed.
    Orphaned,
}

impl Monitor {
    /// Waits until the command and its descendants have exited. Returns `None` if `gossipctl` has exited.
    pub(super) async fn watch(&mut self, tree: &mut ProcessTree, deadline: Deadline) -> Option<Exit> {
        match self.watch_until(tree, deadline, pending::<Infallible>()).await {
            Watched::Exited(exit) => Some(exit),
            Watched::Orphaned => None,
        }
    }

    /// Like [`Monitor::watch`], but leaves the command running if `future` resolves first.
    pub(super) async fn watch_until<T>(
        &mut self,
        tree: &mut ProcessTree,
        deadline: Deadline,
        future: impl Future<Output = T>,
    ) -> Watched<T> {
        let Deadline { mut until, notice } = deadline;
        let ticks = self.ticks.get_or_insert_with(|| {
            let mut ticks = interval((notice / 20).max(Duration::from_millis(5)));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        });
        let mut future = pin!(future);
        let mut expired = false;
        let mut orphaned = false;
        loop {
            let mut output = None;
            let mut is_tick = false;
            tokio::select! {
                biased;
                request = self.requests.next::<Request>(), if !orphaned => match request {
                    Some(Request::Until(nanos)) => until = nanos,
                    Some(Request::Signal(number)) => tree.signal(number),
                    Some(_) => unreachable!("gossipctl sends no work while the command is busy"),
                    None => orphaned = true,
                },
                resolved = &mut future, if !orphaned && tree.signalled.is_none() => output = Some(resolved),
                _ = self.exits.recv() => {}
                _ = ticks.tick() => is_tick = true,
            }
            let left = Moment::from_nanos(until).since(Moment::now());
            if let Some(output) = output.filter(|_| left > notice) {
                return Watched::Resolved(output);
            }
            let mut daemons = Vec::new();
            let mut has_ended = tree.reap();
            if !has_ended && !orphaned && is_tick {
                tree.report_stopped(&self.events);
                daemons = tree.only_daemons(&self.events).await;
                has_ended = !daemons.is_empty();
            }
            if has_ended && orphaned {
                return Watched::Orphaned;
            }
            let left = Moment::from_nanos(until).since(Moment::now());
            if has_ended {
                let unknown = || Cause::Signal("an unknown signal".into());
                let cause = tree.exit.take().map_or_else(unknown, |(cause, _)| cause);
                // If this process was paused, the command may have run beyond its deadline.
                return Watched::Exited(Exit { cause, expired: expired || left.is_zero(), daemons });
            }
            if !expired && left <= notice {
                expired = true;
                tree.signal(Signal::SIGTERM as i32);
            }
            if orphaned || tree.has_lingered(&self.events) || left <= notice / 5 {
                tree.kill();
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct ProcessTree {
    /// The command's process id. It is also the id of its process group, except for a lock's command at a terminal.
    command: Pid,
    role: Role,
    started: Instant,
    exit: Option<(Cause, Instant)>,
    /// When it was first asked to stop.
    signalled: Option<Instant>,
    /// A descendant that was no daemon at the last check.
    awaited: Option<Pid>,
    has_reported_descendant: bool,
    /// `None` once a stopped process was reported.
    next_stop_check: Option<Instant>,
}

impl ProcessTree {
    pub(super) fn new(command: Pid, role: Role) -> Self {
        let started = Instant::now();
        ProcessTree {
            command,
            role,
            started,
            exit: None,
            signalled: None,
            awaited: None,
            has_reported_descendant: false,
            next_stop_check: Some(started + MIN_STOP_CHECK),
        }
    }

    fn has_succeeded(&self) -> bool {
        self.signalled.is_none() && matches!(self.exit, Some((Cause::ExitCode(0), _)))
    }

    fn has_exited_long_ago(&self) -> bool {
        self.exit.as_ref().is_some_and(|(_, at)| at.elapsed() > LINGER)
    }

    /// Whether the descendants of a command that has exited must be killed now.
    fn has_lingered(&mut self, events: &Sender) -> bool {
        let has_succeeded = self.has_succeeded();
        let was_just_signalled = self.signalled.is_some_and(|at| at.elapsed() <= LINGER);
        if !self.has_exited_long_ago() || was_just_signalled || (has_succeeded && self.role == Role::Task) {
            return false;
        }
        if has_succeeded
            && !std::mem::replace(&mut self.has_reported_descendant, true)
            && let Some(child) = table::children().first()
        {
            events.notify(format!("the command has exited, so its child {child} is killed"));
        }
        true
    }

    /// The ids of the remaining children, if a task has succeeded and they are all daemons.
    async fn only_daemons(&mut self, events: &Sender) -> Vec<i32> {
        if self.role != Role::Task || !self.has_succeeded() {
            return Vec::new();
        }
        let awaited = self.awaited.and_then(Process::read).filter(|process| !process.is_daemon());
        let children = awaited.map_or_else(table::children, |process| vec![process]);
        if let Some(child) = children.iter().find(|child| !child.is_daemon()) {
            self.awaited = Some(child.pid);
            if self.has_exited_long_ago() && !std::mem::replace(&mut self.has_reported_descendant, true) {
                events.notify(format!("the command has exited; waiting for its child {child}"));
            }
            return Vec::new();
        }
        if let Some(daemon) = children.first() {
            // No deadline applies any more, so this may block.
            events.send(&Event::Notice(format!("{daemon} has detached from the command, and keeps running"))).await;
        }
        children.iter().map(|child| child.pid.as_raw()).collect()
    }

    /// The kernel stops a process outside the foreground process group when it reads from the terminal.
    fn report_stopped(&mut self, events: &Sender) {
        if self.next_stop_check.is_none_or(|due| Instant::now() < due) {
            return;
        }
        let Some(this) = Process::read(Pid::this()) else { return };
        let processes =
            if this.has_terminal() { table::descendants() } else { Process::read(self.command).into_iter().collect() };
        // A lock's command may use the terminal. It is in `gossipctl`'s process group, and Ctrl-Z stops both.
        let is_own_group = nix::unistd::getpgid(Some(self.command)).ok().is_none_or(|group| group == self.command);
        let delay = self.started.elapsed().clamp(MIN_STOP_CHECK, MAX_STOP_CHECK);
        self.next_stop_check = Some(Instant::now() + delay);
        if let Some(stopped) = processes.iter().rfind(|process| is_own_group && process.is_stopped()) {
            self.next_stop_check = None;
            let cause = ", probably at a prompt for a password. Commands cannot read from the terminal";
            events.notify(format!("{stopped} is stopped{}", if this.has_terminal() { cause } else { "" }));
        }
    }

    fn signal(&mut self, number: i32) {
        let Ok(signal) = Signal::try_from(number) else { return };
        if SIGNALS.contains(&signal) {
            self.signalled.get_or_insert_with(Instant::now);
            self.signal_all(signal);
            // A stopped process handles no signal.
            if self.next_stop_check.is_none() {
                self.signal_all(Signal::SIGCONT);
            }
        } else if self.exit.is_none() {
            // A signal such as SIGUSR1 would kill the children that do not expect it.
            let _ = kill(self.command, signal);
        }
    }

    /// Signals the command's process group, or all descendants if there is no such group.
    fn signal_all(&self, signal: Signal) {
        if !self.signal_group(signal) {
            signal_descendants(signal);
        }
    }

    /// Returns whether there is such a group. After the command has exited, its id may belong to another one.
    fn signal_group(&self, signal: Signal) -> bool {
        self.exit.is_none() && killpg(self.command, signal).is_ok()
    }

    /// Returns whether no process is left. Orphans become children of the supervisor, so it sees all descendants.
    fn reap(&mut self) -> bool {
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

    /// A process that starts meanwhile outside the process group is killed by a later call.
    fn kill(&self) {
        self.signal_group(Signal::SIGKILL);
        signal_descendants(Signal::SIGKILL);
    }
}

fn signal_descendants(signal: Signal) {
    for process in table::descendants() {
        // Ignore errors, because the process may have just exited.
        let _ = kill(process.pid, signal);
    }
}

/// The children of this process.
pub(super) fn children() -> Vec<Pid> {
    table::children().iter().map(|child| child.pid).collect()
}
