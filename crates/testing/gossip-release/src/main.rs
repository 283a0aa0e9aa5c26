//! The entry point of `gossip-release`.

use std::process::ExitCode;

fn main() -> ExitCode {
    gossip_flags::record_commit!();
    gossip_release::main()
}
