//! Runs many seeds on all cores, each in a process of its own.

use std::num::NonZeroUsize;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use clap::{Args, value_parser};
use gossip_check::report::stdout;

use crate::inputs::Inputs;
use crate::report::{Summary, UNKNOWN, VIOLATION};
use crate::world::findings::Coverage;

#[derive(Args, Debug)]
pub(crate) struct SweepArgs {
    /// The first seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of seeds, instead of a time limit
    #[arg(long, conflicts_with = "seconds", value_parser = value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// The time limit
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// The number of seeds that run at once [default: one for each core]
    #[arg(long, value_parser = value_parser!(u16).range(1..=1_024))]
    jobs: Option<u16>,
    /// Continue after a seed has failed
    #[arg(long)]
    keep_going: bool,
}

#[derive(Default)]
struct Progress {
    started: u64,
    /// The exit code of each seed that did not pass.
    failures: Vec<u8>,
    coverage: Coverage,
}

struct Sweep<'a> {
    args: &'a SweepArgs,
    inputs: &'a Inputs,
    store: &'a Path,
    begun: Instant,
    progress: Mutex<Progress>,
}

/// Returns the exit code.
pub(crate) fn sweep(args: &SweepArgs, inputs: &Inputs, store: &Path) -> u8 {
    let sweep = Sweep { args, inputs, store, begun: Instant::now(), progress: Mutex::default() };
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    std::thread::scope(|scope| {
        for _ in 0..args.jobs.map_or(cores, usize::from) {
            scope.spawn(|| std::iter::from_fn(|| sweep.next_seed()).for_each(|seed| sweep.run(seed)));
        }
    });
    sweep.conclude()
}

impl Sweep<'_> {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().expect("no thread of the sweep panics")
    }

    fn next_seed(&self) -> Option<u64> {
        let mut progress = self.progress();
        let has_time = self.begun.elapsed().as_secs() < self.args.seconds || progress.started == 0;
        let has_more = self.args.seeds.map_or(has_time, |seeds| progress.started < seeds);
        if !has_more || !(progress.failures.is_empty() || self.args.keep_going) {
            return None;
        }
        let seed = self.args.seed.wrapping_add(progress.started);
        progress.started += 1;
        Some(seed)
    }

    fn run(&self, seed: u64) {
        let (summary, messages) = self.run_process(seed).unwrap_or_else(|error| {
            let unexplained = vec![format!("seed {seed} has no result: {error:#}")];
            (Summary { unexplained, ..Summary::default() }, String::new())
        });
        let mut progress = self.progress();
        if summary.exit_code() != 0 {
            progress.failures.push(summary.exit_code());
            stdout::text(summary.describe(&self.inputs.command(seed)) + &messages);
        }
        for (event, count) in summary.coverage {
            *progress.coverage.entry(event).or_default() += count;
        }
    }

    /// Returns the summary, and the standard error of the process.
    fn run_process(&self, seed: u64) -> anyhow::Result<(Summary, String)> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["replay", "--summary", "--seed", &seed.to_string()]).args(&self.inputs.arguments);
        let output = command.env("GOSSIP_STORE", self.store).output()?;
        let messages = String::from_utf8_lossy(&output.stderr).into_owned();
        match serde_json::from_slice(&output.stdout) {
            Ok(summary) => Ok((summary, messages)),
            Err(_) => anyhow::bail!("{}\n{}", output.status, messages.trim_end()),
        }
    }

    fn conclude(&self) -> u8 {
        let Progress { started, failures, coverage } = &*self.progress();
        let seeds = format!("{started} seeds from {}", self.args.seed);
        if !failures.is_empty() {
            stdout::line(format_args!("{} of {seeds} did not pass", failures.len()));
            return if failures.contains(&VIOLATION) { VIOLATION } else { UNKNOWN };
        }
        coverage.iter().for_each(|(event, count)| stdout::line(format_args!("{count:>9} {event}")));
        // A given schedule, a single node or one kind of seed cannot reach every event.
        let reaches_all = self.inputs.schedule.is_none() && self.inputs.nodes != Some(1) && !self.inputs.lifecycle;
        let is_required = |event: &str| reaches_all || event.starts_with("faults") || event.starts_with("lifecycle");
        if let Some((event, _)) = coverage.iter().find(|(event, count)| **count == 0 && is_required(event)) {
            stdout::line(format_args!("UNKNOWN {seeds} had no event `{event}`; run more seeds"));
            return UNKNOWN;
        }
        stdout::line(format_args!("no violation in {seeds}"));
        if self.inputs.schedule.is_some() {
            stdout::line("This was a search under the run's faults. It does not show that the run was correct.");
        }
        0
    }
}
