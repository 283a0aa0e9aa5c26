//! `gossip-verify shrink`: looks for the smallest run that fails like a given one. It serves both tiers.

mod candidates;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use gossip_check::guarantees::{Class, Invariant};
use gossip_check::history::Value;
use gossip_check::judge::Validity;
use gossip_check::report::{stderr, stdout};
use gossip_testkit::record::result::RunResult;
use tokio::sync::watch;

use self::candidates::{Candidates, TRIES, kept_faults};
use super::options::{RunArgs, Spec};
use super::signals::stop_signal;
use super::{one, refuse};
use crate::run::progress::Progress;

/// How often the smallest run is repeated, to show how reliably it fails.
const REPETITIONS: u32 = 2;

/// The options of `shrink`.
#[derive(Args, Clone, Debug)]
pub struct ShrinkArgs {
    #[command(flatten)]
    run: RunArgs,
    /// Start no run that is expected to end after this many seconds [default: no limit]
    #[arg(long, value_name = "SECONDS")]
    budget: Option<u64>,
    /// Let the caller execute the runs: print `run OPTIONS`, and read its result.json as one line
    #[arg(long, hide = true)]
    external: bool,
}

/// A run that failed.
struct Failure {
    spec: Spec,
    result: RunResult,
    took: Duration,
}

impl Failure {
    /// Whether another run violated one of the same guarantees. A checker can also fail without naming one.
    fn recurs_in(&self, other: &RunResult) -> bool {
        let RunResult { violated, failed_checkers, .. } = &self.result;
        if violated.is_empty() {
            failed_checkers.iter().any(|name| other.failed_checkers.contains(name))
        } else {
            most_severe(violated).iter().any(|id| other.violated.contains(id))
        }
    }

    fn size(&self) -> String {
        let Spec { time_limit, concurrency, .. } = self.spec;
        format!("faults: {}, seconds: {time_limit}, workers: {concurrency}", kept_faults(&self.spec).len())
    }
}

struct Shrinker<'a> {
    args: &'a ShrinkArgs,
    started: Instant,
    stop: watch::Receiver<bool>,
    /// Every run so far. One that ended in a harness error has no result.
    runs: Vec<(Spec, Option<RunResult>)>,
}

/// Returns 1 if the run fails, 0 if it passes every attempt, and 2 otherwise.
pub(super) async fn run(args: &ShrinkArgs) -> Result<u8> {
    let probe = if args.external { Spec::probe_mutant } else { Spec::probe };
    let spec = match args.run.spec().and_then(|spec| probe(&spec).map(|()| spec)) {
        Ok(spec) => spec,
        Err(line) => return Ok(refuse(&line)),
    };
    let mut shrinker = Shrinker { args, started: Instant::now(), stop: stop_signal()?, runs: Vec::new() };
    let Some(original) = shrinker.reproduce(&spec).await? else {
        let (passed, all) = shrinker.count(&spec, |result| result.verdict == Validity::True);
        stdout::line(format_args!("nothing to shrink: the run did not fail in {all} attempts, and passed {passed}"));
        return Ok(if passed == TRIES as usize { Validity::True } else { Validity::Unknown }.exit_code());
    };
    stdout::line(format_args!("violates {} ({})", original.result.violated.join(" "), original.size()));
    let smaller = shrinker.reduce(&original).await?;
    let smallest = smaller.as_ref().unwrap_or(&original);
    for _ in 0..REPETITIONS {
        if shrinker.has_time_for(smallest.took) {
            shrinker.attempt(&smallest.spec).await?;
        }
    }
    let (failed, all) = shrinker.count(&smallest.spec, |result| original.recurs_in(result));
    stdout::line(format_args!("\nThe smallest failing run ({}) failed {failed} of {all} times:", smallest.size()));
    stdout::line(format_args!("  {}", smallest.result.reproduction));
    Ok(Validity::False.exit_code())
}

