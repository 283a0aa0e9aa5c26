//! The local-cluster tier's program.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use clap::error::ErrorKind;
use gossip_harness::cli::{self, BAD_ARGUMENTS, CRASH, Cli};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// A history is many small values: this one is faster at them than the system's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A thousand workers and their proxies need more files than shells allow at first. The nodes inherit it.
fn allow_many_files() {
    if let Ok((_, most)) = getrlimit(Resource::RLIMIT_NOFILE) {
        // Fewer do for most runs.
        let _ = setrlimit(Resource::RLIMIT_NOFILE, most, most);
    }
}

fn main() -> ExitCode {
    gossip_flags::record_commit!();
    let cli = match gossip_flags::parse::<Cli>(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => {
            let asked = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
            // Printing fails if the terminal is gone.
            let _ = error.print();
            return if asked { ExitCode::SUCCESS } else { BAD_ARGUMENTS.into() };
        }
    };
    allow_many_files();
    // A panic has said what it is on stderr; a script must not take its exit code for a verdict.
    catch_unwind(AssertUnwindSafe(|| cli::run_to_end(cli))).unwrap_or(CRASH).into()
}
