//! The main loop of every supervisor: it follows `gossipctl`'s requests and the lease's deadline while a command runs.

use std::future::pending;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::pin::pin;
use std::time::Duration;

use gossip_client::clock::Moment;
use gossip_common::job::Cause;
use gossip_ctl::show::printable;
use nix::sys::prctl;
use nix::sys::signal::SigSet;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::messages::{self, Deadline, Event, Exit, Invocation, Receiver, Request, Sender};
use super::process_tree::ProcessTree;
use super::signals::stop_signals;

/// Turns this process into a supervisor, whose stdin is the socket to `gossipctl`, and runs `work` in it.
pub(super) fn supervise(work: impl AsyncFnOnce(Monitor) -> io::Result<()>) -> io::Result<()> {
    let _ = prctl::set_name(c"gossip-supervis");
    prctl::set_child_subreaper(true)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        // `gossipctl` decides which signals the command receives. Installing a handler also restores the default
        // disposition in the command, which would otherwise inherit ignored signals when started as a script's
        // background job.
        let stop_kinds = stop_signals().map(|signal| SignalKind::from_raw(signal as i32));
        for kind in stop_kinds.chain([SignalKind::user_defined1(), SignalKind::user_defined2()]) {
            drop(unix::signal(kind)?);
        }
        // The command must not inherit the signals that `gossipctl` blocks.
        SigSet::empty().thread_set_mask()?;
        // Install this before any child starts: while SIGCHLD is ignored, the kernel discards exit statuses.
        let exits = unix::signal(SignalKind::child())?;
        let (requests, events) = messages::open(io::stdin().as_fd().try_clone_to_owned()?.into())?;
        work(Monitor { requests, events, exits, ticks: None }).await
    })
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
    /// `gossipctl` has exited, and all processes were stopped.
    Orphaned,
}

impl Monitor {
    /// The next command to start, or `None` if `gossipctl` has exited.
    pub(super) async fn next_command(&mut self) -> Option<(Invocation, Deadline)> {
        loop {
            // Any other request is for a command that has already exited.
            let Request::Run(invocation, deadline) = self.requests.next().await? else { continue };
            if !time_left(deadline).is_zero() {
                return Some((invocation, deadline));
            }
            // One of the two processes was paused, and the next holder may be running.
            let cause = Cause::NotStarted("the lease has ended".into());
            let exit = Exit { cause, expired: true, daemons: Vec::new() };
            self.events.send(&Event::Ended { exit, last_line: None }).await;
        }
    }

    /// Waits until the command and its descendants have exited. Returns `None` if `gossipctl` has exited.
    pub(super) async fn watch(&mut self, tree: &mut ProcessTree, deadline: Deadline) -> Option<Exit> {
        match self.watch_until(tree, deadline, pending::<!>()).await {
            Watched::Exited(exit) => Some(exit),
            Watched::Orphaned => None,
        }
    }

    /// Like [`Monitor::watch`], but leaves the command running if `future` resolves first.
    pub(super) async fn watch_until<T>(
        &mut self,
        tree: &mut ProcessTree,
        mut deadline: Deadline,
        future: impl Future<Output = T>,
    ) -> Watched<T> {
        let notice = deadline.notice;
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
                    Some(Request::Until(nanos)) => deadline.until = nanos,
                    Some(Request::Signal(number)) => tree.forward(number),
                    Some(Request::Typed(number)) => tree.forward_typed(number),
                    Some(_) => unreachable!("gossipctl sends no work while the command is busy"),
                    None => {
                        orphaned = true;
                        tree.stop();
                    }
                },
                resolved = &mut future, if !tree.was_signalled() => output = Some(resolved),
                _ = self.exits.recv() => {}
                _ = ticks.tick() => is_tick = true,
            }
            if let Some(output) = output.filter(|_| time_left(deadline) > notice) {
                return Watched::Resolved(output);
            }

            let has_ended = tree.reap() || (is_tick && tree.has_only_daemons());
            let left = time_left(deadline);
            if has_ended && orphaned {
                return Watched::Orphaned;
            }
            if has_ended {
                // No deadline applies any more, so this may block.
                for text in tree.take_notices() {
                    self.events.send(&Event::Notice(text)).await;
                }
                // If this process was paused, the command may have run beyond its deadline.
                return Watched::Exited(tree.outcome(expired || left.is_zero()));
            }

            if left <= notice {
                expired = true;
                tree.stop_within(left.saturating_sub(notice / 5));
            }
            tree.check();

            for text in tree.take_notices() {
                if orphaned { print_in_background(text) } else { self.events.notify(Event::Notice(text)) }
            }
            if let Some(reason) = tree.take_delay() {
                self.events.notify(Event::Delayed(reason));
            }
        }
    }
}

fn time_left(deadline: Deadline) -> Duration {
    Moment::from_nanos(deadline.until).since(Moment::now())
}

/// A blocked stderr must not keep the supervisor from its deadline.
fn print_in_background(text: String) {
    let line = format!("gossipctl: {}\n", printable(&text));
    let _ = std::thread::Builder::new().spawn(move || io::stderr().write_all(line.as_bytes()));
}
