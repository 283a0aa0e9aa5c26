//! `gossipctl lock`: holds a lock while a command runs, or until stdin ends.

mod command;
mod hold;
pub(super) mod supervisor;
mod until_eof;

use std::future::pending;
use std::io::{self, IsTerminal};
use std::time::Duration;

use gossip_client::{Client, Consistency, DEADLINE, Error, LOCKS, LeaseGuard, LeaseOptions, Lost, Reason};
use gossip_ctl::failure::{Exit, Failure, local_error};
use gossip_ctl::invoked::GOSSIPCTL;
use gossip_ctl::show::printable;
use nix::sys::signal::Signal;
use tokio::time::{Instant, sleep};

use super::signals::{Signals, stop_signals};
use super::supervisor::failed;
use super::worker::{self, warn};
use crate::args::Lock;
use hold::Hold;

/// After this long, a user at a terminal is told why nothing happens.
const SILENT_WAIT: Duration = Duration::from_secs(1);

/// Call it before the process starts any thread: see [`Signals::new`].
pub(crate) async fn lock(client: &Client, args: &Lock) -> Result<(), Failure> {
    let mut signals = Signals::new(stop_signals().chain([Signal::SIGUSR1, Signal::SIGUSR2])).map_err(failed)?;
    let client = &client.on_warning(warn);
    let guard = tokio::select! {
        guard = acquire(client, args) => guard.map_err(|error| not_locked(args, error))?,
        signal = stop_signal(&mut signals) => return Err(Failure::interrupted_by(signal)),
        never = explain_waiting(args) => match never {},
    };
    let hold = Hold::begin(args, &guard);
    let outcome = if args.until_eof {
        until_eof::hold(args, &guard, &mut signals).await
    } else {
        command::run(client, args, &guard, &mut signals).await
    };

    let was_held = guard.check();
    let signal = hold.wait(&mut signals).await;
    let refusal = match (was_held, hold.release().await) {
        (Err(Lost::Refused(error)), _) => Some(error),
        (_, Err(error)) if error.is_lease_lost() => Some(error).filter(|error| error.definite),
        (_, Err(error)) => {
            warn(&format!("the lock is left to expire: {error}"));
            None
        }
        (_, Ok(())) => None,
    };
    if signal.or_else(|| signals.pending().map(|received| received.signal)) == Some(Signal::SIGINT) {
        return Err(Failure::Interrupted);
    }
    match refusal {
        // The lease cannot have expired yet, so it was ended by force. A later refusal only means a late release.
        Some(error) if client.now() < guard.believed_until() => Err(lost(args, &error)),
        _ => outcome,
    }
}

/// Waits for a signal that ends `gossipctl` while no command runs. A standby has nothing to reload. Cancel-safe.
async fn stop_signal(signals: &mut Signals) -> Signal {
    loop {
        match signals.next().await.signal {
            Signal::SIGUSR1 | Signal::SIGUSR2 => {}
            Signal::SIGHUP if !signals.has_lost_terminal() => {}
            signal => return signal,
        }
    }
}

fn lost(args: &Lock, why: &dyn std::fmt::Display) -> Failure {
    let when = if args.until_eof { "" } else { " while the command ran" };
    Failure::LockLost(format!("lost the lock {}{when}: {why}", printable(&args.name)))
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
    let holder = worker::name(args.worker.as_deref());
    let first_lease = hold::first_lease(args);
    let started = Instant::now();
    loop {
        let options =
            LeaseOptions { wait: wait.saturating_sub(started.elapsed()), ..worker::lease_options(args.lease) };
        let guard = client.lock_for(&args.name, &holder, first_lease, options).await?;
        // After a slow response, the command would get SIGTERM before the first renewal,
        // which is due in a third of the lease.
        if guard.remaining() > args.lease.min(first_lease) / 3 + worker::notice(args.lease) {
            return Ok(guard);
        }
        let _ = guard.release().await;
        let message = "the cluster responded too slowly for this --lease";
        if started.elapsed() >= wait {
            return Err(local_error(DEADLINE, true, message));
        }
        warn(&format!("{message}; trying again"));
    }
}

fn not_locked(args: &Lock, error: Error) -> Failure {
    if args.quiet && error.kind() == Reason::LeaseHeld {
        return Failure::Command(Exit::LockHeld as u8);
    }
    let state = if error.kind() == Reason::LeaseHeld { "is held" } else { "was not obtained" };
    let message = format!("the lock {} {state}: {}", printable(&args.name), error.message);
    Failure::NotLocked(Box::new(Error { message, ..error }))
}

async fn explain_waiting(args: &Lock) -> ! {
    if !args.quiet && io::stderr().is_terminal() {
        sleep(SILENT_WAIT).await;
        warn(&format!("waiting for the lock {}; `{GOSSIPCTL} locks` shows its holder", printable(&args.name)));
    }
    pending().await
}
