//! Connects a [`Node`] to stdin, stdout, stderr and the clock.

use std::io::{self, BufRead, Write};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use gossip_core::time::Time;

use super::node::Node;

/// Why the node stopped before the end of its input.
#[derive(Debug, thiserror::Error)]
pub enum Stopped {
    /// Reading stdin or writing stdout failed.
    #[error(transparent)]
    Pipe(#[from] io::Error),
    /// The node had a fatal error.
    #[error("{0}")]
    Node(String),
}

/// Runs `node` until stdin ends.
///
/// # Errors
/// An I/O error, or a fatal error of the node.
pub fn run(mut node: Node) -> Result<(), Stopped> {
    log_line(format_args!("process {}", std::process::id()));
    log_line(format_args!("batch {} ms", node.settings().batch.as_millis()));
    let start = Instant::now();
    let lines = read_lines();
    let mut stdout = io::BufWriter::new(io::stdout().lock());
    loop {
        let now = Time::ZERO + start.elapsed();
        match next(&lines, node.deadline() - now) {
            Ok(line) => node.line(Time::ZERO + start.elapsed(), &line?),
            Err(RecvTimeoutError::Timeout) => node.wake(Time::ZERO + start.elapsed()),
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        while let Some(envelope) = node.poll() {
            serde_json::to_writer(&mut stdout, &envelope).map_err(io::Error::from)?;
            stdout.write_all(b"\n")?;
        }
        stdout.flush()?;
        for line in node.take_log() {
            log_line(format_args!("{line}"));
        }
        if let Some(line) = node.failed() {
            return Err(Stopped::Node(line.to_owned()));
        }
    }
}

/// Logs a message to stderr, and ignores write errors.
fn log_line(line: std::fmt::Arguments<'_>) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// The next line. Returns [`RecvTimeoutError::Timeout`] if a timer is due, even if lines are waiting.
fn next(lines: &Receiver<io::Result<Vec<u8>>>, within: Duration) -> Result<io::Result<Vec<u8>>, RecvTimeoutError> {
    if within.is_zero() {
        return Err(RecvTimeoutError::Timeout);
    }
    lines.recv_timeout(within.min(Duration::from_secs(3600)))
}

/// Reads lines as bytes, so that invalid UTF-8 is logged by the node and does not stop the reader.
fn read_lines() -> Receiver<io::Result<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        for line in io::stdin().lock().split(b'\n') {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    receiver
}
