//! Runs a lock's command, and turns its end into the end of `gossipctl`.

use std::io;
use std::time::Duration;

use gossip_client::{Client, LeaseGuard, Lost};
use gossip_common::job::Cause;
use gossip_ctl::failure::Failure;
use gossip_ctl::show::printable;
use nix::sys::signal::Signal;
use tokio::time::{Instant, interval};

use super::{lost, supervisor};
use crate::args::Lock;
use crate::work::control::{CHECK_INTERVAL, Deadlines};
use crate::work::messages::{Event, Invocation, Request};
use crate::work::signals::{Received, Signals};
use crate::work::supervisor::failed;
use crate::work::worker::{self, warn};

/// A command that succeeds later than this after Ctrl-C has only cancelled a step of its own, as an SQL shell does.
const CTRL_C_RESPONSE: Duration = Duration::from_secs(10);

/// Returns when the command and all its descendants have exited.
pub(super) async fn run(
    client: &Client,
    args: &Lock,
    guard: &LeaseGuard,
    signals: &mut Signals,
) -> Result<(), Failure> {
    let mut deadlines = Deadlines::new(client, guard, worker::notice(args.lease));
    let (mut supervisor, is_in_our_group) = supervisor::start(client, args, guard.fence()).map_err(failed)?;
    let invocation = Invocation { command: args.command.clone(), variables: Vec::new() };
    supervisor.requests.send(&Request::Run(invocation, deadlines.current())).await;

    let mut ticks = interval(CHECK_INTERVAL);
    let mut last_signal = None;
    let event = loop {
        let request = tokio::select! {
            biased;
            received = signals.next() => {
                last_signal = Some((received, Instant::now()));
                let number = received.signal as i32;
                let is_delivered = received.is_from_keyboard && is_in_our_group;
                Some(if is_delivered { Request::Typed(number) } else { Request::Signal(number) })
            }
            event = supervisor.events.next::<Event>() => match event {
                Some(Event::Notice(text)) => {
                    warn(&printable(&text));
                    None
                }
                event => break event,
            },
            _ = ticks.tick() => deadlines.check(),
        };
        if let Some(request) = request {
            supervisor.requests.send(&request).await;
        }
    };
    supervisor.finish().await.map_err(failed)?;

    let Some(Event::Ended { exit, .. }) = event else {
        return Err(failed(io::Error::other("its supervisor has died")));
    };
    if exit.expired {
        return Err(lost(args, &guard.check().err().unwrap_or(Lost::Unconfirmed)));
    }

    let last_signal = signals.pending().map(|received| (received, Instant::now())).or(last_signal);
    match exit_code(&exit.cause)? {
        code if last_signal.is_some_and(|(received, at)| was_interrupted(code, received, at)) => {
            Err(Failure::Interrupted)
        }
        0 => Ok(()),
        code => Err(Failure::Command(code)),
    }
}

fn exit_code(cause: &Cause) -> Result<u8, Failure> {
    match cause {
        Cause::ExitCode(code) => Ok(*code as u8),
        Cause::Signal(name) => match name.parse::<Signal>() {
            Ok(signal) => Ok(128 + signal as u8),
            Err(_) => Err(Failure::Internal(format!("the command was {cause}"))),
        },
        cause => Err(Failure::Internal(cause.to_string())),
    }
}

/// Whether a SIGINT has ended the command. Many programs handle Ctrl-C, and exit with a code of their own.
fn was_interrupted(code: u8, received: Received, at: Instant) -> bool {
    let is_response_to_keyboard = received.is_from_keyboard && (code != 0 || at.elapsed() < CTRL_C_RESPONSE);
    received.signal == Signal::SIGINT && (code == 128 + Signal::SIGINT as u8 || is_response_to_keyboard)
}
