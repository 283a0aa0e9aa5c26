//! Holds a command's output until it exits, and then writes it in one piece, so that parallel commands do not interleave.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use gossip_common::write::write_all;
use tempfile::SpooledTempFile;
use tokio::task::spawn_blocking;

use crate::work::last_lines::LastLines;

/// More output than this goes to a temporary file.
const IN_MEMORY: usize = 1 << 20;

/// How many lines of stderr a failure records, and how far from the end they are searched.
const TAIL_LINES: usize = 5;
const TAIL_BYTES: u64 = 16 * 1024;

/// The captured stdout or stderr of one command.
#[derive(Debug)]
pub(super) struct Captured {
    bytes: SpooledTempFile,
    length: u64,
}

impl Captured {
    pub(super) fn new() -> Self {
        Captured { bytes: SpooledTempFile::new(IN_MEMORY), length: 0 }
    }

    pub(super) fn push(&mut self, chunk: &[u8]) -> io::Result<()> {
        self.length += chunk.len() as u64;
        let context = |error: io::Error| {
            io::Error::other(format!("cannot write the command's output to a temporary file: {error}"))
        };
        self.bytes.write_all(chunk).map_err(context)
    }

    pub(super) fn last_lines(&mut self) -> Vec<String> {
        let mut tail = Vec::new();
        let start = SeekFrom::Start(self.length.saturating_sub(TAIL_BYTES));
        // These lines are only diagnostics, so read errors are ignored.
        let _ = self.bytes.seek(start).and_then(|_| self.bytes.read_to_end(&mut tail));
        let mut lines = LastLines::new(TAIL_LINES);
        lines.push(&tail);
        lines.finish()
    }

    fn write_to(mut self, mut out: &File) -> io::Result<()> {
        self.bytes.rewind()?;
        let mut chunk = vec![0; self.length.min(IN_MEMORY as u64) as usize];
        loop {
            match self.bytes.read(&mut chunk)? {
                0 => return Ok(()),
                length => write_all(&mut out, &mut &chunk[..length])?,
            }
        }
    }
}

/// This process's stdout and stderr. Writes run on other threads, so a slow reader does not delay lease renewals.
#[derive(Clone, Debug)]
pub(super) struct Output(Arc<Streams>);

#[derive(Debug)]
struct Streams {
    stdout: File,
    stderr: File,
    writing: Mutex<()>,
    is_regular_file: bool,
    has_written: AtomicBool,
}

impl Output {
    pub(super) fn new() -> io::Result<Output> {
        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        Ok(Output(Arc::new(Streams {
            is_regular_file: stdout.metadata()?.is_file(),
            stdout,
            stderr: io::stderr().as_fd().try_clone_to_owned()?.into(),
            writing: Mutex::new(()),
            has_written: AtomicBool::new(false),
        })))
    }

    /// The stdout of a failed command goes to stderr, so that stdout has only complete results. Errors on stderr are ignored.
    pub(super) async fn write(&self, stdout: Captured, stderr: Captured, has_succeeded: bool) -> io::Result<()> {
        if stdout.length == 0 && stderr.length == 0 {
            return Ok(());
        }
        let streams = self.0.clone();
        let write = move || {
            let _writing = streams.writing.lock().unwrap_or_else(PoisonError::into_inner);
            if has_succeeded {
                streams.has_written.fetch_or(stdout.length > 0, Ordering::Relaxed);
                stdout.write_to(&streams.stdout)?;
            } else {
                let _ = stdout.write_to(&streams.stderr);
            }
            let _ = stderr.write_to(&streams.stderr);
            Ok(())
        };
        spawn_blocking(write).await?
    }

    /// Makes stdout durable if it is a file. Call it before progress is saved.
    pub(super) async fn sync(&self) -> io::Result<()> {
        if !self.0.is_regular_file || !self.0.has_written.load(Ordering::Relaxed) {
            return Ok(());
        }
        let streams = self.0.clone();
        match spawn_blocking(move || streams.stdout.sync_data()).await? {
            // Some file systems do not support syncing.
            Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
            outcome => outcome,
        }
    }
}
