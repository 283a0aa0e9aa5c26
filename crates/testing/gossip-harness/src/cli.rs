//! The command line of `gossip-verify`.

mod jepsen_options;
mod list;
mod machine;
mod many;
mod mutants;
pub mod options;
mod repeat;
mod shrink;
mod signals;
mod stored;

use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand};
use gossip_check::history::Value;
use gossip_check::judge::{Options, Validity, check_file};
use gossip_check::report::{RunInfo, stderr, stdout, text};
use gossip_testkit::exit::CRASH;
use gossip_testkit::record::store::Unwritable;
use gossip_testkit::rng::Stream;
use gossip_testkit::shell::quoted;
use tokio::sync::watch;

use self::many::AllArgs;
use self::mutants::MutantArgs;
use self::options::{RunArgs, Spec};
use self::shrink::ShrinkArgs;
use self::signals::stop_signal;
use self::stored::ServeArgs;
use crate::exit::refuse;
use crate::jepsen::disk::{self, DiskCommand};
use crate::jepsen::{self, catalog};
use crate::load::scan;
use crate::run::progress::Progress;
use crate::run::runner::{self, Outcome, Run};

/// Clap wraps this text, so each line of an example must fit in 80 columns.
const EXIT_CODES: &str = "Exit codes: 0 PASS, 1 FAIL, 2 UNKNOWN, 254 bad arguments, 255 the harness crashed.

Examples:
  gossip-verify test --workload lease-exclusivity --nemesis pause-random-node
  gossip-verify test --workload full-lifecycle --nemesis combined --nodes 5 \\
    --time-limit 120 --test-seed 1774
  gossip-verify test-all --time-limit 20 --jobs 2
  gossip-verify analyze store/latest
  gossip-verify check store/latest/history.edn";

/// Run real nodes under load and faults, and check the recorded history.
#[derive(Debug, Parser)]
#[command(name = "gossip-verify", version, after_help = EXIT_CODES)]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands of `gossip-verify`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run one workload under one nemesis and check the history
    Test {
        #[command(flatten)]
        run: RunArgs,
        /// Run the same seed this many times, and report how many runs failed
        #[arg(long, value_name = "N", conflicts_with = "test_count", value_parser = clap::value_parser!(u32).range(1..))]
        repeat: Option<u32>,
    },
    /// Run the whole matrix of workloads and nemeses, or a part of it
    TestAll(AllArgs),
    /// Check a stored local or Jepsen run again, and rewrite its reports
    Analyze {
        /// For example store/latest
        #[arg(default_value = "store/latest")]
        folder: PathBuf,
    },
    /// Find the shortest time, fewest workers and fewest faults with which a run still fails
    Shrink(ShrinkArgs),
    /// Serve the stored reports over HTTP
    Serve(ServeArgs),
    /// Check that every planted bug is caught; needs a build with the feature `mutants`
    Mutants(MutantArgs),
    /// Check a history file from the simulator, Jepsen or a local run
    Check {
        /// For example store/latest/history.edn
        file: PathBuf,
        /// Also check G2: each gossip metadata update must reach all connected nodes within this many seconds
        #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
        gossip_bound: Option<u32>,
    },
    /// Print the fault schedule for these options
    Plan(RunArgs),
    /// Check a Jepsen run, and write its reports
    Judge {
        /// The run's folder, with its history.edn and run.edn
        folder: PathBuf,
    },
    /// Measure CPU starvation during a Jepsen run, until standard input ends
    #[command(hide = true)]
    Monitor {
        /// The run's folder
        folder: PathBuf,
    },
    /// Check the samples of a Jepsen run's quiet phase
    #[command(hide = true)]
    Quiet {
        /// The run's quiet.edn
        file: PathBuf,
    },
    /// Inject disk faults on a Jepsen node
    #[command(hide = true, subcommand)]
    Disk(DiskCommand),
    /// Generate files to scan on a Jepsen node, and print the expected findings
    #[command(hide = true)]
    Plant {
        /// The folder for the files and their rules
        folder: PathBuf,
        #[arg(long)]
        scan: String,
        #[arg(long)]
        seed: u64,
    },
    /// Print a scan's report and its uncommitted pages
    #[command(hide = true)]
    Scanned {
        /// The results folder
        results: PathBuf,
        #[arg(long)]
        scan: String,
        #[arg(long, value_delimiter = ',', required = true)]
        cluster: Vec<String>,
    },
    /// List workloads and nemeses; their descriptions go to standard error
    List,
    /// Print the nemeses, faults and workloads as one EDN map
    Catalog,
    /// Write the service's protobuf FileDescriptorSet, with its imports
    Contract {
        /// The file to write
        file: PathBuf,
    },
}

/// Runs a command and returns the exit code.
pub fn run_to_end(cli: Cli) -> u8 {
    match tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build() {
        Ok(runtime) => runtime.block_on(run(cli)),
        Err(error) => {
            stderr::line(format_args!("gossip-verify: cannot start the runtime: {error}"));
            CRASH
        }
    }
}

