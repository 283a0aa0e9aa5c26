//! The command line of `maelstrom_gossip`. It runs a node on stdin and stdout, or prints the report of a run.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{Parser, Subcommand};
use gossip_core::mutants::Planted;
use gossip_edn::Validity;

use crate::launcher::empty_value;
use crate::report::{Bounds, Report, RunSettings};
use crate::{Node, Settings, gossip};

/// A Maelstrom node for all supported workloads. It detects the workload from the requests.
#[derive(Debug, Parser)]
#[command(name = "maelstrom_gossip", version)]
struct Options {
    /// The shortest time between two gossip pushes of a node, in milliseconds [default: 300].
    #[arg(long, global = true, env = "GOSSIP_BATCH_MS")]
    #[arg(value_parser = clap::value_parser!(u64).range(0..=60_000))]
    batch_ms: Option<u64>,
    /// Enable this planted bug in gossip.
    #[cfg(feature = "mutants")]
    #[arg(long, env = "GOSSIP_MUTANT", value_name = "NAME", value_parser = parse_mutant, hide = true)]
    mutant: Option<Planted>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the MAELSTROM REPORT of a run. Exits with 0 if it is valid, 1 if invalid, 2 if unknown, 255 if unreadable.
    Report {
        /// The results folder, for example `store/latest`.
        folder: PathBuf,
        /// The run's name in the report. Defaults to its workload.
        #[arg(long)]
        name: Option<String>,
        /// The name of a fault that was injected from outside Maelstrom.
        #[arg(long)]
        nemesis: Option<String>,
        /// Require a network partition. A run without one gets the verdict unknown.
        #[arg(long)]
        partition: bool,
        /// The latency between servers, in milliseconds, if the run's log does not record it.
        #[arg(long)]
        latency_ms: Option<u64>,
        /// The maximum number of server messages per operation (inclusive).
        #[arg(long)]
        messages: Option<f64>,
        /// The limit on server messages per operation (exclusive).
        #[arg(long)]
        messages_below: Option<f64>,
        /// Divide the messages by at least this many operations, so that a slow machine does not fail their bound.
        #[arg(long, default_value_t = 0)]
        least_operations: u64,
        /// The limit on the median time until a value is stable, in milliseconds (exclusive).
        #[arg(long)]
        median_ms: Option<f64>,
        /// Every value must become stable in less than this many milliseconds.
        #[arg(long)]
        max_ms: Option<f64>,
        /// The command that reproduces the run. Printed if the run does not pass.
        #[arg(long)]
        command: Option<String>,
        /// Also write the result to this file, as JSON.
        #[arg(long, value_name = "FILE")]
        result_file: Option<PathBuf>,
    },
}

#[cfg(feature = "mutants")]
fn parse_mutant(name: &str) -> Result<Planted, &'static str> {
    Planted::named(name).ok_or("no planted bug has this name")
}

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    let options: Options = gossip_flags::parse(std::env::args_os()).unwrap_or_else(|error| error.exit());
    let batch = options.batch_ms.map(Duration::from_millis);
    #[cfg(feature = "mutants")]
    let planted = options.mutant.unwrap_or_default();
    #[cfg(not(feature = "mutants"))]
    let planted = Planted::NONE;

    match options.command {
        Some(Command::Report {
            folder,
            name,
            nemesis,
            partition,
            latency_ms,
            messages,
            messages_below,
            least_operations,
            median_ms,
            max_ms,
            command,
            result_file,
        }) => {
            let bounds = Bounds { messages, messages_below, least_operations, median_ms, max_ms };
            let latency = latency_ms.map(Duration::from_millis);
            report(
                &folder,
                RunSettings { bounds, name, nemesis, partition, latency, batch, command },
                result_file.as_deref(),
            )
        }
        None => run(batch.unwrap_or(gossip::defaults().push_interval), planted),
    }
}

fn run(batch: Duration, planted: Planted) -> ExitCode {
    let incarnation = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |age| age.as_millis() as u64);
    let empty_value = empty_value().unwrap_or_else(|| 0.into());
    match crate::run(Node::new(Settings { batch, incarnation, empty_value, planted })) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("maelstrom_gossip: {e}");
            ExitCode::FAILURE
        }
    }
}

fn report(folder: &Path, settings: RunSettings, result_file: Option<&Path>) -> ExitCode {
    match Report::read(folder, settings) {
        Ok(report) => {
            // A closed pipe does not change the verdict.
            let _ = write!(std::io::stdout(), "{report}");
            if let Some(file) = result_file
                && let Err(error) = std::fs::write(file, format!("{:#}\n", report.to_json()))
            {
                eprintln!("maelstrom_gossip: --result-file {}: {error}", file.display());
                return ExitCode::from(if report.verdict == Validity::False { 1 } else { 255 });
            }
            ExitCode::from(report.verdict.exit_code())
        }
        Err(e) => {
            eprintln!("maelstrom_gossip: {e}");
            ExitCode::from(255)
        }
    }
}
