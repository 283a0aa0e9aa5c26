//! Simulates one seed, and checks the result.

use std::cell::Cell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use gossip_check::history::Op;
use gossip_check::judge::{self, Validity, judge};
use gossip_core::mutants::{Mutant, Planted};

use crate::faults::options::{Builds, Length, Level, Options};
use crate::faults::{FaultSet, schedule};
use crate::invariants::{Rule, Violation};
use crate::reach::{JUDGED, RunCoverage};
use crate::world::{Stats, Step, World, WorldConfig};

/// All inputs of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    /// The fault level.
    pub level: Level,
    /// The length of the run.
    pub length: Length,
    /// The number of nodes. `None` chooses it from the seed.
    pub nodes: Option<usize>,
    /// The faults and operations to omit.
    pub cut: Cut,
    /// The nodes' builds. `None` chooses them from the seed.
    pub builds: Option<Builds>,
    /// Whether the first workers scan files together.
    pub scan: bool,
    /// Whether a liveness phase, with permanent faults outside a majority, follows the fault phase.
    pub liveness: bool,
    /// The planted bug.
    pub planted: Planted,
    /// Whether to record a readable trace.
    pub readable: bool,
    /// Whether to run the history checker.
    pub judged: bool,
    /// Whether to check only the history, and not the nodes' internal state.
    pub blind: bool,
}

/// The parts of a run that shrinking removed. The random choices of the remaining parts do not change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cut {
    /// The fault kinds to disable.
    pub kinds: FaultSet,
    /// The indices of the scheduled faults to omit.
    pub faults: Vec<usize>,
    /// The maximum number of steps per worker.
    pub steps: Option<u32>,
    /// The maximum number of workers.
    pub workers: Option<usize>,
    /// The steps whose operation is generated but not executed.
    pub operations: Vec<Step>,
}

impl Plan {
    /// The default plan for a seed and level.
    pub fn new(seed: u64, level: Level, length: Length) -> Self {
        Plan {
            seed,
            level,
            length,
            nodes: None,
            cut: Cut::default(),
            builds: None,
            scan: false,
            liveness: false,
            planted: Planted::NONE,
            readable: false,
            judged: true,
            blind: false,
        }
    }

    /// The settings that this plan results in.
    pub fn options(&self) -> Options {
        let mut options = self.drawn();
        options.workers = self.cut.workers.unwrap_or(usize::MAX).clamp(1, options.workers);
        options.steps = options.steps.min(self.cut.steps.unwrap_or(u32::MAX));
        options
    }

    /// The settings before anything is omitted.
    pub(crate) fn drawn(&self) -> Options {
        let drawn = Options::draw(self.seed, self.level, self.length, self.nodes);
        let drawn = if self.liveness { drawn.with_liveness() } else { drawn };
        Options { builds: self.builds.unwrap_or(drawn.builds), scan: self.scan, ..drawn }
    }

    /// Describes an omitted fault or operation that this run does not have.
    pub fn stray_cut(&self) -> Option<String> {
        let faults = schedule::draw(&self.drawn()).len();
        let workers = self.drawn().workers;
        let fault = self.cut.faults.iter().find(|&&number| number >= faults);
        let fault = fault.map(|number| format!("fault {number}: the schedule has {faults}, numbered from 0"));
        let step = self.cut.operations.iter().find(|(worker, _)| *worker >= workers);
        fault.or(step
            .map(|(worker, step)| format!("operation {worker}.{step}: there are {workers} workers, numbered from 0")))
    }

    /// Builds the initial state of the simulation.
    pub fn world(&self) -> World {
        let mut planned = schedule::draw(&self.drawn());
        let kept = self.options();
        for (number, fault) in planned.iter_mut().enumerate() {
            if self.cut.faults.contains(&number) || fault.is_among(self.cut.kinds) {
                fault.omit();
            }
        }
        planned.iter_mut().filter(|fault| !fault.fits(&kept)).for_each(schedule::Planned::omit);
        World::new(WorldConfig {
            options: kept.without(self.cut.kinds),
            schedule: planned,
            skipped: self.cut.operations.iter().copied().collect(),
            planted: self.planted,
            readable: self.readable,
            blind: self.blind,
        })
    }
}

/// Formats the command that reproduces the run.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} replay --seed {} --level {}", gossip_flags::invocation("gossip-sim"), self.seed, self.level)?;
        match self.length {
            Length::Normal => {}
            Length::Short => write!(f, " --length short")?,
            Length::Long(seconds) => write!(f, " --length {seconds}")?,
        }
        if let Some(nodes) = self.nodes {
            write!(f, " --nodes {nodes}")?;
        }
        if let Some(builds) = self.builds {
            write!(f, " --builds {builds}")?;
        }
        if self.scan {
            f.write_str(" --scan")?;
        }
        if self.liveness {
            f.write_str(" --liveness")?;
        }

        let Cut { kinds, faults, steps, workers, operations } = &self.cut;
        if kinds.iter().next().is_some() {
            let names: Vec<&str> = kinds.iter().map(|kind| kind.name()).collect();
            write!(f, " --omit {}", names.join(","))?;
        }
        if !faults.is_empty() {
            let numbers: Vec<String> = faults.iter().map(usize::to_string).collect();
            write!(f, " --omit-strikes {}", numbers.join(","))?;
        }
        if let Some(steps) = steps {
            write!(f, " --steps {steps}")?;
        }
        if let Some(workers) = workers {
            write!(f, " --workers {workers}")?;
        }
        if !operations.is_empty() {
            let steps: Vec<String> = operations.iter().map(|(worker, step)| format!("{worker}.{step}")).collect();
            write!(f, " --omit-operations {}", steps.join(","))?;
        }

        if self.blind {
            f.write_str(" --blind")?;
        }
        if let Some(mutant) = Mutant::ALL.iter().find(|mutant| self.planted.is(**mutant)) {
            write!(f, " --mutant {}", mutant.name())?;
        }
        Ok(())
    }
}

