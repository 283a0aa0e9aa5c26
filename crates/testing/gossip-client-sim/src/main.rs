//! Runs the real `gossip-client` under `turmoil`, against the real core behind a thin gRPC adapter.
//!
//! `workers` use the client while `faults` disturb the `cluster` and the network. `checks` compares their `record` with the `log`.

mod adapter;
#[path = "../../gossip-harness/src/load/workload/answers.rs"]
mod answers;
mod calls;
mod checks;
mod cluster;
mod environment;
mod faults;
mod history;
mod log;
mod record;
mod run;
mod wire;
mod workers;

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use clap::{Parser, value_parser};
use gossip_check::report::stdout;

use crate::run::{Coverage, run};

const VIOLATION: u8 = 1;
const UNKNOWN: u8 = 2;
const BAD_ARGUMENTS: u8 = 254;

/// Deterministic simulation of gossip-client: retries, the pipeline, guards and watches under faults.
///
/// Exit codes: 0 no violation, 1 a violation, 2 a kind of event never occurred, 254 bad arguments.
#[derive(Debug, Parser)]
enum Command {
    /// Run seeds until one fails, and print their coverage
    Sweep {
        /// The first seed
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// The number of seeds, instead of a time limit
        #[arg(long, conflicts_with = "seconds", value_parser = value_parser!(u64).range(1..))]
        seeds: Option<u64>,
        /// The time limit
        #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..))]
        seconds: u64,
    },
    /// Run one seed and print every event
    Replay {
        /// The random seed
        #[arg(long)]
        seed: u64,
    },
}

/// The seed that is running.
static SEED: AtomicU64 = AtomicU64::new(0);

fn main() -> ExitCode {
    let command = match Command::try_parse() {
        Ok(command) => command,
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { BAD_ARGUMENTS } else { 0 });
        }
    };
    // tokio would hide a panic in one of the client's background tasks.
    std::panic::set_hook(Box::new(|panic| std::process::exit(report(&format!("panic: {panic}")).into())));
    ExitCode::from(match command {
        Command::Sweep { seed, seeds, seconds } => sweep(seed, seeds, seconds),
        Command::Replay { seed } => replay(seed),
    })
}

fn report(violation: &str) -> u8 {
    let seed = SEED.load(Ordering::Relaxed);
    stdout::line(format_args!("VIOLATION {violation}\n  gossip-client-sim replay --seed {seed}"));
    VIOLATION
}

fn replay(seed: u64) -> u8 {
    SEED.store(seed, Ordering::Relaxed);
    let outcome = run(seed);
    stdout::text(outcome.trace());
    if let Err(violation) = outcome.checked {
        return report(&violation);
    }
    stdout::line("no violation");
    0
}

fn sweep(first: u64, seeds: Option<u64>, seconds: u64) -> u8 {
    let started = Instant::now();
    let (mut coverage, mut done) = (Coverage::new(), 0);
    while seeds.map_or(started.elapsed().as_secs() < seconds, |seeds| done < seeds) {
        let seed = first.wrapping_add(done);
        SEED.store(seed, Ordering::Relaxed);
        let outcome = run(seed);
        if let Err(violation) = outcome.checked {
            return report(&violation);
        }
        outcome.coverage.into_iter().for_each(|(event, count)| *coverage.entry(event).or_default() += count);
        done += 1;
    }
    coverage.iter().for_each(|(event, count)| stdout::line(format_args!("{count:>9} {event}")));
    if let Some((event, _)) = coverage.iter().find(|(_, count)| **count == 0) {
        stdout::line(format_args!("UNKNOWN {done} seeds from {first} had no {event}"));
        return UNKNOWN;
    }
    stdout::line(format_args!("no violation in {done} seeds from {first}"));
    0
}
