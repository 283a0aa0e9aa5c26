//! Writes the commands' output to this process's streams or to the result file. A command's output
//! is written in one piece, or with `--live` in whole lines, so that parallel commands do not interleave.

use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_common::write::write_all;
use tokio::task::spawn_blocking;

use super::capture::Captured;
use crate::args::Work;
use crate::results::{Origin, ResultWriter};
use crate::work::worker::{ERASE_LINE, HAS_PROGRESS_LINE};

/// Live output without a line break is written when it reaches this length.
const MAX_LINE: usize = 64 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stream {
    Stdout,
    Stderr,
}

/// Writes run on other threads, so a slow reader does not delay lease renewals.
#[derive(Clone, Debug)]
pub(super) struct Output(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    streams: Mutex<Streams>,
    results: Option<ResultWriter>,
    /// A second handle of stdout, if it is a regular file.
    file: Option<File>,
    has_written: AtomicBool,
    /// The kernel reports lost data only once, so a failed sync must make all later ones fail.
    has_sync_failed: Mutex<bool>,
    is_stdout_live: bool,
    is_stderr_live: bool,
    can_show_progress: bool,
}

#[derive(Debug)]
struct Streams {
    stdout: File,
    stderr: File,
    is_stdout_terminal: bool,
    /// Whether the terminal's last line is incomplete output, which a progress line would overwrite.
    is_mid_line: bool,
    has_progress_ended: bool,
}

impl Streams {
    /// Errors on stderr are ignored.
    fn write(&mut self, stream: Stream, mut bytes: &[u8]) -> io::Result<()> {
        if stream == Stream::Stderr || self.is_stdout_terminal {
            self.erase_progress();
            self.is_mid_line = !bytes.ends_with(b"\n");
        }
        match stream {
            Stream::Stdout => write_all(&mut self.stdout, &mut bytes),
            Stream::Stderr => write_all(&mut self.stderr, &mut bytes).or(Ok(())),
        }
    }

    fn erase_progress(&mut self) {
        if HAS_PROGRESS_LINE.swap(false, Ordering::Relaxed) {
            let _ = write_all(&mut self.stderr, &mut ERASE_LINE.as_bytes());
        }
    }
}

impl Shared {
    fn streams(&self) -> MutexGuard<'_, Streams> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, stdout: Captured, stderr: Captured, success: Option<Origin>) -> io::Result<()> {
        let mut streams = self.streams();
        match (success, &self.results) {
            (Some(origin), Some(results)) => results.append(&origin, stdout.length(), |write| stdout.copy_to(write))?,
            _ if self.is_stdout_live => {}
            (Some(_), None) => {
                self.has_written.fetch_or(stdout.length() > 0, Ordering::Relaxed);
                stdout.copy_to(|chunk| streams.write(Stream::Stdout, chunk))?;
            }
            (None, _) => drop(stdout.copy_to(|chunk| streams.write(Stream::Stderr, chunk))),
        }
        if !self.is_stderr_live {
            let _ = stderr.copy_to(|chunk| streams.write(Stream::Stderr, chunk));
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut has_failed = self.has_sync_failed.lock().unwrap_or_else(PoisonError::into_inner);
        if std::mem::replace(&mut *has_failed, true) {
            return Err(io::Error::other("an earlier write has failed"));
        }
        self.results.as_ref().map_or(Ok(()), ResultWriter::sync)?;
        match self.file.as_ref().filter(|_| self.has_written.load(Ordering::Relaxed)).map(File::sync_data) {
            // Some file systems do not support syncing.
            Some(Err(error)) if !matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
                return Err(error);
            }
            _ => *has_failed = false,
        }
        Ok(())
    }
}

impl Output {
    pub(super) fn new(args: &Work, results: Option<ResultWriter>) -> io::Result<Output> {
        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let kind = stdout.metadata()?.file_type();
        Ok(Output(Arc::new(Shared {
            results,
            file: kind.is_file().then(|| stdout.try_clone()).transpose()?,
            has_written: AtomicBool::new(false),
            has_sync_failed: Mutex::new(false),
            // A persistent command's result comes with its answer.
            // Its output belongs to no item, so it is not buffered.
            is_stdout_live: args.live && !args.persistent,
            is_stderr_live: args.live || args.persistent,
            // The reader of a pipe may write to the terminal too.
            can_show_progress: io::stderr().is_terminal() && !kind.is_fifo(),
            streams: Mutex::new(Streams {
                is_stdout_terminal: stdout.is_terminal(),
                stdout,
                stderr: io::stderr().as_fd().try_clone_to_owned()?.into(),
                is_mid_line: false,
                has_progress_ended: false,
            }),
        })))
    }

