//! Holds the stdout or stderr of one command.

use std::io::{self, Read, Seek, SeekFrom, Write};

use tempfile::SpooledTempFile;

use crate::work::last_lines::LastLines;

/// More output than this goes to a temporary file.
const IN_MEMORY: usize = 1 << 20;

/// How many lines of stderr a failure records, and how far from the end they are searched.
const TAIL_LINES: usize = 5;
const TAIL_BYTES: u64 = 16 * 1024;

#[derive(Debug)]
pub(super) struct Captured {
    bytes: SpooledTempFile,
    length: u64,
}

impl Captured {
    pub(super) fn new() -> Self {
        Captured { bytes: SpooledTempFile::new(IN_MEMORY), length: 0 }
    }

    pub(super) fn length(&self) -> u64 {
        self.length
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

    /// Passes all bytes to `write`, in chunks.
    pub(super) fn copy_to(mut self, mut write: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        self.bytes.rewind()?;
        let mut chunk = vec![0; self.length.min(IN_MEMORY as u64) as usize];
        loop {
            match self.bytes.read(&mut chunk)? {
                0 => return Ok(()),
                length => write(&chunk[..length])?,
            }
        }
    }
}