/// The commit of this build, if known.
pub fn commit() -> &'static str {
    gossip_flags::version::commit().unwrap_or("unknown")
}

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The first violation, if there was one.
    pub violation: Option<Violation>,
    /// A hash of all events. Identical plans produce identical digests.
    pub digest: u64,
    /// The run's coverage.
    pub reach: RunCoverage,
    pub stats: Stats,
    /// If the history checker could not decide, the reason.
    pub undecided: Option<String>,
    /// The readable trace, if it was requested.
    pub trace: String,
    pub history: Vec<Op>,
    /// The history checker's comparison counts, in the order of [`JUDGED`].
    pub judged: [u64; JUDGED.len()],
    /// Steps in which an operation began.
    pub begun: Vec<Step>,
}

impl Outcome {
    /// Whether nothing was checked. Such a run does not pass.
    pub fn is_empty(&self, plan: &Plan) -> bool {
        self.stats.applies == 0
            || (plan.judged && self.violation.is_none() && self.judged.iter().all(|&count| count == 0))
    }
}

/// Runs a plan to completion.
pub fn run(plan: &Plan) -> Outcome {
    run_world(plan.world(), plan.judged)
}

/// Runs a world to completion, and then the history checker if `is_judged`.
pub fn run_world(mut world: World, is_judged: bool) -> Outcome {
    let played = catch_unwind(AssertUnwindSafe(|| world.run()));
    let mut violation = match played {
        Ok(violation) => violation,
        Err(panic) => Some(Violation::new(Rule::Panic, describe_panic(&*panic))),
    };
    let stats = world.stats();
    let World { reach, trace, history, begun, .. } = world;
    let history = history.into_lines();
    let mut undecided = None;
    let mut counts = [0; JUDGED.len()];
    if violation.is_none() && is_judged {
        (violation, undecided, counts) = judged(&history);
    }
    let digest = trace.fingerprint();
    Outcome { violation, digest, reach, stats, undecided, trace: trace.into_text(), history, judged: counts, begun }
}

/// Runs the history checker. It sees only the history, so it finds the same violations in a history file.
fn judged(history: &[Op]) -> (Option<Violation>, Option<String>, [u64; JUDGED.len()]) {
    // In one seed, all calls of a kind can precede the first election or fall within faults. So a sweep checks that
    // each kind works.
    let options = judge::Options { checks_call_kinds: false, ..judge::Options::default() };
    let verdict = match judge(history, &options) {
        Ok(verdict) => verdict,
        Err(problem) => {
            return (Some(Violation::new(Rule::History("history"), problem.to_string())), None, [0; JUDGED.len()]);
        }
    };
    let counts =
        JUDGED.map(|id| verdict.checks.iter().find(|check| check.id.id() == id).map_or(0, |check| check.count));
    let first = verdict.violations().next().map(|(id, violation)| {
        let ops: Vec<String> = violation.ops.iter().map(u64::to_string).collect();
        Violation::new(Rule::History(id.id()), format!("{} (ops {})", violation.message, ops.join(", ")))
    });
    let undecided = (verdict.validity == Validity::Unknown).then(|| why_unknown(&verdict));
    (first, undecided, counts)
}

/// Why a verdict is unknown.
fn why_unknown(verdict: &judge::Verdict) -> String {
    let checks = verdict.checks.iter().filter(|check| check.required && check.validity == Validity::Unknown);
    let notes: Vec<&str> = checks.filter_map(|c| c.note.as_deref()).collect();
    if notes.is_empty() { "there was nothing to compare".to_owned() } else { notes.join("; ") }
}

thread_local! {
    /// The location of this thread's last panic.
    static PANICKED_AT: Cell<Option<String>> = const { Cell::new(None) };
}

/// Suppresses panic output on stderr. A panic in the core is reported as a violation, with its location.
pub fn quiet_panics() {
    std::panic::set_hook(Box::new(|panic| {
        PANICKED_AT.set(panic.location().map(ToString::to_string));
    }));
}

fn describe_panic(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    let text = text.unwrap_or("a panic without a message");
    match PANICKED_AT.take() {
        Some(place) => format!("{text} ({})", short_location(&place)),
        None => text.to_owned(),
    }
}

/// Strips the local registry path from a dependency's location, leaving `raft-0.7.0/src/raft.rs:10:5`.
fn short_location(place: &str) -> &str {
    place.split_once("/registry/src/").and_then(|(_, rest)| rest.split_once('/')).map_or(place, |(_, rest)| rest)
}