    pub(super) fn results(&self) -> Option<&ResultWriter> {
        self.0.results.as_ref()
    }

    /// Writes what a command has printed, unless it was live. `success` is `None` for a failed command.
    /// Its stdout goes to stderr, so that stdout has only complete results.
    pub(super) async fn write(&self, stdout: Captured, stderr: Captured, success: Option<Origin>) -> io::Result<()> {
        if stdout.length() == 0 && stderr.length() == 0 && self.0.results.is_none() {
            return Ok(());
        }
        let shared = self.0.clone();
        spawn_blocking(move || shared.write(stdout, stderr, success)).await?
    }

    /// Makes the results durable, and stdout if it is a file. Call it before progress is saved.
    pub(super) async fn sync(&self) -> io::Result<()> {
        if self.0.results.is_none() && (self.0.file.is_none() || !self.0.has_written.load(Ordering::Relaxed)) {
            return Ok(());
        }
        let shared = self.0.clone();
        spawn_blocking(move || shared.sync()).await?
    }

    pub(super) fn collector(&self, stream: Stream) -> Collector<'_> {
        let is_live = if stream == Stream::Stdout { self.0.is_stdout_live } else { self.0.is_stderr_live };
        Collector { output: self, stream, captured: Captured::new(), unwritten: is_live.then(Vec::new) }
    }

    pub(super) fn can_show_progress(&self) -> bool {
        self.0.can_show_progress
    }

    /// Replaces the progress line, and leaves the cursor at its start.
    pub(super) async fn show_progress(&self, text: String) {
        let shared = self.0.clone();
        let show = move || {
            let mut streams = shared.streams();
            if !streams.is_mid_line && !streams.has_progress_ended {
                HAS_PROGRESS_LINE.store(true, Ordering::Relaxed);
                // Wrapping is turned off, so that a narrow terminal cuts the line.
                let line = format!("{ERASE_LINE}\x1b[?7l{text}\x1b[?7h\r");
                let _ = write_all(&mut streams.stderr, &mut line.as_bytes());
            }
        };
        let _ = spawn_blocking(show).await;
    }

    pub(super) async fn end_progress(&self) {
        if self.0.can_show_progress {
            let shared = self.0.clone();
            let end = move || {
                let mut streams = shared.streams();
                streams.has_progress_ended = true;
                streams.erase_progress();
            };
            let _ = spawn_blocking(end).await;
        }
    }
}

/// Captures one stream of one command. If the stream is live, it also writes each complete line.
#[derive(Debug)]
pub(super) struct Collector<'a> {
    output: &'a Output,
    stream: Stream,
    captured: Captured,
    /// The incomplete last line of a live stream.
    unwritten: Option<Vec<u8>>,
}

impl Collector<'_> {
    pub(super) async fn push(&mut self, chunk: &[u8]) -> io::Result<()> {
        self.captured.push(chunk)?;
        let Some(unwritten) = &mut self.unwritten else { return Ok(()) };
        unwritten.extend_from_slice(chunk);
        // A progress bar ends its lines with a carriage return.
        let length = match unwritten.iter().rposition(|byte| matches!(byte, b'\n' | b'\r')) {
            Some(last) => last + 1,
            None if unwritten.len() >= MAX_LINE => unwritten.len(),
            None => 0,
        };
        let lines = unwritten.drain(..length).collect();
        self.write(lines).await
    }

    pub(super) async fn finish(mut self) -> io::Result<Captured> {
        let rest = self.unwritten.take().unwrap_or_default();
        self.write(rest).await.map(|()| self.captured)
    }

    async fn write(&self, bytes: Vec<u8>) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        let (shared, stream) = (self.output.0.clone(), self.stream);
        shared.has_written.fetch_or(stream == Stream::Stdout, Ordering::Relaxed);
        let written = spawn_blocking(move || shared.streams().write(stream, &bytes)).await?;
        written.map_err(|error| io::Error::other(format!("cannot write its output: {error}")))
    }
}
