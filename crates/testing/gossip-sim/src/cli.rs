//! `gossip-sim`: runs seeds in a simulated cluster.
//!
//! `sweep` also writes its result as JSON if the environment variable `SIM_RESULT_FILE` is set to a file path.

mod args;

use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context;
use args::{Action, Cli, Lengths, MachineArgs, RunArgs, SweepArgs};
use gossip_check::report::stdout;
use serde_json::json;

use crate::faults::options::Level;
use crate::invariants::Violation;
use crate::machine;
use crate::reach::JUDGED;
use crate::run::{Outcome, Plan, commit, run};
use crate::shrink::shrink;
use crate::sweep::{LevelResult, Limit, Requirements, has_liveness_phase, mixed, sweep, table, verdict as verdict_on};

const BAD_ARGUMENTS: u8 = 254;
const UNKNOWN: u8 = 2;
const VIOLATION: u8 = 1;

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let cli = match Cli::read() {
        Ok(cli) => cli,
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { ExitCode::from(BAD_ARGUMENTS) } else { ExitCode::SUCCESS };
        }
    };
    if !matches!(cli.command, Action::Machine(_)) {
        crate::run::quiet_panics();
    }
    let result = match &cli.command {
        Action::Run(args) => args.plan(false).and_then(|plan| run_seed(&plan, args)),
        Action::Replay(args) => args.plan(true).and_then(|plan| run_seed(&plan, args)),
        Action::Sweep(args) => sweep_all(args),
        Action::Shrink(args) => args.plan(false).map(|plan| shrink_one(&plan)),
        Action::Meta(args) => args.run.plan(true).map(|plan| meta(&plan, args.times)),
        Action::Machine(args) => sweep_machine(args),
    };
    match result {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            eprintln!("gossip-sim: {error:#}");
            ExitCode::from(BAD_ARGUMENTS)
        }
    }
}

/// Prints the violated rule, the run's inputs and the command that reproduces it.
fn print_violation(plan: &Plan, violation: &Violation) {
    stdout::line(format_args!("VIOLATION {violation}"));
    stdout::line(format_args!("  seed {}  level {}  commit {}", plan.seed, plan.level, commit()));
    stdout::line(format_args!("  {plan}"));
}

fn run_seed(plan: &Plan, args: &RunArgs) -> anyhow::Result<u8> {
    // The file is created first, so that a wrong path fails before the run.
    let create = |path: &Path| fs::File::create(path).with_context(|| format!("cannot write {}", path.display()));
    let file = args.history.as_deref().map(create).transpose()?;

    let started = Instant::now();
    let outcome = run(plan);
    let elapsed = started.elapsed();

    stdout::text(&outcome.trace);
    let stats = outcome.stats;
    stdout::line(format_args!(
        "seed {}  level {}  {:.3} s simulated, {} events, {} operations, {} applies, {} terms  digest {:016x}",
        plan.seed,
        plan.level,
        stats.simulated as f64 / 1e9,
        stats.events,
        stats.operations,
        stats.applies,
        stats.terms,
        outcome.digest
    ));
    let counts: Vec<String> = JUDGED.iter().zip(outcome.judged).map(|(id, count)| format!("{id} {count}")).collect();
    stdout::line(format_args!("state comparisons {}, history checks {}", stats.compared, counts.join("  ")));

    // The timing goes to stderr, so that stdout is deterministic.
    eprintln!(
        "{:.3} ms, {:.0} x real time",
        elapsed.as_secs_f64() * 1e3,
        stats.simulated as f64 / 1e9 / elapsed.as_secs_f64()
    );

    let code = verdict(plan, &outcome);
    let written = file.map(|file| gossip_check::history::write(file, &outcome.history)).transpose();
    keep_violation(code, written.map(drop).context("cannot write the history"))
}

/// Returns the exit code for a violation even if a file could not be written.
fn keep_violation(code: u8, written: anyhow::Result<()>) -> anyhow::Result<u8> {
    match written {
        Err(error) if code == VIOLATION => {
            eprintln!("gossip-sim: {error:#}");
            Ok(code)
        }
        written => written.map(|()| code),
    }
}

fn verdict(plan: &Plan, outcome: &Outcome) -> u8 {
    match &outcome.violation {
        Some(violation) => {
            print_violation(plan, violation);
            VIOLATION
        }
        None if outcome.is_empty(plan) => {
            stdout::line("UNKNOWN there was nothing to check");
            UNKNOWN
        }
        None => match &outcome.undecided {
            Some(why) => {
                stdout::line(format_args!("UNKNOWN the history checker could not decide: {why}"));
                UNKNOWN
            }
            None => {
                stdout::line("no violation");
                0
            }
        },
    }
}

