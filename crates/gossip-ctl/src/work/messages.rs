//! What `gossipctl work` and its supervisor say to each other: one JSON value a line.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

/// To the supervisor. The end of the stream means that `gossipctl` is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Order {
    /// The lease may be believed until this moment, in nanoseconds of the clock of leases. Nothing of the command may run then.
    Until(u64),
    /// Pass this signal on.
    Signal(i32),
}

/// From the supervisor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum News {
    /// The command runs. This is the number of its process group.
    Started(i32),
    /// The command has processed everything up to this key.
    Checkpoint(Vec<u8>),
    /// A line that says something else.
    Unreadable(String),
    /// The command could not be started.
    NotStarted(String),
    /// Nothing of the command runs any more.
    Ended {
        /// `None`: a signal ended it.
        code: Option<i32>,
        /// The last line of its standard error, or how it ended if there is none.
        reason: String,
        /// It was ended because its time was over.
        expired: bool,
    },
}

pub(super) fn incoming(stream: OwnedReadHalf) -> Incoming {
    Incoming(BufReader::new(stream).lines())
}

#[derive(Debug)]
pub(super) struct Incoming(Lines<BufReader<OwnedReadHalf>>);

impl Incoming {
    /// The next message; `None` when the other side is gone. Cancel-safe.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> Option<T> {
        let line = self.0.next_line().await.ok()??;
        serde_json::from_str(&line).ok()
    }
}

/// Ignores write errors. We notice that the other process is gone when its own stream ends.
pub(super) async fn send(stream: &mut OwnedWriteHalf, message: &impl Serialize) {
    if let Ok(mut line) = serde_json::to_string(message) {
        line.push('\n');
        let _ = stream.write_all(line.as_bytes()).await;
    }
}
