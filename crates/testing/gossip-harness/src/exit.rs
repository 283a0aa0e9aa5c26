//! How `gossip-verify` refuses a command line.

use gossip_check::report::stderr;
use gossip_testkit::exit::BAD_ARGUMENTS;

/// Reports a bad argument, and returns its exit code.
pub(crate) fn refuse(line: &str) -> u8 {
    stderr::line(format_args!("gossip-verify: {line}"));
    BAD_ARGUMENTS
}
