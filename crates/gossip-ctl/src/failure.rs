//! Why a command fails, and the exit code and message for each cause.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::ExitCode;

use gossip_client::{DEADLINE, Error, OpId, Reason, TRANSPORT, UNREACHABLE};
use nix::sys::signal::{SigSet, Signal, raise};

use crate::show;

/// The exit codes, as `--help` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Done = 0,
    /// The request was rejected, and changed nothing.
    Refused = 1,
    /// The request may have taken effect.
    Unknown = 2,
    /// No node responded, and nothing was changed. For `status` and `members`: at least one node did not respond.
    NoAnswer = 3,
    /// `check` found the machines too slow.
    TooSlow = 4,
    /// The run failed or was cancelled, or only failed items remain.
    Incomplete = 5,
    /// Too many items in a row failed on this worker.
    WorkerFailing = 6,
    /// `digest` found nodes with different states.
    StatesDiffer = 7,
    /// `digest` could not compare all nodes.
    NotCompared = 8,
    /// `wait` reached its deadline.
    StillRunning = 9,
    /// `work` was stopped by a signal: 128 plus its number, as in a shell.
    Hangup = 129,
    Interrupt = 130,
    Quit = 131,
    Terminated = 143,
    /// `lock`: the cluster refused the request, or did not respond.
    LockFailed = 251,
    /// `lock`: someone else holds the lock.
    LockHeld = 252,
    /// `lock`: the lock was lost while the command ran.
    LockLost = 253,
    /// The command line is invalid.
    Usage = 254,
    /// gossipctl itself failed.
    Broken = 255,
}

impl Exit {
    fn of(error: &Error) -> Exit {
        match &error.reason[..] {
            _ if !error.definite => Exit::Unknown,
            UNREACHABLE | DEADLINE | TRANSPORT => Exit::NoAnswer,
            _ => Exit::Refused,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        ExitCode::from(exit as u8)
    }
}

#[derive(Debug)]
pub enum Failure {
    Call {
        error: Box<Error>,
        /// The op id, if the request was a mutation.
        op: Option<OpId>,
    },
    /// Some of the `total` nodes did not respond, or rejected the request. The other responses were printed.
    Partial {
        errors: Vec<(String, Error)>,
        total: usize,
    },
    /// The machines are too slow. The measurements were printed.
    TooSlow,
    StatesDiffer(String),
    NotCompared(String),
    Output(io::Error),
    /// The command line, the input or the environment is invalid.
    Usage(String),
    /// gossipctl itself failed.
    Internal(String),
    Incomplete(String),
    WorkerFailing(String),
    StillRunning(String),
    Stopped(Signal),
    /// The process must die of SIGINT. After any exit code, a shell would continue with the rest of its script.
    Interrupted,
    NotLocked(Box<Error>),
    LockLost(String),
    /// An exit code of `lock` that needs no message, usually its command's.
    Command(u8),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Call { error: error.into(), op: None }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure::Output(error)
    }
}

impl Failure {
    /// Builds a client-side rejection that uses one of the service's error reasons.
    pub fn rejected(reason: &str, message: String) -> Failure {
        local_error(reason, true, &message).into()
    }

    /// This signal has ended `lock` while no command ran.
    pub fn interrupted_by(signal: Signal) -> Failure {
        if signal == Signal::SIGINT { Failure::Interrupted } else { Failure::Stopped(signal) }
    }

    /// Fails unless every endpoint returned a result.
    pub(crate) fn check_responses<T>(responses: Vec<(String, Result<T, Error>)>) -> Result<(), Failure> {
        let total = responses.len();
        let errors = responses.into_iter().filter_map(|(endpoint, response)| Some((endpoint, response.err()?)));
        let errors: Vec<_> = errors.collect();
        if errors.is_empty() { Ok(()) } else { Err(Failure::Partial { errors, total }) }
    }

