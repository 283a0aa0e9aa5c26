//! The command line of `maelstrom_gossip`: a node on stdin and stdout with its log on stderr, or the report of a run.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::{Parser, Subcommand};

use crate::launcher::nothing_added;
use crate::report::{Bounds, Circumstances, Report, Verdict};
use crate::{Node, Settings};

/// A Maelstrom node for every workload that the core can serve; it learns from the requests which one it is.
#[derive(Debug, Parser)]
#[command(name = "maelstrom_gossip", version)]
struct Options {
    /// Milliseconds for which a broadcast value, an element or a delta is held on its way, so that others can join it [default: 300].
    #[arg(long, global = true, env = "GOSSIP_BATCH_MS")]
    #[arg(value_parser = clap::value_parser!(u64).range(0..=60_000))]
    batch_ms: Option<u64>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the MAELSTROM REPORT of a run. Exits 0 if it was valid, 1 if not, 2 if unknown, 255 if it cannot be read.
    Report {
        /// The results folder, for example `store/latest`.
        folder: PathBuf,
        /// What to call the run; its workload if not given.
        #[arg(long)]
        name: Option<String>,
        /// What was done to the nodes from outside Maelstrom.
        #[arg(long)]
        nemesis: Option<String>,
        /// Maelstrom was to cut the network: a run in which it did not is unknown.
        #[arg(long)]
        partition: bool,
        /// The latency between servers, in milliseconds, where the run's own log does not say it.
        #[arg(long)]
        latency_ms: Option<u64>,
        /// Most messages between servers for each operation.
        #[arg(long)]
        messages: Option<f64>,
        /// Messages between servers for each operation must be fewer than this.
        #[arg(long)]
        messages_below: Option<f64>,
        /// The median of the milliseconds until a value is stable must be below this.
        #[arg(long)]
        median_ms: Option<f64>,
        /// Every value must be stable in fewer milliseconds than this.
        #[arg(long)]
        max_ms: Option<f64>,
        /// The line that repeats the run, printed if it failed.
        #[arg(long)]
        command: Option<String>,
        /// Also write the result to this file, as JSON.
        #[arg(long, value_name = "FILE")]
        result_file: Option<PathBuf>,
    },
}

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    let options: Options = gossip_flags::parse(std::env::args_os()).unwrap_or_else(|error| error.exit());
    let batch = options.batch_ms.map(Duration::from_millis);
    match options.command {
        Some(Command::Report {
            folder,
            name,
            nemesis,
            partition,
            latency_ms,
            messages,
            messages_below,
            median_ms,
            max_ms,
            command,
            result_file,
        }) => {
            let bounds = Bounds { messages, messages_below, median_ms, max_ms };
            let latency = latency_ms.map(Duration::from_millis);
            report(
                &folder,
                Circumstances { bounds, name, nemesis, partition, latency, batch, command },
                result_file.as_deref(),
            )
        }
        None => run(batch.unwrap_or(Duration::from_millis(300))),
    }
}

fn run(batch: Duration) -> ExitCode {
    let life = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |age| age.as_millis() as u64);
    let nothing_added = nothing_added().unwrap_or_else(|| 0.into());
    match crate::run(Node::new(Settings { batch, life, nothing_added })) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("maelstrom_gossip: {e}");
            ExitCode::FAILURE
        }
    }
}

fn report(folder: &Path, circumstances: Circumstances, result_file: Option<&Path>) -> ExitCode {
    match Report::read(folder, circumstances) {
        Ok(report) => {
            // A closed pipe does not change the verdict.
            let _ = write!(std::io::stdout(), "{report}");
            if let Some(file) = result_file
                && let Err(error) = std::fs::write(file, format!("{:#}\n", report.to_json()))
            {
                eprintln!("maelstrom_gossip: --result-file {}: {error}", file.display());
                return ExitCode::from(if report.verdict == Verdict::Fail { 1 } else { 255 });
            }
            match report.verdict {
                Verdict::Pass => ExitCode::SUCCESS,
                Verdict::Fail => ExitCode::from(1),
                Verdict::Unknown => ExitCode::from(2),
            }
        }
        Err(e) => {
            eprintln!("maelstrom_gossip: {e}");
            ExitCode::from(255)
        }
    }
}