impl Shrinker<'_> {
    async fn reproduce(&mut self, spec: &Spec) -> Result<Option<Failure>> {
        for tried in 1..=TRIES {
            let failure = self.attempt(spec).await?;
            if failure.is_some() || !self.has_time_for(self.started.elapsed() / tried) {
                return Ok(failure);
            }
        }
        Ok(None)
    }

    /// The smallest run that fails like `original`, if there is a smaller one.
    async fn reduce(&mut self, original: &Failure) -> Result<Option<Failure>> {
        let mut candidates = Candidates::default();
        let mut smallest = None;
        loop {
            let current = smallest.as_ref().unwrap_or(original);
            let Some((reduction, spec)) = candidates.next(&current.spec) else { return Ok(smallest) };
            // While runs are long, the time is better spent on making them shorter than on repeating them.
            let for_repetitions = (current.took * REPETITIONS).min(self.budget() / 8);
            if !self.has_time_for(current.took + for_repetitions) {
                stdout::line("stopping before every smaller run was tried");
                return Ok(smallest);
            }
            match self.attempt(&spec).await?.filter(|failure| original.recurs_in(&failure.result)) {
                Some(failure) => {
                    stdout::line(format_args!("still fails ({}): {}", failure.size(), failure.result.reproduction));
                    smallest = Some(failure);
                }
                None => candidates.record_miss(reduction),
            }
        }
    }

    /// Executes one run, and returns it if it failed.
    async fn attempt(&mut self, spec: &Spec) -> Result<Option<Failure>> {
        let started = Instant::now();
        let result = if self.args.external { run_externally(spec)? } else { self.run_locally(spec).await };
        self.runs.push((spec.clone(), result.clone()));
        let failed = result.filter(|result| result.verdict == Validity::False);
        Ok(failed.map(|result| Failure { spec: spec.clone(), result, took: started.elapsed() }))
    }

    async fn run_locally(&self, spec: &Spec) -> Option<RunResult> {
        match one(spec.clone(), self.stop.clone(), &Progress::quiet()).await {
            Ok(outcome) => Some(outcome.result),
            Err(error) => {
                stderr::line(format_args!("gossip-verify: {error:#}"));
                None
            }
        }
    }

    fn budget(&self) -> Duration {
        self.args.budget.map_or(Duration::MAX, Duration::from_secs)
    }

    fn has_time_for(&self, needed: Duration) -> bool {
        !*self.stop.borrow() && self.started.elapsed() + needed <= self.budget()
    }

    /// How many runs of `spec` had a matching result, and how many there were.
    fn count(&self, spec: &Spec, matches: impl Fn(&RunResult) -> bool) -> (usize, usize) {
        let results = self.runs.iter().filter(|(other, _)| other == spec).map(|(_, result)| result);
        (results.clone().flatten().filter(|result| matches(result)).count(), results.count())
    }
}

/// Asks the caller for a run with these options. It responds with `null` if the run has no result.
fn run_externally(spec: &Spec) -> Result<Option<RunResult>> {
    let sizes = [("time-limit", i64::try_from(spec.time_limit)?), ("concurrency", i64::try_from(spec.concurrency)?)];
    let options = Value::map(sizes).with("faults", spec.faults_argument().as_deref());
    stdout::line(format_args!("run {options}"));
    let response = std::io::stdin().lines().next().context("the caller has ended")??;
    serde_json::from_str(&response).context("reading the result of a run")
}

/// Omits the time bounds if another guarantee was violated, so that a safety violation never shrinks to a delay.
fn most_severe(violated: &[String]) -> Vec<&String> {
    let is_time_bound = |id: &&String| Invariant::from_id(id).is_some_and(|row| row.class() == Class::TimeBound);
    let (time_bounds, others): (Vec<_>, Vec<_>) = violated.iter().partition(is_time_bound);
    if others.is_empty() { time_bounds } else { others }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_bound_is_kept_only_if_nothing_else_was_violated() {
        assert_eq!(most_severe(&["A3", "L", "S1"].map(String::from)), ["L", "S1"]);
        assert_eq!(most_severe(&["A3", "G2"].map(String::from)), ["A3", "G2"]);
    }
}
