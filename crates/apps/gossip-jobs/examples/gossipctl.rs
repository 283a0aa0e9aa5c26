//! `gossipctl` without the server's dependencies: `cargo install --path crates/apps/gossip-jobs --example gossipctl`.
//!
//! It is an example target because `gossip-worker` already has a binary with this name,
//! and a workspace cannot have two.

fn main() -> std::process::ExitCode {
    gossip_flags::record_commit!();
    gossip_jobs::main()
}
