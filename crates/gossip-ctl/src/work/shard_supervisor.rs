//! The supervisor of the command for a shard, or for an item of a pool. It also forwards the command's checkpoints and stderr.
//!
//! If the supervisor is killed, the kernel kills the command.

use std::ffi::OsString;
use std::io::{self, PipeReader, PipeWriter, Read, Write as _};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::thread;

use nix::unistd::Pid;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::exec::exec;
use super::last_lines::LastLines;
use super::messages::{Deadline, Event, Sender};
use super::process_tree::{self, LINGER, Monitor, ProcessTree, Role};

/// The supervisor's first argument. The deadline and the role as JSON, and the command follow.
pub(super) const SUPERVISE: &str = "supervise-command";

/// The first argument of the process that executes the command. The supervisor's process id and the command follow.
pub(super) const EXEC: &str = "exec-command";

/// A key has at most 4 KiB, and twice that in hexadecimal.
const MAX_LINE: usize = 16 * 1024;

/// The prefix of the line that reports a failed `exec` on file descriptor 3.
const NOT_STARTED: &[u8] = b"\0not started ";

/// Returns when the command and all its descendants have exited.
pub(super) fn supervise(line: &[OsString]) -> io::Result<()> {
    let [settings, command @ ..] = line else { return Err(io::Error::other("no command")) };
    let (deadline, role) = serde_json::from_slice(settings.as_encoded_bytes())?;
    // Do this before any other file is opened, so that the pipe gets file descriptor 3.
    let (checkpoints, three) = third_descriptor()?;
    process_tree::supervise(async |monitor| run(monitor, deadline, role, command, checkpoints, three).await)
}

/// A pipe whose writing end is file descriptor 3, which the command inherits.
pub(super) fn third_descriptor() -> io::Result<(PipeReader, OwnedFd)> {
    // The caller's shell may have left descriptor 3 open.
    let _ = nix::unistd::close(3);
    let (reader, writer): (PipeReader, PipeWriter) = io::pipe()?;
    let moved = reader.try_clone()?;
    drop(reader);
    let three = nix::unistd::dup(writer.as_fd())?;
    if three.as_raw_fd() != 3 {
        return Err(io::Error::other(format!("file descriptor 3 is taken, got {}", three.as_raw_fd())));
    }
    Ok((moved, three))
}

async fn run(
    mut monitor: Monitor,
    deadline: Deadline,
    role: Role,
    command: &[OsString],
    checkpoints: PipeReader,
    three: OwnedFd,
) -> io::Result<()> {
    #[allow(clippy::zombie_processes, reason = "the monitor reaps the child")]
    let mut child = Command::new("/proc/self/exe")
        .arg(EXEC)
        .arg(std::process::id().to_string())
        .args(command)
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()?;
    drop(three);
    let stderr = child.stderr.take().ok_or_else(|| io::Error::other("no stderr"))?;
    let (sender, last_line) = oneshot::channel();
    // A separate thread, because our own stderr may block.
    thread::spawn(move || sender.send(forward_stderr(stderr)));
    let checkpoints = pipe::Receiver::from_owned_fd(checkpoints.into())?;
    let forwarded = tokio::spawn(forward_checkpoints(checkpoints, monitor.events.clone()));

    let mut tree = ProcessTree::new(Pid::from_raw(child.id().cast_signed()), role);
    let Some(exit) = monitor.watch(&mut tree, deadline).await else { return Ok(()) };
    // The pipes are closed by now, unless the command passed them to another process.
    let last_line = timeout(LINGER, last_line).await.map(Result::unwrap_or_default).unwrap_or_default();
    let is_forwarded = match timeout(LINGER, forwarded).await {
        Ok(has_started) => has_started.unwrap_or_default(),
        Err(_) => !exit.daemons.is_empty(),
    };
    if is_forwarded {
        monitor.events.send(&Event::Ended { exit, last_line }).await;
    }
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

/// Forwards what the command writes to file descriptor 3, until the pipe closes. Returns whether it was started.
async fn forward_checkpoints(mut checkpoints: pipe::Receiver, events: Sender) -> bool {
    let mut line = Vec::new();
    let mut buffer = vec![0; 8 * 1024];
    let mut is_open = true;
    while is_open {
        let length = checkpoints.read(&mut buffer).await.unwrap_or_default();
        is_open = length > 0;
        // The last line needs no line break.
        let chunk = if is_open { &buffer[..length] } else { &b"\n"[..] };
        for (at, part) in chunk.split(|byte| *byte == b'\n').enumerate() {
            if at > 0 && !line.is_empty() {
                let event = parse_line(&line);
                events.send(&event).await;
                if matches!(event, Event::NotStarted { .. }) {
                    return false;
                }
                line.clear();
            }
            let space = MAX_LINE - line.len();
            line.extend_from_slice(&part[..part.len().min(space)]);
        }
    }
    true
}

fn parse_line(line: &[u8]) -> Event {
    if let Some(message) = line.strip_prefix(NOT_STARTED) {
        return Event::NotStarted { message: String::from_utf8_lossy(message).into_owned(), is_permanent: true };
    }
    // A text key is taken literally, even if it starts with 0x.
    let key = match line.strip_prefix(b"checkpoint-hex ") {
        Some(digits) => hex::decode(digits).ok(),
        None => line.strip_prefix(b"checkpoint ").map(<[u8]>::to_vec),
    };
    let key = key.filter(|key| !key.is_empty() && line.len() < MAX_LINE);
    key.map_or_else(
        || Event::Unreadable(String::from_utf8_lossy(&line[..line.len().min(200)]).into_owned()),
        Event::Checkpoint,
    )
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoint_lines_are_parsed() {
        assert_eq!(parse_line(b"checkpoint a b "), Event::Checkpoint(b"a b ".to_vec()));
        assert_eq!(parse_line(b"checkpoint \xff"), Event::Checkpoint(vec![0xff]));
        assert_eq!(
            parse_line(b"checkpoint 0x00ff"),
            Event::Checkpoint(b"0x00ff".to_vec()),
            "a file may have this name"
        );
        assert_eq!(parse_line(b"checkpoint-hex 00ff"), Event::Checkpoint(vec![0, 0xff]));
        for wrong in
            [&b"checkpoint"[..], b"checkpoint ", b"checkpoint-hex 0", b"checkpoint-hex ", b"done", b"Checkpoint a"]
        {
            assert!(matches!(parse_line(wrong), Event::Unreadable(_)), "{wrong:?}");
        }
        assert!(matches!(parse_line(&[&b"checkpoint "[..], &[b'a'; MAX_LINE]].concat()), Event::Unreadable(_)));
    }
}
