//! `gossip-sim`: runs seeds in a simulated cluster.

mod args;

use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Context;
use gossip_check::judge::Validity;
use gossip_check::report::stdout;
use gossip_testkit::exit::BAD_ARGUMENTS;
use gossip_testkit::sweep::{Results, Sweep, SweepResult};

use crate::faults::options::Level;
use crate::invariants::Violation;
use crate::machine;
use crate::reach::JUDGED;
use crate::run::{Outcome, Plan, commit, run};
use crate::shrink::shrink;
use crate::sweep::{LevelResult, Requirements, has_liveness_phase, mixed, sweep, table, verdict as verdict_on};
use args::{Action, Cli, Lengths, MachineArgs, RunArgs, SweepArgs};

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
    let verdict = match &cli.command {
        Action::Run(args) => args.plan(false).and_then(|plan| run_seed(&plan, args)),
        Action::Replay(args) => args.plan(true).and_then(|plan| run_seed(&plan, args)),
        Action::Sweep(args) => sweep_all(args),
        Action::Shrink(args) => args.plan(false).map(|plan| shrink_one(&plan)),
        Action::Meta(args) => args.run.plan(true).map(|plan| meta(&plan, args.times)),
        Action::Machine(args) => sweep_machine(args),
    };
    match verdict {
        Ok(verdict) => {
            stdout::line(verdict.word());
            ExitCode::from(verdict.exit_code())
        }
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

fn run_seed(plan: &Plan, args: &RunArgs) -> anyhow::Result<Validity> {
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

    let verdict = verdict(plan, &outcome);
    let written = file.map(|file| gossip_check::history::write(file, &outcome.history)).transpose();
    keep_violation(verdict, written.map(drop).context("cannot write the history"))
}

/// A violation fails the command even if a file could not be written.
fn keep_violation(verdict: Validity, written: anyhow::Result<()>) -> anyhow::Result<Validity> {
    match written {
        Err(error) if verdict == Validity::False => {
            eprintln!("gossip-sim: {error:#}");
            Ok(verdict)
        }
        written => written.map(|()| verdict),
    }
}

fn verdict(plan: &Plan, outcome: &Outcome) -> Validity {
    if let Some(violation) = &outcome.violation {
        print_violation(plan, violation);
        return Validity::False;
    }
    match &outcome.undecided {
        _ if outcome.is_empty(plan) => stdout::line("there was nothing to check"),
        Some(why) => stdout::line(format_args!("the history checker could not decide: {why}")),
        None => return Validity::True,
    }
    Validity::Unknown
}

fn sweep_all(args: &SweepArgs) -> anyhow::Result<Validity> {
    let levels = if args.swarm { vec![Level::Swarm] } else { args.levels.clone() };
    let seeds = Sweep { time: args.sweep.time / u32::try_from(levels.len().max(1))?, ..args.sweep };
    let mut results = Vec::new();
    let planted = args.planted()?;
    let requirements = Requirements { coverage: !args.any_coverage && !args.liveness, judged: !args.unjudged };
    // Fail early if the file cannot be written, and replace the result of an earlier sweep.
    Results::default().write()?;
    for level in levels {
        let result = sweep(level, &seeds, |seed| {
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
        stdout::line(summary(&result, seeds.seed));
        result.failures.iter().for_each(|(plan, violation)| print_violation(plan, violation));
        result.unknown.iter().for_each(|(plan, why)| stdout::line(format_args!("UNKNOWN {why}\n  {plan}")));
        results.push(result);
    }
    stdout::line(table(&results));

    let (verdict, messages) = verdict_on(&results, requirements);
    messages.iter().for_each(stdout::line);
    let levels = results.iter().map(|level| stored(level, seeds.seed, requirements)).collect();
    keep_violation(verdict, Results { levels }.write())
}

fn stored(result: &LevelResult, first_seed: u64, requirements: Requirements) -> SweepResult {
    let (verdict, messages) = verdict_on(std::slice::from_ref(result), requirements);
    let failures = result.failures.iter().map(|(plan, violation)| (plan, violation.to_string()));
    let undecided = result.unknown.iter().map(|(plan, why)| (plan, why.clone()));
    let findings: Vec<(&Plan, String)> = failures.chain(undecided).collect();
    SweepResult {
        level: result.level.to_string(),
        verdict,
        first_seed,
        seeds: result.seeds,
        applies: Some(result.applies),
        seconds: result.elapsed.as_secs_f64(),
        unreached: result.coverage.missing(result.level).into_iter().map(str::to_owned).collect(),
        reasons: findings.iter().map(|(plan, what)| format!("seed {}: {what}", plan.seed)).chain(messages).collect(),
        replay: findings.first().map(|(plan, _)| plan.to_string()),
    }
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

/// Runs seeds on the state machine alone, until one fails.
fn sweep_machine(args: &MachineArgs) -> anyhow::Result<Validity> {
    let planted = args.planted()?;
    let sweep = if args.replay { Sweep::of_seeds(args.sweep.seed, 1) } else { args.sweep };
    let run_seed = |seed| {
        let plan = machine::Plan { seed, operations: args.operations, is_thorough: args.thorough, planted };
        let mut report = machine::Report { trace: args.replay.then(String::new), ..machine::Report::default() };
        (machine::run(&plan, &mut report), report)
    };

    let started = Instant::now();
    let mut total = machine::Report::default();
    let mut first_failure = None;
    let seeds = sweep.run(run_seed, |seed, (checked, report)| {
        report.trace.iter().for_each(stdout::text);
        for (outcome, count) in report.outcomes {
            *total.outcomes.entry(outcome).or_default() += count;
        }
        let Err(violation) = checked else { return ControlFlow::Continue(()) };
        first_failure.get_or_insert((seed, violation));
        ControlFlow::Break(())
    });

    if let Some((seed, violation)) = first_failure {
        let thorough = if args.thorough { " --thorough" } else { "" };
        let mutant = args.mutant.as_ref().map(|name| format!(" --mutant {name}")).unwrap_or_default();
        let operations = args.operations;
        stdout::line(format_args!("VIOLATION {violation}\n  seed {seed}  commit {}", commit()));
        stdout::line(format_args!(
            "  {} machine --replay --seed {seed} --operations {operations}{thorough}{mutant}",
            gossip_flags::invocation("gossip-sim")
        ));
        return Ok(Validity::False);
    }

    eprintln!("{:.0} seeds/s", seeds as f64 / started.elapsed().as_secs_f64());
    let missing = total.missing();
    if !args.replay && !missing.is_empty() {
        stdout::line(format_args!("these outcomes never occurred: {}", missing.join(", ")));
        return Ok(Validity::Unknown);
    }

    let operations: u64 = total.outcomes.values().sum();
    stdout::line(format_args!("{seeds} seeds from {}, with {operations} operations", sweep.seed));
    Ok(Validity::True)
}

fn shrink_one(plan: &Plan) -> Validity {
    match shrink(plan) {
        Some((smaller, violation)) => {
            print_violation(&smaller, &violation);
            Validity::False
        }
        None => {
            stdout::line("there is nothing to shrink");
            Validity::True
        }
    }
}

fn meta(plan: &Plan, times: u32) -> Validity {
    let first = run(plan);
    stdout::line(format_args!("digest {:016x}, {} bytes of trace", first.digest, first.trace.len()));
    for _ in 1..times {
        let repeat = run(plan);
        if (repeat.digest, &repeat.trace) != (first.digest, &first.trace) {
            let differs = first.trace.lines().zip(repeat.trace.lines()).find(|(a, b)| a != b);
            stdout::line(format_args!("VIOLATION the same seed produced a different run: {differs:?}"));
            return Validity::False;
        }
    }
    stdout::line(format_args!("all {times} runs were identical"));
    Validity::True
}
