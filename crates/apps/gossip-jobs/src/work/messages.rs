//! The protocol between `gossipctl work` and a supervisor: one JSON value per line, over a socket.

use std::ffi::OsString;
use std::io;
use std::os::unix::net::UnixStream as StdStream;
use std::sync::Arc;
use std::time::Duration;

use gossip_common::job::Cause;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::Mutex;

/// The deadline by which a command must exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Deadline {
    /// The time until which the lease can be relied on, in nanoseconds of the client's clock.
    pub(super) until: u64,
    /// How long before the deadline the command gets SIGTERM. SIGKILL follows after four fifths of this time.
    pub(super) notice: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Invocation {
    pub(super) command: Vec<OsString>,
    /// A variable without a value is removed.
    pub(super) variables: Vec<(String, Option<OsString>)>,
}

/// A message to the supervisor. The end of the stream means that `gossipctl` has exited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Request {
    /// Run a command. It is not on the supervisor's command line, where `pkill -f` would find it.
    Run(Invocation, Deadline),
    /// Start a persistent command.
    Start(Invocation),
    /// Write this line to the persistent command, and read its answer.
    Ask(String, Deadline),
    /// Close the persistent command's stdin, and wait for it to exit.
    Close(Deadline),
    /// A new [`Deadline::until`].
    Until(u64),
    /// Forward this signal to the command.
    Signal(i32),
    /// The terminal has sent this signal to the command.
    Typed(i32),
}

/// A message from the supervisor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Event {
    /// The command has processed everything up to this key.
    Checkpoint(Vec<u8>),
    /// A line on file descriptor 3 that is not a checkpoint.
    Unreadable(String),
    /// The command could not be started. `is_permanent` means that no other arguments would help.
    NotStarted { message: String, is_permanent: bool },
    /// A message for the user about the command's processes.
    Notice(String),
    /// Why a pool's item does not restart, although its command has exited.
    Delayed(String),
    /// A line from a persistent command.
    Answer(String),
    /// A persistent command that has answered before has exited without reading the request.
    Unread(Exit),
    /// The command and its descendants have exited.
    Ended {
        exit: Exit,
        /// For a shard's command, the last line of its stderr.
        last_line: Option<String>,
    },
}

/// How a command ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Exit {
    pub(super) cause: Cause,
    /// Whether the command was stopped because its lease deadline was near.
    pub(super) expired: bool,
    /// The ids of the daemons that it has left running. If there are any, the supervisor must not be used again.
    pub(super) daemons: Vec<i32>,
}

pub(super) fn open(socket: StdStream) -> io::Result<(Receiver, Sender)> {
    socket.set_nonblocking(true)?;
    let (reader, writer) = UnixStream::from_std(socket)?.into_split();
    Ok((Receiver(BufReader::new(reader).lines()), Sender(Arc::new(Mutex::new(writer)))))
}

#[derive(Debug)]
pub(super) struct Receiver(Lines<BufReader<OwnedReadHalf>>);

impl Receiver {
    /// The next message, or `None` when the other process has exited. Cancel-safe.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> Option<T> {
        let line = self.0.next_line().await.ok()??;
        serde_json::from_str(&line).ok()
    }
}

#[derive(Clone, Debug)]
pub(super) struct Sender(Arc<Mutex<OwnedWriteHalf>>);

impl Sender {
    /// Ignores write errors. The receiver notices when the other process has exited.
    pub(super) async fn send(&self, message: &impl Serialize) {
        if let Ok(mut line) = serde_json::to_string(message) {
            line.push('\n');
            let _ = self.0.lock().await.write_all(line.as_bytes()).await;
        }
    }

    /// Sends an event in the background. A paused `gossipctl` must not keep the supervisor from its deadline.
    pub(super) fn notify(&self, event: Event) {
        let sender = self.clone();
        tokio::spawn(async move { sender.send(&event).await });
    }
}