    /// Prints the failure, and returns its exit code.
    pub fn report(&self, json: bool, err: &mut dyn Write) -> ExitCode {
        // These reasons are local to gossipctl; no node sends them.
        let mut local = |reason: &str, message: &str, exit: Exit| {
            let text = if json {
                show::error(&local_error(reason, exit != Exit::Broken, message), None).to_string()
            } else {
                format!("gossipctl: {message}")
            };
            print_error(err, &format!("{text}\n"), exit)
        };

        match self {
            Failure::Partial { errors, total } => {
                let (text, exit) = describe_partial(errors, *total);
                // The JSON on stdout already has each error.
                print_error(err, if json { "" } else { &text }, exit)
            }
            Failure::TooSlow => Exit::TooSlow.into(),
            Failure::StatesDiffer(message) => local("STATES_DIFFER", message, Exit::StatesDiffer),
            Failure::NotCompared(message) => local("NOT_COMPARED", message, Exit::NotCompared),
            // The reader has closed the pipe, as `| head` does.
            Failure::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Done.into(),
            Failure::Output(error) => local("BROKEN", &format!("cannot write the output: {error}"), Exit::Broken),
            Failure::Usage(message) => local("USAGE", message, Exit::Usage),
            Failure::Internal(message) => local("BROKEN", message, Exit::Broken),
            Failure::Incomplete(message) => local("INCOMPLETE", message, Exit::Incomplete),
            Failure::WorkerFailing(message) => local("WORKER_FAILING", message, Exit::WorkerFailing),
            Failure::StillRunning(message) => local("STILL_RUNNING", message, Exit::StillRunning),
            Failure::Stopped(Signal::SIGHUP) => Exit::Hangup.into(),
            Failure::Stopped(Signal::SIGINT) => Exit::Interrupt.into(),
            Failure::Stopped(Signal::SIGQUIT) => Exit::Quit.into(),
            Failure::Stopped(_) => Exit::Terminated.into(),
            Failure::Interrupted => {
                // This returns if the caller has made the process ignore SIGINT.
                let _ = SigSet::from(Signal::SIGINT).thread_unblock().and_then(|()| raise(Signal::SIGINT));
                Exit::Interrupt.into()
            }
            Failure::Command(code) => ExitCode::from(*code),
            Failure::LockLost(message) => local("LOCK_LOST", message, Exit::LockLost),
            Failure::NotLocked(error) => {
                // A lock has its own exit codes.
                let _ = Failure::Call { error: error.clone(), op: None }.report(json, err);
                if error.kind() == Reason::LeaseHeld { Exit::LockHeld } else { Exit::LockFailed }.into()
            }
            Failure::Call { error, op } => {
                let exit = Exit::of(error);
                let op = op.filter(|_| exit == Exit::Unknown).map(|op| op.to_string());
                let text = match &op {
                    _ if json => show::error(error, op).to_string(),
                    Some(op) => {
                        format!("gossipctl: {error}\nTo learn the outcome, repeat the command with --op-id {op}")
                    }
                    None => format!("gossipctl: {error}"),
                };
                print_error(err, &format!("{text}\n"), exit)
            }
        }
    }
}

/// One line with the cause for each endpoint, and a summary.
fn describe_partial(errors: &[(String, Error)], total: usize) -> (String, Exit) {
    let is_rejection = |error: &Error| matches!(&error.reason[..], "UNAUTHENTICATED" | "FORBIDDEN");
    let rejected = errors.iter().filter(|(_, error)| is_rejection(error)).count();
    let silent = errors.len() - rejected;
    let counts = [(silent, "did not respond"), (rejected, "rejected the credentials")];
    let summary =
        counts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} of {total} nodes {what}"));
    let causes = errors.iter().map(|(endpoint, error)| {
        let cause = error.message.strip_prefix(&format!("{endpoint}: ")).unwrap_or(&error.message);
        format!("{endpoint}: {}", show::printable(cause))
    });
    let text = causes.chain(summary).map(|line| format!("gossipctl: {line}\n")).collect();
    (text, if silent > 0 { Exit::NoAnswer } else { Exit::Refused })
}

pub fn local_error(reason: &str, definite: bool, message: &str) -> Error {
    let message = message.trim_end().into();
    Error { reason: reason.into(), definite, retry_after: None, metadata: BTreeMap::new(), message }
}

pub fn print_error(err: &mut dyn Write, text: &str, exit: Exit) -> ExitCode {
    // If stderr is unwritable, the exit code still reports the failure.
    let _ = err.write_all(text.as_bytes());
    exit.into()
}
