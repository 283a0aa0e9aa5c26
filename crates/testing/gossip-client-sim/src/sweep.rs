//! Runs many seeds, each in a process of its own.

use std::ops::ControlFlow;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::Result;
use clap::Args;
use gossip_check::judge::Validity;
use gossip_check::report::stdout;
use gossip_testkit::sweep::{Results, Sweep, SweepResult};

use crate::inputs::Inputs;
use crate::report::Summary;
use crate::world::findings::Coverage;

#[derive(Args, Debug)]
pub(crate) struct SweepArgs {
    #[command(flatten)]
    sweep: Sweep,
    /// Continue after a seed has failed
    #[arg(long)]
    keep_going: bool,
}

pub(crate) fn sweep(args: &SweepArgs, inputs: &Inputs, store: &Path) -> Validity {
    let begun = Instant::now();
    let mut coverage = Coverage::default();
    let mut failures = Vec::new();
    let run = |seed| {
        run_process(seed, inputs, store).unwrap_or_else(|error| {
            let unexplained = vec![format!("seed {seed} has no result: {error:#}")];
            (Summary { unexplained, ..Summary::default() }, String::new())
        })
    };
    let seeds = args.sweep.run(run, |seed, (summary, messages)| {
        for (event, count) in &summary.coverage {
            *coverage.entry(event.clone()).or_default() += count;
        }
        if summary.verdict() == Validity::True {
            return ControlFlow::Continue(());
        }
        stdout::text(summary.describe(&inputs.command(seed)) + &messages);
        failures.push((seed, summary));
        if args.keep_going { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });

    let mut result = SweepResult {
        level: "client".into(),
        verdict: Validity::True,
        first_seed: args.sweep.seed,
        seeds,
        applies: None,
        seconds: begun.elapsed().as_secs_f64(),
        unreached: Vec::new(),
        reasons: Vec::new(),
        replay: None,
    };
    let swept = format!("{seeds} seeds from {}", args.sweep.seed);
    let first_violation = failures.iter().find(|(_, summary)| summary.verdict() == Validity::False);
    if let Some((seed, summary)) = first_violation.or(failures.first()) {
        stdout::line(format_args!("{} of {swept} did not pass", failures.len()));
        result.verdict = summary.verdict();
        result.reasons = [&summary.violations[..], &summary.unexplained].concat();
        result.replay = Some(inputs.command(*seed));
    } else {
        coverage.iter().for_each(|(event, count)| stdout::line(format_args!("{count:>9} {event}")));
        result.unreached = unreached(&coverage, inputs);
        if let Some(event) = result.unreached.first() {
            stdout::line(format_args!("{swept} had no event `{event}`; run more seeds"));
            result.verdict = Validity::Unknown;
        } else if inputs.schedule.is_some() {
            stdout::line(format_args!("This was a search of {swept} under the run's faults."));
            stdout::line("It does not show that the run was correct.");
        } else {
            stdout::line(swept);
        }
    }

    let verdict = result.verdict;
    match (Results { levels: vec![result] }).write() {
        Ok(()) => verdict,
        Err(error) => {
            eprintln!("error: {error:#}");
            verdict.max(Validity::Unknown)
        }
    }
}

/// Returns the summary, and the standard error of the process.
fn run_process(seed: u64, inputs: &Inputs, store: &Path) -> Result<(Summary, String)> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["replay", "--summary", "--seed", &seed.to_string()]).args(&inputs.arguments);
    let output = command.env("GOSSIP_STORE", store).output()?;
    let messages = String::from_utf8_lossy(&output.stderr).into_owned();
    match serde_json::from_slice(&output.stdout) {
        Ok(summary) => Ok((summary, messages)),
        Err(_) => anyhow::bail!("{}\n{}", output.status, messages.trim_end()),
    }
}

/// The required events that never occurred.
fn unreached(coverage: &Coverage, inputs: &Inputs) -> Vec<String> {
    // A given schedule, a single node or one kind of seed cannot reach every event.
    let reaches_all = inputs.schedule.is_none() && inputs.nodes != Some(1) && !inputs.lifecycle;
    let is_required = |event: &str| reaches_all || event.starts_with("faults") || event.starts_with("lifecycle");
    let missing = coverage.iter().filter(|(event, count)| **count == 0 && is_required(event));
    missing.map(|(event, _)| event.to_string()).collect()
}
