//! The supervisor of the command for a shard, or for an item of a pool.
//! It also forwards the command's checkpoints and stderr.
//!
//! If the supervisor is killed, the kernel kills the command.

use std::ffi::OsString;
use std::io::{self, PipeReader, Read, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::thread;

use gossip_common::job::Cause;
use nix::unistd::Pid;
use tokio::net::unix::pipe;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::checkpoint_pipe::{self, NOT_STARTED};
use super::exec::exec;
use super::last_lines::LastLines;
use super::messages::Event;
use super::monitor::{self, Monitor};
use super::process_tree::{LINGER, Policy, ProcessTree};
use super::shards::TRY_LATER;
use super::{environment, pipes, supervisor};

/// The supervisor's first argument.
pub(super) const SUPERVISE: &str = "supervise-command";

/// The first argument of the process that executes the command. The supervisor's process id and the command follow.
pub(super) const EXEC: &str = "exec-command";

/// Returns when the command and all its descendants have exited.
pub(super) fn supervise(line: &[OsString]) -> io::Result<()> {
    let (policy, _) = supervisor::apply_settings(line)?;
    // Do this before any other file is opened, so that the pipe gets file descriptor 3.
    let (checkpoints, three) = pipes::third_descriptor()?;
    monitor::supervise(async |monitor| run(monitor, policy, checkpoints, three).await)
}

async fn run(mut monitor: Monitor, policy: Policy, checkpoints: PipeReader, three: OwnedFd) -> io::Result<()> {
    let Some((invocation, deadline)) = monitor.next_command().await else { return Ok(()) };
    let mut command = Command::new("/proc/self/exe");
    environment::apply(&invocation.variables, &mut command);
    let spawned = command
        .arg(EXEC)
        .arg(std::process::id().to_string())
        .args(&invocation.command)
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn();
    let mut child = match spawned {
        Ok(child) => child,
        Err(error) => {
            let message = error.to_string();
            monitor.events.send(&Event::NotStarted { message, is_permanent: false }).await;
            return Ok(());
        }
    };
    drop(three);
    let stderr = child.stderr.take().ok_or_else(|| io::Error::other("no stderr"))?;
    let (sender, last_line) = oneshot::channel();
    // A separate thread, because our own stderr may block.
    thread::spawn(move || sender.send(forward_stderr(stderr)));
    let checkpoints = pipe::Receiver::from_owned_fd(checkpoints.into())?;
    let (end, ended) = oneshot::channel();
    let forwarded = tokio::spawn(checkpoint_pipe::forward(checkpoints, monitor.events.clone(), ended));

    let mut tree = ProcessTree::new(Pid::from_raw(child.id().cast_signed()), policy);
    let Some(exit) = monitor.watch(&mut tree, deadline).await else { return Ok(()) };
    let is_normal_exit = !tree.was_signalled() && matches!(exit.cause, Cause::ExitCode(0 | TRY_LATER));
    let _ = end.send(is_normal_exit);
    forwarded.await?;
    // The pipe is closed by now, unless the command passed it to another process.
    let last_line = timeout(LINGER, last_line).await.map(Result::unwrap_or_default).unwrap_or_default();
    monitor.events.send(&Event::Ended { exit, last_line }).await;
    Ok(())
}

/// Copies the command's stderr to ours, and returns its last line.
fn forward_stderr(mut stderr: impl Read) -> Option<String> {
    let mut last = LastLines::new(1);
    let mut buffer = vec![0; 8 * 1024];
    loop {
        match stderr.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => return last.finish().pop(),
            Ok(length) => {
                last.push(&buffer[..length]);
                let _ = io::stderr().write_all(&buffer[..length]);
            }
        }
    }
}

/// Becomes the command, or reports the failure on file descriptor 3.
pub(super) fn exec_command(line: &[OsString]) -> io::Error {
    let error = exec(line);
    let message = format!("{error}\n");
    let three = std::fs::OpenOptions::new().write(true).open("/dev/fd/3");
    if three.and_then(|mut three| three.write_all(&[NOT_STARTED, message.as_bytes()].concat())).is_ok() {
        // Exit silently, because `gossipctl work` prints the error.
        std::process::exit(1);
    }
    error
}
