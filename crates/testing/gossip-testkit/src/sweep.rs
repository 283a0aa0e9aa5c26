//! A sweep runs consecutive seeds of a simulation. Its options and its result file are the same in every simulator.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::ControlFlow;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context, Result};
use clap::builder::TypedValueParser;
use clap::{Args, value_parser};
use gossip_check::judge::Validity;
use serde::{Deserialize, Serialize};

/// The variable that names the file for a sweep's [`Results`].
pub const RESULT_VARIABLE: &str = "SIM_RESULT_FILE";

// Clap would show a doc comment as the description of each command that has these options.
#[derive(Args, Clone, Copy, Debug)]
pub struct Sweep {
    /// The first seed
    #[arg(long, env = "SIM_SEED", default_value_t = 1)]
    pub seed: u64,
    /// The number of seeds, instead of a time limit
    #[arg(long, env = "SIM_SEEDS", value_parser = value_parser!(u64).range(1..))]
    pub seeds: Option<u64>,
    /// The time limit
    #[arg(long = "seconds", value_name = "SECONDS", default_value = "60")]
    #[arg(value_parser = value_parser!(u64).range(1..).map(Duration::from_secs))]
    pub time: Duration,
    /// The number of seeds that run at once [default: one for each core]
    #[arg(long, value_parser = value_parser!(u16).range(1..=1_024))]
    pub jobs: Option<u16>,
}

/// The state that the threads of a sweep share. Seeds are counted from the first.
struct Progress<T, F> {
    started: u64,
    added: u64,
    /// The outcomes that wait for that of an earlier seed.
    waiting: BTreeMap<u64, T>,
    is_stopped: bool,
    add: F,
}

impl Sweep {
    /// This many seeds, one at a time.
    pub fn of_seeds(first: u64, count: u64) -> Sweep {
        Sweep { seed: first, seeds: Some(count), time: Duration::MAX, jobs: Some(1) }
    }

    /// Runs the seeds, and returns their number. At least one seed runs.
    ///
    /// `add` gets the outcomes in the order of their seeds, whatever the number of jobs. Once it breaks, no further
    /// seed starts, but it still gets the outcomes of those that have.
    pub fn run<T: Send>(
        &self,
        run: impl Fn(u64) -> T + Sync,
        add: impl FnMut(u64, T) -> ControlFlow<()> + Send,
    ) -> u64 {
        let begun = Instant::now();
        let progress = Mutex::new(Progress { started: 0, added: 0, waiting: BTreeMap::new(), is_stopped: false, add });
        let lock = || progress.lock().expect("no thread of the sweep panics");

        let start_next = || {
            let mut progress = lock();
            let number = progress.started;
            let has_time = number == 0 || begun.elapsed() < self.time;
            if progress.is_stopped || !self.seeds.map_or(has_time, |seeds| number < seeds) {
                return None;
            }
            progress.started += 1;
            Some(number)
        };
        let finish = |number, outcome| {
            let progress = &mut *lock();
            progress.waiting.insert(number, outcome);
            while let Some(outcome) = progress.waiting.remove(&progress.added) {
                let seed = self.seed.wrapping_add(progress.added);
                progress.is_stopped |= (progress.add)(seed, outcome).is_break();
                progress.added += 1;
            }
        };

        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        thread::scope(|scope| {
            for _ in 0..self.jobs.map_or(cores, usize::from) {
                scope.spawn(|| {
                    while let Some(number) = start_next() {
                        finish(number, run(self.seed.wrapping_add(number)));
                    }
                });
            }
        });
        lock().added
    }
}

/// The result file of a sweep.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Results {
    /// One result for each fault level. The simulation of the client has only one.
    pub levels: Vec<SweepResult>,
}

/// The result of the seeds of one fault level.
#[derive(Debug, Deserialize, Serialize)]
pub struct SweepResult {
    pub level: String,
    pub verdict: Validity,
    pub first_seed: u64,
    pub seeds: u64,
    /// The commands that the nodes applied, if the simulator counts them.
    pub applies: Option<u64>,
    pub seconds: f64,
    /// The required faults, error reasons and events that no seed reached.
    pub unreached: Vec<String>,
    /// Why the verdict is not PASS. The finding of the seed in `replay` comes first.
    pub reasons: Vec<String>,
    /// The command for the first seed that failed, or else for the first that had no verdict.
    pub replay: Option<String>,
}

impl Results {
    /// Writes the file that [`RESULT_VARIABLE`] names, if it is set.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self) -> Result<()> {
        let Some(file) = env::var_os(RESULT_VARIABLE).filter(|file| !file.is_empty()) else { return Ok(()) };
        let json = serde_json::to_string_pretty(self)? + "\n";
        fs::write(&file, json).with_context(|| format!("{RESULT_VARIABLE}={}", file.display()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    /// The seeds in the order of their outcomes. The sweep stops at `last`.
    fn added(sweep: Sweep, last: u64, run: impl Fn(u64) + Sync) -> Vec<u64> {
        let mut seeds = Vec::new();
        let count = sweep.run(run, |seed, ()| {
            seeds.push(seed);
            if seed == last { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        assert_eq!(count, seeds.len() as u64);
        seeds
    }

    #[test]
    fn a_sweep_ends_with_its_seeds_its_time_or_a_failure() {
        assert_eq!(added(Sweep::of_seeds(u64::MAX, 3), 9, drop), [u64::MAX, 0, 1]);
        assert_eq!(added(Sweep::of_seeds(8, 100), 9, drop), [8, 9]);
        assert_eq!(added(Sweep { seeds: None, time: Duration::ZERO, ..Sweep::of_seeds(5, 0) }, 9, drop), [5]);
    }

    #[test]
    fn later_seeds_wait_for_an_earlier_one_and_count_although_it_fails() {
        // Seed 1 ends only once the other thread has finished seed 2, and has started seed 3.
        let both = Barrier::new(2);
        let run = |seed| {
            if seed != 2 {
                both.wait();
            }
        };
        assert_eq!(added(Sweep { jobs: Some(2), ..Sweep::of_seeds(1, 3) }, 1, run), [1, 2, 3]);
    }
}
