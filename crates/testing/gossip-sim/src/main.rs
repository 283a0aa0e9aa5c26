//! The entry point of `gossip-sim`.

use std::process::ExitCode;

/// A sweep spends a fifth of its time allocating short-lived values. mimalloc does that faster than the system
/// allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    gossip_flags::record_commit!();
    gossip_sim::cli::main()
}
