//! `gossipctl lock`: runs a command while it holds a lock.

mod signals;
pub(super) mod supervisor;

use std::convert::Infallible;
use std::future::pending;
use std::io::{self, IsTerminal};
use std::time::Duration;

use gossip_client::{Client, Consistency, DEADLINE, Error, LOCKS, LeaseGuard, LeaseOptions, Lost, Reason};
use gossip_common::job::Cause;
use nix::sys::signal::Signal;
use tokio::time::{Instant, interval, sleep, timeout};

use super::control::{CHECK_INTERVAL, Deadlines};
use super::messages::{Event, Request};
use super::supervisor::failed;
use super::worker::{self, warn};
use crate::args::Lock;
use crate::failure::{Failure, local_error};
use crate::show::printable;
use signals::Signals;

/// After this long, a user at a terminal is told why nothing happens.
const SILENT_WAIT: Duration = Duration::from_secs(1);

/// How long to try to release a lost lock. The cluster has probably stopped responding.
const LOST_RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Call it before the process starts any thread: see [`Signals::new`].
pub(crate) async fn lock(client: &Client, args: &Lock) -> Result<(), Failure> {
    let mut signals = Signals::new().map_err(failed)?;
    let guard = tokio::select! {
        guard = acquire(client, args) => guard.map_err(|error| not_locked(args, error))?,
        Some(received) = signals.next() => return Err(Failure::killed_by(received.signal)),
        never = explain_waiting(args) => match never {},
    };
    let ended = run(client, args, &guard, &mut signals).await;
    let was_held = guard.check();
    let released = match was_held {
        Ok(()) => guard.give_back().await,
        // The lease may still be live.
        Err(_) => timeout(LOST_RELEASE_TIMEOUT, guard.give_back()).await.unwrap_or(Ok(())),
    };

    let lost = |why: &dyn std::fmt::Display| {
        Err(Failure::LockLost(format!("lost the lock {} while the command ran: {why}", printable(&args.name))))
    };
    let (cause, expired) = ended.map_err(failed)?;
    match (was_held, released) {
        (Err(why @ Lost::Refused(_)), _) => return lost(&why),
        _ if expired => return lost(&Lost::Unconfirmed),
        (_, Err(error)) if error.definite && error.is_lease_lost() => return lost(&error),
        (_, Err(error)) if !error.is_lease_lost() => warn(&format!("the lock is left to expire: {error}")),
        _ => {}
    }
    match cause {
        Cause::ExitCode(0) => Ok(()),
        Cause::ExitCode(code) => Err(Failure::Command(code as u8)),
        Cause::Signal(ref name) => match name.parse::<Signal>() {
            Ok(signal) => Err(Failure::killed_by(signal)),
            Err(_) => Err(Failure::Internal(format!("the command was {cause}"))),
        },
        cause => Err(Failure::Internal(cause.to_string())),
    }
}

async fn acquire(client: &Client, args: &Lock) -> Result<LeaseGuard, Error> {
    let wait = if args.no_wait { Duration::ZERO } else { args.wait.unwrap_or(Duration::MAX) };
    // Report a wrong address within --timeout. Later outages are retried for the whole wait.
    if wait > client.options().deadline
        && let Err(error) = client.get_run(LOCKS, Consistency::Stale).await
        && error.is_passing()
    {
        return Err(error);
    }
    let started = Instant::now();
    loop {
        let options =
            LeaseOptions { wait: wait.saturating_sub(started.elapsed()), ..worker::lease_options(args.lease) };
        let guard = client.lock_with(&args.name, &worker::name(args.worker.as_deref()), options).await?;
        // After a slow response, the command would get SIGTERM before the first renewal, which is due in a third of the lease.
        if guard.remaining() > args.lease / 3 + worker::notice(args.lease) {
            return Ok(guard);
        }
        // If the release fails, the lease is left to expire.
        let _ = guard.release().await;
        let message = "the cluster responded too slowly for this --lease";
        if started.elapsed() >= wait {
            return Err(local_error(DEADLINE, true, message));
        }
        warn(&format!("{message}; trying again"));
    }
}

fn not_locked(args: &Lock, error: Error) -> Failure {
    let state = if error.kind() == Reason::LeaseHeld { "is held" } else { "was not obtained" };
    let message = format!("the lock {} {state}: {}", printable(&args.name), error.message);
    Failure::NotLocked(Box::new(Error { message, ..error }))
}

async fn explain_waiting(args: &Lock) -> Infallible {
    if io::stderr().is_terminal() {
        sleep(SILENT_WAIT).await;
        warn(&format!("waiting for the lock {}; `gossipctl locks` shows its holder", printable(&args.name)));
    }
    pending().await
}

/// Returns when the command and all its descendants have exited: how it ended, and whether the lease's deadline stopped it.
async fn run(client: &Client, args: &Lock, guard: &LeaseGuard, signals: &mut Signals) -> io::Result<(Cause, bool)> {
    let mut deadlines = Deadlines::new(client, guard, worker::notice(args.lease));
    let (mut supervisor, is_in_our_group) = supervisor::start(client, args, guard.fence(), deadlines.current())?;
    let mut ticks = interval(CHECK_INTERVAL);
    let event = loop {
        let request = tokio::select! {
            event = supervisor.events.next::<Event>() => match event {
                Some(Event::Notice(text)) => {
                    warn(&printable(&text));
                    None
                }
                event => break event,
            },
            _ = ticks.tick() => deadlines.check(),
            Some(received) = signals.next() => {
                // The terminal has sent its signal to the command too.
                (!(received.is_from_keyboard && is_in_our_group)).then_some(Request::Signal(received.signal as i32))
            }
        };
        if let Some(request) = request {
            supervisor.requests.send(&request).await;
        }
    };
    supervisor.finish().await?;
    match event {
        Some(Event::Ended { exit, .. }) => Ok((exit.cause, exit.expired)),
        _ => Err(io::Error::other("its supervisor has died")),
    }
}
