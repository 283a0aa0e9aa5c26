//! The entry point of `gossipctl`. The program itself is the crate `gossip-ctl`.

fn main() -> std::process::ExitCode {
    gossip_flags::record_commit!();
    gossip_ctl::main()
}
