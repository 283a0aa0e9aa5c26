//! Standard error of the tools that print verdicts.
//!
//! `eprintln!` panics if the terminal is gone or the disk is full. That must not end a run.

use std::fmt::Display;
use std::io::{Write, stderr};

/// Prints a line, and ignores write errors.
pub fn line(line: impl Display) {
    let _ = writeln!(stderr().lock(), "{line}");
}
