//! A Maelstrom node. The program itself is the crate `gossip-maelstrom`.

use std::process::ExitCode;

fn main() -> ExitCode {
    gossip_flags::record_commit!();
    gossip_maelstrom::cli::main()
}