async fn run(cli: Cli) -> u8 {
    let done = match cli.command {
        Command::Test { run, repeat } => test(&run, repeat).await,
        Command::TestAll(args) => many::all(&args).await,
        Command::Analyze { folder } => stored::analyze(&folder),
        Command::Shrink(args) => shrink::run(&args).await,
        Command::Serve(args) => stored::serve(&args).await,
        Command::Mutants(args) => mutants::planted(&args).await,
        Command::Check { file, gossip_bound } => Ok(check(&file, gossip_bound)),
        Command::Plan(args) => Ok(args.spec().map_or_else(|line| refuse(&line), |spec| jepsen::plan(&spec))),
        Command::Judge { folder } => jepsen::judge(&folder),
        Command::Monitor { folder } => jepsen::monitor(&folder),
        Command::Quiet { file } => jepsen::check_quiet(&file),
        Command::Disk(command) => disk::run(command).map(print),
        Command::Plant { folder, scan, seed } => scan::plant(&folder, &scan, seed).map(print),
        Command::Scanned { results, scan, cluster } => scan::outcome(&cluster, &scan, &results).await.map(print),
        Command::List => Ok(list::run()),
        Command::Catalog => Ok(print(catalog::catalog())),
        Command::Contract { file } => Ok(catalog::contract(&file)),
    };
    done.unwrap_or_else(|error| {
        if error.is::<Unwritable>() {
            return refuse(&format!("{error:#}"));
        }
        stderr::line(format_args!("gossip-verify: {error:#}"));
        CRASH
    })
}

fn print(value: Value) -> u8 {
    stdout::line(value);
    0
}

async fn test(args: &RunArgs, repeat: Option<u32>) -> anyhow::Result<u8> {
    let first = match args.spec().and_then(|spec| spec.probe().map(|()| spec)) {
        Ok(spec) => spec,
        Err(line) => return Ok(refuse(&line)),
    };
    let stop = stop_signal()?;
    if let Some(times) = repeat {
        return repeat::run(&first, times, stop).await;
    }
    let mut seeds = Stream::new(first.seed, "further runs");
    let mut worst = Validity::True;
    for number in 0..args.test_count {
        let seed = if number == 0 { first.seed } else { seeds.below(1 << 31) };
        let outcome = one(Spec { seed, ..first.clone() }, stop.clone(), &Progress::new()).await?;
        print_outcome(&outcome);
        worst = Validity::merge([worst, outcome.result.verdict]);
        if worst != Validity::True || *stop.borrow() {
            break;
        }
    }
    Ok(worst.exit_code())
}

/// Prints the verdict first, so that a storage error cannot suppress it.
fn print_outcome(outcome: &Outcome) {
    stdout::text(&outcome.report);
    stdout::line(format_args!("\nResults: {}", outcome.folder.display()));
    for line in &outcome.unwritten {
        stderr::line(format_args!("gossip-verify: failed to save: {line}"));
    }
}

async fn one(spec: Spec, stop: watch::Receiver<bool>, progress: &Progress) -> anyhow::Result<Outcome> {
    let workload = spec.workload.name();
    let nemesis = spec.nemesis.name();
    let seed = spec.seed;
    let run = Run::new(spec);
    progress.print(&format!("{workload} under {nemesis}, seed {seed}, schedule {}", run.digest()));
    run.execute(stop, progress).await
}

fn check(file: &Path, gossip_bound: Option<u32>) -> u8 {
    let gossip_bound_ns = gossip_bound.map(|seconds| i64::from(seconds) * 1_000_000_000);
    let truncated = runner::is_unfinished(file);
    match check_file(file, &Options { gossip_bound_ns, truncated, ..Options::default() }) {
        Ok((ops, verdict)) => {
            let span = ops.last().map_or(0, |op| op.time).saturating_sub(ops.first().map_or(0, |op| op.time));
            let info = RunInfo {
                title: "JEPSEN REPORT".into(),
                tier: None,
                workload: file.display().to_string(),
                nemesis: "as recorded".into(),
                nodes: Vec::new(),
                duration_s: span as f64 / 1e9,
                concurrency: 0,
                seed: 0,
                schedule_digest: String::new(),
                repro: repro(file, gossip_bound),
                build: None,
                folder: None,
                stored: false,
            };
            stdout::text(text(&info, &verdict, &ops));
            verdict.validity.exit_code()
        }
        Err(error) => refuse(&error.to_string()),
    }
}

fn repro(file: &Path, gossip_bound: Option<u32>) -> String {
    let bound = gossip_bound.map(|seconds| format!("--gossip-bound {seconds} ")).unwrap_or_default();
    format!("{} check {bound}{}", gossip_flags::invocation("gossip-verify"), quoted(file))
}
