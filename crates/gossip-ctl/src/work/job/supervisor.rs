//! The supervisor of a job's commands. It is reused for consecutive commands, because starting a supervisor takes
//! longer than a short item.

use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use nix::errno::Errno;
use nix::unistd::Pid;

use crate::work::messages::{Event, Invocation, Request};
use crate::work::{environment, process_tree};

/// The supervisor's only argument.
pub(in crate::work) const SUPERVISE: &str = "supervise-items";

/// Returns when `gossipctl` closes the socket.
pub(in crate::work) fn supervise() -> io::Result<()> {
    process_tree::supervise(async |mut monitor, mut events| {
        while let Some(request) = monitor.requests.next().await {
            // Any other request is for a command that has already exited.
            let Request::Run(invocation, deadline) = request else { continue };
            let event = match spawn(&invocation) {
                Ok(child) => match monitor.watch(Pid::from_raw(child.id().cast_signed()), deadline).await {
                    Some((cause, expired)) => Event::Ended { cause, last_line: None, expired },
                    None => break,
                },
                Err(error) => not_started(&invocation, &error),
            };
            events.send(&event).await;
        }
        Ok(())
    })
}

/// The command inherits stdout and stderr, which are pipes to `gossipctl`.
fn spawn(invocation: &Invocation) -> io::Result<Child> {
    let (program, arguments) = invocation.command.split_first().ok_or(ErrorKind::InvalidInput)?;
    let mut command = Command::new(program);
    environment::apply(&invocation.variables, &mut command);
    command.args(arguments).stdin(Stdio::null()).process_group(0).spawn()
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
