//! The exit codes of the test programs that are not verdicts.

/// The exit code for bad arguments, the same as Jepsen's.
pub const BAD_ARGUMENTS: u8 = 254;
/// The exit code for a crash of the test program.
pub const CRASH: u8 = 255;
