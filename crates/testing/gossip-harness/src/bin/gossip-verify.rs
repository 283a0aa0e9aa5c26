//! The entry point of `gossip-verify`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use clap::error::ErrorKind;
use gossip_harness::cli::{self, Cli};
use gossip_testkit::exit::{BAD_ARGUMENTS, CRASH};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// A history consists of many small values, which mimalloc allocates faster than the system allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Raises the limit on open files, because a thousand workers and their proxies exceed the default.
/// The nodes inherit it.
fn allow_many_files() {
    if let Ok((_, most)) = getrlimit(Resource::RLIMIT_NOFILE) {
        // The default limit is enough for most runs.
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
    // The panic message is already on stderr. Scripts must not mistake the exit code for a verdict.
    catch_unwind(AssertUnwindSafe(|| cli::run_to_end(cli))).unwrap_or(CRASH).into()
}