fn sweep_all(args: &SweepArgs) -> anyhow::Result<u8> {
    let levels = if args.swarm { vec![Level::Swarm] } else { args.levels.clone() };
    let share = Duration::from_secs(args.seconds) / u32::try_from(levels.len().max(1))?;
    let limit = args.seeds.map_or(Limit::Time(share), Limit::Seeds);
    let mut results = Vec::new();
    let planted = args.planted()?;
    let requirements = Requirements { coverage: !args.any_coverage && !args.liveness, judged: !args.unjudged };
    // Fail early if the file cannot be written, and replace the result of an earlier sweep.
    write_result(&results, args.seed, requirements)?;
    for level in levels {
        let result = sweep(level, args.seed, limit, |seed| {
            let length = if let Lengths::All(length) = args.length { length } else { mixed(seed) };
            let mut plan = Plan::new(seed, level, length);
            plan.nodes = args.nodes.map(|nodes| nodes as usize);
            plan.planted = planted;
            plan.judged = !args.unjudged;
            // This selects both short and normal runs: see `mixed`.
            plan.scan = args.scan || matches!(seed % 8, 3 | 4);
            plan.liveness = args.liveness || has_liveness_phase(seed);
            plan
        });
        stdout::line(summary(&result, args.seed));
        result.failures.iter().for_each(|(plan, violation)| print_violation(plan, violation));
        result.unknown.iter().for_each(|(plan, why)| stdout::line(format_args!("UNKNOWN {why}\n  {plan}")));
        results.push(result);
    }
    stdout::line(table(&results));
    keep_violation(print_sweep_verdict(&results, requirements), write_result(&results, args.seed, requirements))
}

/// Writes the file specified by `SIM_RESULT_FILE`, if any.
fn write_result(results: &[LevelResult], first_seed: u64, requirements: Requirements) -> anyhow::Result<()> {
    let Some(file) = std::env::var_os("SIM_RESULT_FILE").filter(|file| !file.is_empty()) else { return Ok(()) };
    let level = |level: &LevelResult| {
        let (verdict, messages) = verdict_on(std::slice::from_ref(level), requirements);
        let failures = level.failures.iter().map(|(plan, violation)| format!("seed {}: {violation}", plan.seed));
        json!({
            "level": level.level.to_string(), "verdict": verdict, "first_seed": first_seed, "seeds": level.seeds,
            "applies": level.applies, "seconds": level.elapsed.as_secs_f64(), "unreached": level.coverage.missing(level.level),
            "reasons": failures.chain(messages).collect::<Vec<_>>(),
        })
    };
    let result = json!({ "levels": results.iter().map(level).collect::<Vec<_>>() });
    fs::write(&file, format!("{result:#}\n")).with_context(|| format!("SIM_RESULT_FILE={}", file.display()))
}

fn summary(result: &LevelResult, first: u64) -> String {
    let seconds = result.elapsed.as_secs_f64();
    format!(
        "level {}: seeds {first}..{}  {} failed, {} undecided  {:.0} seeds/s  {:.0} x real time  {} operations, {} applies checked  {seconds:.1} s",
        result.level,
        first.wrapping_add(result.seeds),
        result.failed,
        result.undecided,
        result.seeds as f64 / seconds,
        result.simulated.as_secs_f64() / seconds,
        result.operations,
        result.applies,
    )
}

fn print_sweep_verdict(results: &[LevelResult], requirements: Requirements) -> u8 {
    let (verdict, messages) = verdict_on(results, requirements);
    messages.iter().for_each(stdout::line);
    verdict.exit_code()
}

/// Runs seeds on the state machine alone, until one fails.
fn sweep_machine(args: &MachineArgs) -> anyhow::Result<u8> {
    let planted = args.planted()?;
    let seeds = if args.replay { Some(1) } else { args.seeds };
    let started = Instant::now();
    let mut report = machine::Report { trace: args.replay.then(String::new), ..machine::Report::default() };

    let mut done = 0;
    while seeds.map_or_else(|| started.elapsed().as_secs() < args.seconds, |seeds| done < seeds) {
        let seed = args.seed.wrapping_add(done);
        let plan = machine::Plan { seed, operations: args.operations, is_thorough: args.thorough, planted };
        let checked = machine::run(&plan, &mut report);
        report.trace.iter().for_each(stdout::text);
        if let Err(violation) = checked {
            let thorough = if args.thorough { " --thorough" } else { "" };
            let mutant = args.mutant.as_ref().map(|name| format!(" --mutant {name}")).unwrap_or_default();
            let operations = args.operations;
            stdout::line(format_args!("VIOLATION {violation}\n  seed {seed}  commit {}", commit()));
            stdout::line(format_args!(
                "  {} machine --replay --seed {seed} --operations {operations}{thorough}{mutant}",
                gossip_flags::invocation("gossip-sim")
            ));
            return Ok(VIOLATION);
        }
        done += 1;
    }

    eprintln!("{:.0} seeds/s", done as f64 / started.elapsed().as_secs_f64());
    let missing = report.missing();
    if !args.replay && !missing.is_empty() {
        stdout::line(format_args!("UNKNOWN these outcomes never occurred: {}", missing.join(", ")));
        return Ok(UNKNOWN);
    }

    let operations: u64 = report.outcomes.values().sum();
    stdout::line(format_args!("no violation in {done} seeds from {}, with {operations} operations", args.seed));
    Ok(0)
}

fn shrink_one(plan: &Plan) -> u8 {
    match shrink(plan) {
        Some((smaller, violation)) => {
            print_violation(&smaller, &violation);
            VIOLATION
        }
        None => {
            stdout::line("no violation: nothing to shrink");
            0
        }
    }
}

fn meta(plan: &Plan, times: u32) -> u8 {
    let first = run(plan);
    stdout::line(format_args!("digest {:016x}, {} bytes of trace", first.digest, first.trace.len()));
    for _ in 1..times {
        let repeat = run(plan);
        if (repeat.digest, &repeat.trace) != (first.digest, &first.trace) {
            let differs = first.trace.lines().zip(repeat.trace.lines()).find(|(a, b)| a != b);
            stdout::line(format_args!("VIOLATION the same seed produced a different run: {differs:?}"));
            return VIOLATION;
        }
    }
    stdout::line(format_args!("all {times} runs were identical"));
    0
}
