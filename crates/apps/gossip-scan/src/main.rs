//! The entry point of `gossip-scan`.

use std::process::ExitCode;

fn main() -> ExitCode {
    gossip_flags::record_commit!();
    gossip_scan::cli::main()
}
