//! Runs many seeds, and adds up their results and coverage.

use std::fmt::Write;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use gossip_check::judge::Validity;
use gossip_testkit::sweep::Sweep;
use strum::VariantArray;

use crate::call_kinds::CallKinds;
use crate::faults::options::{Length, Level};
use crate::invariants::Violation;
use crate::reach::{Coverage, JUDGED, Kind};
use crate::run::{Outcome, Plan, run};
use crate::time::{MILLI, Nanos};
use crate::world::Delay;

/// The result of a sweep at one fault level.
#[derive(Debug)]
pub struct LevelResult {
    /// The fault level.
    pub level: Level,
    /// The number of seeds that ran.
    pub seeds: u64,
    /// The first few failed plans, with their violations.
    pub failures: Vec<(Plan, Violation)>,
    /// The number of seeds that failed.
    pub failed: u64,
    /// The number of seeds on which the history checker could not decide.
    pub undecided: u64,
    /// The first few undecided plans, with the reasons.
    pub unknown: Vec<(Plan, String)>,
    /// The faults, error reasons and rare events that occurred.
    pub coverage: Coverage,
    /// The kinds of call that were sent, and whether they succeeded.
    pub call_kinds: CallKinds,
    /// The total simulated time.
    pub simulated: Duration,
    /// The real time that the sweep took.
    pub elapsed: Duration,
    /// The number of worker operations.
    pub operations: u64,
    /// The number of commands applied and checked, summed over all nodes.
    pub applies: u64,
    /// The number of gossip packets received.
    pub packets: u64,
    /// The number of history checks for each invariant, in the order of [`JUDGED`].
    pub judged: [u64; JUDGED.len()],
    /// The longest delay of each kind and its seed, in the order of [`Delay`].
    pub longest: [(Nanos, u64); Delay::VARIANTS.len()],
}

impl LevelResult {
    fn add(&mut self, plan: Plan, outcome: Outcome) {
        self.coverage.add(&outcome.reach);
        self.simulated += Duration::from_nanos(outcome.stats.simulated);
        self.operations += outcome.stats.operations;
        self.applies += outcome.stats.applies;
        self.packets += outcome.stats.packets;
        self.call_kinds.add(&outcome.history);
        self.undecided += u64::from(outcome.undecided.is_some());
        self.judged.iter_mut().zip(outcome.judged).for_each(|(sum, count)| *sum += count);
        for (longest, delay) in self.longest.iter_mut().zip(outcome.stats.longest) {
            *longest = (delay, plan.seed).max(*longest);
        }

        if let Some(why) = outcome.undecided
            && self.unknown.len() < MAX_KEPT
        {
            self.unknown.push((plan.clone(), why));
        }
        if let Some(violation) = outcome.violation {
            self.failed += 1;
            if self.failures.len() < MAX_KEPT {
                self.failures.push((plan, violation));
            }
        }
    }

    /// The invariants that the history checker never checked.
    pub fn unjudged(&self) -> Vec<&'static str> {
        // Short runs have no gossip.
        let is_expected = |id: &str| id != "G1" || self.packets > 0;
        let unchecked = JUDGED.into_iter().zip(self.judged).filter(|&(id, count)| count == 0 && is_expected(id));
        unchecked.map(|(id, _)| id).collect()
    }
}

/// A sweep's pass criteria, in addition to having no failed seeds.
#[derive(Clone, Copy, Debug)]
pub struct Requirements {
    /// Every fault, error reason and rare event expected at the fault level must occur.
    pub coverage: bool,
    /// The history checker must check every invariant at least once.
    pub judged: bool,
}

/// The verdict for all fault levels, with messages.
/// A fault that occurs at a fault level that excludes it is always a violation.
pub fn verdict(results: &[LevelResult], requirements: Requirements) -> (Validity, Vec<String>) {
    let mut verdict = Validity::True;
    let mut messages = Vec::new();
    for level in results {
        let mut report = |found: Validity, text: &str, names: &[&str]| {
            verdict = verdict.max(found);
            messages.push(format!("level {}: {text}{}", level.level, names.join(", ")));
        };

        if level.failed > 0 {
            report(Validity::False, "seeds failed", &[]);
        }

        let unexpected = level.coverage.foreign(level.level);
        if !unexpected.is_empty() {
            report(Validity::False, "faults occurred that this level excludes: ", &unexpected);
        }
        let missing = level.coverage.missing(level.level);
        if !missing.is_empty() && requirements.coverage {
            report(Validity::False, "never reached: ", &missing);
        }

        let unjudged = level.unjudged();
        if !unjudged.is_empty() && requirements.judged {
            report(Validity::Unknown, "the history checker never checked ", &unjudged);
        }
        let failing = level.call_kinds.never_successful();
        if !failing.is_empty() {
            report(Validity::Unknown, "these calls never succeeded: ", &failing);
        }
        if level.undecided > 0 {
            report(Validity::Unknown, "the history checker could not decide on some seeds", &[]);
        }
    }
    (verdict, messages)
}

