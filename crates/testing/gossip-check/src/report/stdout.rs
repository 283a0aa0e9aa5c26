//! Standard output of the tools that print verdicts.
//!
//! `println!` panics when a reader such as `head` closes the pipe.
//! The tool must keep running, so that its exit code still reports the verdict.

use std::fmt::Display;
use std::io::{ErrorKind, Write, stdout};

use super::stderr;

/// Prints a line.
pub fn line(line: impl Display) {
    text(format_args!("{line}\n"));
}

/// Prints `text` as it is.
pub fn text(text: impl Display) {
    let mut out = stdout().lock();
    match write!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            stderr::line(format_args!("cannot write to standard output: {error}"));
        }
        _ => {}
    }
}
