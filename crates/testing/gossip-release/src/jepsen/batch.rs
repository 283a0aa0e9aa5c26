//! A JVM that executes Jepsen commands one after another, on one cluster of containers: `bin/run batch`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{CLUSTER_VARIABLE, PROGRAM};
use crate::process::{self, Exit};

/// Why a batch did not print the expected line. It cannot be used any further.
#[derive(Clone, Copy, Debug)]
pub(super) enum Lost {
    Ended(Exit),
    TimedOut,
}

/// A running batch. Dropping it ends the JVM.
#[derive(Debug)]
pub(super) struct Batch {
    child: Child,
    /// The lines of stdout and stderr.
    output: Receiver<Vec<u8>>,
    /// The time that the script gets to end, before each stronger signal.
    grace: Duration,
}

impl Batch {
    /// Starts the cluster's containers and the JVM in the background.
    pub(super) fn start(cluster: u64, grace: Duration) -> Result<Batch> {
        let (reader, writer) = io::pipe()?;
        // It stays in this process group, so that Ctrl-C reaches it.
        let child = process::command(PROGRAM)
            .arg("batch")
            .env(CLUSTER_VARIABLE, cluster.to_string())
            .env("GOSSIP_BIN_DIR", crate::programs::BUILT)
            .env_remove("JEPSEN_WITHIN")
            .stdin(Stdio::piped())
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .spawn()
            .with_context(|| format!("starting {PROGRAM}"))?;

        let (lines, output) = mpsc::channel();
        thread::spawn(move || {
            BufReader::new(reader).split(b'\n').map_while(Result::ok).try_for_each(|line| lines.send(line))
        });
        Ok(Batch { child, output, grace })
    }

    /// Waits until Jepsen is loaded.
    pub(super) fn await_ready(&mut self, log: &mut File, within: Duration) -> Result<(), Lost> {
        self.await_line(log, within, |line| (line == "batch: ready").then_some(()))
    }

    /// Executes a command, whose words must not contain whitespace. Returns its exit code.
    pub(super) fn execute(&mut self, command: &str, log: &mut File, within: Duration) -> Result<Exit, Lost> {
        if let Some(input) = &mut self.child.stdin {
            // If the batch has ended, its output shows that.
            let _ = input.write_all(format!("{command}\n").as_bytes());
        }
        self.await_line(log, within, |line| Some(Exit(Some(line.strip_prefix("batch: exit ")?.parse().ok()?))))
    }

    /// Copies the output to `log`, up to the first line that `parse` accepts.
    fn await_line<T>(&mut self, log: &mut File, within: Duration, parse: fn(&str) -> Option<T>) -> Result<T, Lost> {
        let deadline = Instant::now() + within;
        while let Some(left) = deadline.checked_duration_since(Instant::now()) {
            match self.output.recv_timeout(left) {
                Ok(line) => {
                    let line = String::from_utf8_lossy(&line);
                    // A full disk must not block the run: its verdict is not in the log.
                    let _ = log.write_all(format!("{line}\n").as_bytes());
                    if let Some(parsed) = parse(&line) {
                        return Ok(parsed);
                    }
                }
                Err(RecvTimeoutError::Disconnected) => return Err(Lost::Ended(self.end())),
                Err(RecvTimeoutError::Timeout) => break,
            }
        }

        self.signal(Signal::SIGTERM);
        self.end();
        Err(Lost::TimedOut)
    }

    /// Closes the input, which ends an idle batch. After SIGTERM, the script stops the JVM in its container.
    fn end(&mut self) -> Exit {
        drop(self.child.stdin.take());
        for signal in [Signal::SIGTERM, Signal::SIGKILL] {
            let deadline = Instant::now() + self.grace;
            while self.is_running() && Instant::now() < deadline {
                thread::sleep(Duration::from_millis(20));
            }
            self.signal(signal);
        }
        Exit(self.child.wait().ok().and_then(|status| status.code()))
    }

    fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    fn signal(&mut self, signal: Signal) {
        if self.is_running() {
            // This fails only if the process has just ended.
            let _ = kill(Pid::from_raw(self.child.id() as i32), signal);
        }
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.end();
    }
}
