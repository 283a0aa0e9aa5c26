//! The exit codes of `gossip-verify` that are not verdicts.

use gossip_check::report::stderr;

/// The exit code for bad arguments, the same as Jepsen's.
pub const BAD_ARGUMENTS: u8 = 254;
/// The exit code for a crash of the harness.
pub const CRASH: u8 = 255;

/// Reports a bad argument, and returns its exit code.
pub(crate) fn refuse(line: &str) -> u8 {
    stderr::line(format_args!("gossip-verify: {line}"));
    BAD_ARGUMENTS
}