/// How many failed plans, and how many undecided ones, are kept.
const MAX_KEPT: usize = 5;

/// Runs the seeds of one level. `plan` builds the plan for a seed.
pub fn sweep(level: Level, seeds: &Sweep, plan: impl Fn(u64) -> Plan + Sync) -> LevelResult {
    let started = Instant::now();
    let mut result = LevelResult {
        level,
        seeds: 0,
        failures: Vec::new(),
        failed: 0,
        undecided: 0,
        unknown: Vec::new(),
        coverage: Coverage::default(),
        call_kinds: CallKinds::default(),
        simulated: Duration::ZERO,
        elapsed: Duration::ZERO,
        operations: 0,
        applies: 0,
        packets: 0,
        judged: [0; JUDGED.len()],
        longest: [(0, seeds.seed); Delay::VARIANTS.len()],
    };

    let run_seed = |seed| {
        let plan = plan(seed);
        (run(&plan), plan)
    };
    result.seeds = seeds.run(run_seed, |_, (outcome, plan)| {
        result.add(plan, outcome);
        ControlFlow::Continue(())
    });
    result.elapsed = started.elapsed();
    result
}

/// The run length in a mixed sweep. Most runs are short, so that many seeds run. One in four is long enough for a fault
/// schedule.
pub fn mixed(seed: u64) -> Length {
    if seed.is_multiple_of(4) { Length::Normal } else { Length::Short }
}

/// Whether a sweep runs this seed in liveness mode. The period is odd, so that it combines with every length.
pub fn has_liveness_phase(seed: u64) -> bool {
    seed.is_multiple_of(11)
}

/// The coverage table: the share of seeds in which each fault, error reason and rare event occurred, the number of
/// history checks for each invariant, and the longest delays.
pub fn table(results: &[LevelResult]) -> String {
    let mut text = String::new();
    let mut kind = None;
    let names: Vec<(Kind, &'static str)> = results
        .first()
        .map(|first| first.coverage.lines().map(|(kind, name, _)| (kind, name)).collect())
        .unwrap_or_default();

    for (of, name) in names {
        if kind != Some(of) {
            kind = Some(of);
            let title = match of {
                Kind::Fault => "fault",
                Kind::Reason => "reason",
                Kind::Event => "event",
            };
            write_header(&mut text, title, results);
        }
        let _ = write!(text, "{name:<26}");
        for level in results {
            let count = level.coverage.lines().find(|line| (line.0, line.1) == (of, name)).map_or(0, |line| line.2);
            let share = 100.0 * count as f64 / level.seeds.max(1) as f64;
            let cell = if count == 0 { "-".to_owned() } else { format!("{share:.2} %") };
            let _ = write!(text, "{cell:>12}");
        }
        text.push('\n');
    }

    write_header(&mut text, "history checks", results);
    for (index, id) in JUDGED.into_iter().enumerate() {
        let _ = write!(text, "{id:<26}");
        results.iter().for_each(|level| {
            let _ = write!(text, "{:>12}", level.judged[index]);
        });
        text.push('\n');
    }

    write_header(&mut text, "longest delay (ms)", results);
    for (index, delay) in Delay::VARIANTS.iter().enumerate() {
        let bound = delay.bound().base();
        let _ = write!(text, "{:<26}", format!("{} {delay}, of {}", delay.rule().name(), bound.as_millis()));
        results.iter().for_each(|level| {
            let _ = write!(text, "{:>12}", level.longest[index].0 / MILLI);
        });
        let seeds: Vec<String> = results.iter().map(|level| level.longest[index].1.to_string()).collect();
        let _ = writeln!(text, "  seed {}", seeds.join(", "));
    }
    text
}

fn write_header(text: &mut String, title: &str, results: &[LevelResult]) {
    let _ = write!(text, "\n{title:<26}");
    results.iter().for_each(|level| {
        let _ = write!(text, "{:>12}", format!("level {}", level.level));
    });
    text.push('\n');
}
