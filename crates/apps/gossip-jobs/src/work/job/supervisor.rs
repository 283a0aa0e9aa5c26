//! The supervisor of a job's commands. It is reused for consecutive commands, because starting a supervisor takes
//! longer than a short item. A persistent command has a supervisor of its own.

use std::ffi::OsString;
use std::future::pending;
use std::io::{self, ErrorKind, PipeReader};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use gossip_client::clock::Moment;
use nix::errno::Errno;
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe;

use super::persistent::MAX_ANSWER;
use super::runner::CLOSE_NOTICE;
use crate::work::messages::{Deadline, Event, Invocation, Request};
use crate::work::monitor::{self, Monitor, Watched};
use crate::work::process_tree::{Policy, ProcessTree};
use crate::work::{environment, pipes, supervisor};

/// The supervisor's first argument.
pub(in crate::work) const SUPERVISE: &str = "supervise-items";

/// The last argument, for a persistent command.
pub(super) const PERSISTENT: &str = "persistent";

/// Returns when `gossipctl` closes the socket, or when a persistent command has exited.
pub(in crate::work) fn supervise(line: &[OsString]) -> io::Result<()> {
    let (policy, mode) = supervisor::apply_settings(line)?;
    if mode != [PERSISTENT] {
        return monitor::supervise(async |monitor| run_commands(monitor, policy).await);
    }
    // Do this before any other file is opened, so that the pipe gets file descriptor 3.
    let (answers, three) = pipes::third_descriptor()?;
    monitor::supervise(async |mut monitor| {
        if let Some(event) = run_persistent(&mut monitor, policy, answers, three).await? {
            monitor.events.send(&event).await;
        }
        Ok(())
    })
}

async fn run_commands(mut monitor: Monitor, policy: Policy) -> io::Result<()> {
    while let Some((invocation, deadline)) = monitor.next_command().await {
        let event = match spawn(&invocation, policy, Stdio::null()) {
            Ok(mut tree) => match monitor.watch(&mut tree, deadline).await {
                Some(exit) => Event::Ended { exit, last_line: None },
                None => break,
            },
            Err(error) => not_started(&invocation, &error),
        };
        monitor.events.send(&event).await;
    }
    Ok(())
}

/// Passes requests and answers on, and returns the last event.
/// A deadline applies only while a request is unanswered, so an idle command needs no lease.
async fn run_persistent(
    monitor: &mut Monitor,
    policy: Policy,
    answers: PipeReader,
    three: OwnedFd,
) -> io::Result<Option<Event>> {
    let Some(Request::Start(invocation)) = monitor.requests.next().await else { return Ok(None) };

    let mut answers = BufReader::new(pipe::Receiver::from_owned_fd(answers.into())?);
    // This process keeps the read end, to see whether a command that exited has read its last request.
    let (unread, stdin) = io::pipe()?;
    let mut stdin = pipe::Sender::from_owned_fd(stdin.into())?;
    let mut tree = match spawn(&invocation, policy, unread.try_clone()?.into()) {
        Ok(tree) => tree,
        Err(error) => return Ok(Some(not_started(&invocation, &error))),
    };
    drop(three);

    let mut has_answered = false;
    let deadline = loop {
        let (line, deadline) = match monitor.requests.next().await {
            Some(Request::Ask(line, deadline)) => (line, deadline),
            Some(Request::Close(deadline)) => break deadline,
            // It is for a request that was already answered.
            Some(_) => continue,
            None => break Deadline { until: Moment::now().after(CLOSE_NOTICE).as_nanos(), notice: CLOSE_NOTICE },
        };
        match monitor.watch_until(&mut tree, deadline, ask(&mut stdin, &mut answers, &line)).await {
            Watched::Resolved(answer) => monitor.events.send(&Event::Answer(answer)).await,
            Watched::Exited(exit) if has_answered && rustix::io::ioctl_fionread(&unread)? > 0 => {
                return Ok(Some(Event::Unread(exit)));
            }
            Watched::Exited(exit) => return Ok(Some(Event::Ended { exit, last_line: None })),
            Watched::Orphaned => return Ok(None),
        }
        has_answered = true;
    };

    drop(stdin);
    Ok(monitor.watch(&mut tree, deadline).await.map(|exit| Event::Ended { exit, last_line: None }))
}

/// Never resolves if the command has closed file descriptor 3. Its exit status then says more.
async fn ask(stdin: &mut pipe::Sender, answers: &mut BufReader<pipe::Receiver>, line: &str) -> String {
    let mut answer = Vec::new();
    let exchange = async {
        stdin.write_all(line.as_bytes()).await?;
        answers.take(MAX_ANSWER as u64 + 1).read_until(b'\n', &mut answer).await
    };
    if !matches!(exchange.await, Ok(1..)) {
        return pending().await;
    }
    // Replacing invalid bytes would change the item's output.
    String::from_utf8(answer).unwrap_or_else(|_| "(bytes that are not UTF-8)".into())
}

/// The command inherits stdout and stderr, which are pipes to `gossipctl`.
fn spawn(invocation: &Invocation, policy: Policy, stdin: Stdio) -> io::Result<ProcessTree> {
    let (program, arguments) = invocation.command.split_first().ok_or(ErrorKind::InvalidInput)?;
    let mut command = Command::new(program);
    environment::apply(&invocation.variables, &mut command);
    let child = command.args(arguments).stdin(stdin).process_group(0).spawn()?;
    Ok(ProcessTree::new(Pid::from_raw(child.id().cast_signed()), policy))
}

fn not_started(invocation: &Invocation, error: &io::Error) -> Event {
    let program = invocation.command.first().map(|program| program.to_string_lossy()).unwrap_or_default();
    let errno = error.raw_os_error().map(Errno::from_raw);
    let hint = if errno == Some(Errno::ENOEXEC) { "; a script needs a first line such as #!/bin/sh" } else { "" };
    Event::NotStarted {
        message: format!("cannot start {program}: {error}{hint}"),
        is_permanent: matches!(errno, Some(Errno::ENOENT | Errno::EACCES | Errno::ENOEXEC | Errno::ENOTDIR)),
    }
}
