//! The program behind `tools/nightly`, `tools/signoff` and `tools/jepsen-mutants`. It runs in the root of a checkout.
//!
//! Every verdict comes from a result file and an exit code, never from a log or a report.

mod checkout;
mod comparison;
mod counts;
mod environment;
mod jepsen;
mod jepsen_mutants;
mod nightly;
mod parts;
mod plan;
mod pool;
mod process;
mod programs;
mod results;
mod rows;
mod settings;
mod signoff;
mod suite;

use std::process::ExitCode;

use clap::Parser;
use gossip_check::judge::Validity;
use gossip_check::report::stderr;
use gossip_testkit::exit::{BAD_ARGUMENTS, CRASH};

use crate::settings::BadInput;

/// Run the parts of a night or sign-off, and aggregate their results.
#[derive(Debug, Parser)]
#[command(name = "gossip-release", version = gossip_flags::version::text())]
enum Cli {
    /// Run one night's tests, with seeds derived from one printed master seed
    #[command(after_help = include_str!("nightly-help.txt"))]
    Nightly(nightly::Args),
    /// Write the document that approves a release
    Signoff(signoff::Args),
    /// Check that the Jepsen tier catches every planted bug
    JepsenMutants {
        /// Only these bugs
        names: Vec<String>,
    },
}

fn run(cli: Cli) -> anyhow::Result<Validity> {
    match cli {
        Cli::Nightly(args) => nightly::command(args),
        Cli::Signoff(args) => signoff::command(args),
        Cli::JepsenMutants { names } => jepsen_mutants::command(&names),
    }
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            // Printing fails if the terminal is closed.
            let _ = error.print();
            return if error.use_stderr() { BAD_ARGUMENTS.into() } else { ExitCode::SUCCESS };
        }
    };
    ExitCode::from(match run(cli) {
        Ok(verdict) => verdict.exit_code(),
        Err(error) => {
            stderr::line(format_args!("gossip-release: {error:#}"));
            if error.is::<BadInput>() { BAD_ARGUMENTS } else { CRASH }
        }
    })
}
