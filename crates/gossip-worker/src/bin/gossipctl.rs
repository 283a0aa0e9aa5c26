//! The entry point of `gossipctl`. The crate `gossip-jobs` composes it from its own subcommands and those of
//! `gossip-ctl`.

fn main() -> std::process::ExitCode {
    gossip_flags::record_commit!();
    gossip_jobs::main()
}
