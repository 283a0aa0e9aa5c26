//! The entry point of `gossip-bench`.

use std::process::ExitCode;

/// The same allocator as in `gossip-sim` and `gossip-verify`, whose code is measured in this process.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    gossip_flags::record_commit!();
    gossip_bench::main()
}
