//! Checks that the Jepsen tests catch each planted bug.
//!
//! A bug is caught by a run that violates a guarantee which the bug is known to break. Each pair of workload and
//! nemesis first has a control run without a bug. If the control does not pass, a failure with a bug proves nothing.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use gossip_check::judge::Validity;
use gossip_check::report::stdout;
use gossip_testkit::mutants::search::{Attempt, CONTROL, HEADER, Search, Searches};
use gossip_testkit::mutants::{NO_USEFUL_SEED, Planted};
use gossip_testkit::schedule::{Nemesis, Planner, Shape};

use crate::jepsen::{self, Outcome, Runner};
use crate::plan::{self, Run};
use crate::pool::{self, Next};
use crate::settings::{self, BadInput};
use crate::{process, results, rows};

/// The argument that selects the bugs of the main properties.
pub(crate) const PROPERTIES: &str = "properties";
/// A master seed that has caught all of them.
pub(crate) const KNOWN_SEED: &str = "20261229";
/// The size of a `lein run test` without options, in which those bugs must be caught.
const DEFAULT_NODES: usize = 5;
const DEFAULT_SECONDS: u64 = 60;
/// The most seeds that such a bug may need.
const PROPERTY_TRIES: u64 = 3;

/// Implements `tools/jepsen-mutants`.
pub(crate) fn command(names: &[String]) -> Result<Validity> {
    let known: Vec<String> = plan::jepsen_mutants().map(Planted::label).chain([PROPERTIES.into()]).collect();
    for name in names {
        settings::one_of("mutant", name, &known).map_err(BadInput)?;
    }
    let searcher = Searcher::new(settings::seed("JEPSEN_MUTANT_SEED"), names)?;
    let searches = searcher.run()?;
    Ok(searches.mutants.iter().map(|search| search.verdict).max().unwrap_or(Validity::Unknown))
}

/// The workload, nemesis, nodes, seconds and fault interval of a control run.
type ControlKey = (&'static str, Nemesis, usize, u64, Option<u64>);

/// Runs the tests that must catch the planted bugs.
#[derive(Debug)]
pub(crate) struct Searcher {
    master_seed: String,
    bugs: Vec<&'static Planted>,
    /// Some bugs appear only if a particular node becomes the leader, so each gets several seeds.
    tries: u64,
    seconds: u64,
    /// The folder for the table, the result file and each run.
    pub(crate) out: PathBuf,
    _lock: File,
}

impl Searcher {
    /// A searcher for the bugs with these names, or for all bugs if no name is given.
    pub(crate) fn new(master_seed: String, names: &[String]) -> Result<Searcher> {
        let selects = |name: &str, bug: &Planted| name == bug.label() || (name == PROPERTIES && bug.property.is_some());
        let is_wanted = |bug: &&Planted| names.is_empty() || names.iter().any(|name| selects(name, bug));
        // A search for only some bugs must not overwrite the table for all bugs.
        let out = PathBuf::from(if names.is_empty() { "target/jepsen-mutants" } else { "target/jepsen-mutants-some" });
        Ok(Searcher {
            master_seed,
            bugs: plan::jepsen_mutants().filter(is_wanted).collect(),
            tries: settings::number("JEPSEN_MUTANT_TRIES", 4)?,
            seconds: settings::number("JEPSEN_MUTANT_SECONDS", 30)?,
            _lock: results::lock(&out)?,
            out,
        })
    }

    pub(crate) fn run(&self) -> Result<Searches> {
        let mut clusters = Runner::for_each_cluster()?;
        let built = process::command("tools/build-mutants").status().context("starting tools/build-mutants")?;
        ensure!(built.success(), "the build with planted bugs failed");

        // Only now, so that a failed build does not erase earlier results. The folder itself holds the lock.
        for entry in fs::read_dir(&self.out)? {
            process::remove(&entry?.path())?;
        }
        stdout::text(format_args!("master seed {}\n{HEADER}", self.master_seed));

        let mut searches = Searches { planned: self.bugs.len(), mutants: Vec::new() };
        let controls = self.run_controls(&mut clusters, &mut searches)?;

        let unproven = |bug: &Planted, reason: String| Search { reason, ..self.undecided(&bug.label(), bug) };
        let search = |runner: &mut Runner, bug: &Planted| match controls.get(&self.control_key(bug)) {
            Some(Validity::True) if self.has_seeds(bug) => self.search(runner, bug),
            Some(&control) if self.has_seeds(bug) => {
                unproven(bug, format!("the control run without a bug is {}", control.word()))
            }
            _ => unproven(bug, NO_USEFUL_SEED.into()),
        };
        let record = |search| self.record(&mut searches, search);
        pool::run_some_alone(&mut clusters, self.bugs.clone(), runs_alone, search, record)?;
        Ok(searches)
    }

    /// Runs each control once, and returns their verdicts.
    fn run_controls(&self, clusters: &mut [Runner], searches: &mut Searches) -> Result<HashMap<ControlKey, Validity>> {
        let mut keys = HashSet::new();
        let first_of_each_key =
            self.bugs.iter().copied().filter(|bug| self.has_seeds(bug) && keys.insert(self.control_key(bug)));

        let mut controls = HashMap::new();
        pool::run_some_alone(
            clusters,
            first_of_each_key.collect(),
            runs_alone,
            |runner, bug| (self.control_key(bug), self.control(runner, bug)),
            |(key, control)| {
                controls.insert(key, control.verdict);
                self.record(searches, control)
            },
        )?;
        Ok(controls)
    }

    fn has_seeds(&self, bug: &Planted) -> bool {
        !self.seeds(bug.name, bug).is_empty()
    }

    fn record(&self, searches: &mut Searches, search: Search) -> Result<Next> {
        stdout::text(search.table_row());
        searches.mutants.push(search);
        process::write(&self.out.join("table.md"), &searches.table())?;
        process::write(&self.out.join("result.json"), &serde_json::to_string_pretty(searches)?)?;
        Ok(Next::Continue)
    }

    /// Runs the control, without a bug. Tries another seed only after too little evidence.
    fn control(&self, runner: &mut Runner, bug: &Planted) -> Search {
        let mut search = self.undecided(CONTROL, bug);
        for attempt in self.tries(runner, CONTROL, bug) {
            search.add(&attempt);
            if attempt.verdict != Validity::Unknown || attempt.ends_search {
                return Search { verdict: attempt.verdict, ..search };
            }
        }
        search
    }

    fn search(&self, runner: &mut Runner, bug: &Planted) -> Search {
        let attempts = self.tries(runner, bug.name, bug);
        self.undecided(&bug.label(), bug).run(bug, bug.checkers, attempts, process::is_interrupted)
    }

    fn undecided(&self, name: &str, bug: &Planted) -> Search {
        Search::new(name, bug, self.run_of(bug).nodes)
    }

    /// Bugs with the same key share a control run.
    fn control_key(&self, bug: &Planted) -> ControlKey {
        let run = self.run_of(bug);
        (bug.workload.name(), bug.nemesis, run.nodes, run.seconds, bug.interval)
    }

    fn run_of(&self, bug: &Planted) -> Run {
        let run = Run::new(bug.workload.name(), &bug.nemesis.name(), self.seconds.max(bug.min_time_limit));
        if bug.property.is_some() { Run { nodes: DEFAULT_NODES, seconds: DEFAULT_SECONDS, ..run } } else { run }
    }

    /// The seeds to try. Each plans the fault that exposes the bug.
    fn seeds(&self, name: &str, bug: &Planted) -> Vec<u32> {
        let run = self.run_of(bug);
        let seed_for =
            |number: u32| plan::seed_for(&self.master_seed, [name, &run.workload, &run.nemesis, &number.to_string()]);

        // The number of workers affects only pauses, and no bug selects among those.
        let shape = Shape {
            nodes: run.nodes,
            workers: 1,
            time_limit_ms: run.seconds * 1000,
            lease_ms: bug.workload.lease_ms(),
        };
        let schedule = |seed: u32| bug.planner(Planner::default()).build(bug.nemesis, seed.into(), shape);

        let tries = if bug.property.is_some() { self.tries.min(PROPERTY_TRIES) } else { self.tries };
        bug.useful_seeds((1..).map(seed_for), schedule).take(tries as usize).collect()
    }

    /// A lazy iterator that executes one run for each item consumed.
    fn tries<'a>(&'a self, runner: &'a mut Runner, name: &'a str, bug: &Planted) -> impl Iterator<Item = Attempt> + 'a {
        let run = self.run_of(bug);
        let interval = bug.interval;
        // Controls that differ only in their length or interval have the same seeds, and may run at the same time.
        let label = bug.label().replace(':', "-");
        let prefix = if name == CONTROL { format!("{CONTROL}-for-{label}") } else { label };

        self.seeds(name, bug).into_iter().take_while(|_| !process::is_interrupted()).map(move |seed| {
            let started = Instant::now();
            let worker = format!("{}target/mutants/release/gossip-worker", jepsen::ROOT);
            let mut options = run.options(jepsen::ROOT);
            options.extend(["--test-seed", &seed.to_string(), "--bin", &worker].map(str::to_owned));
            options.extend(interval.into_iter().flat_map(|seconds| ["--nemesis-interval".into(), seconds.to_string()]));
            if name != CONTROL {
                options.extend(["--mutant", name].map(str::to_owned));
            }

            let file_name = format!("{prefix}-{}-{}-{seed}", run.workload, run.nemesis);
            let outcome = runner.run(&self.out, &file_name, run.seconds, &options);
            attempt(seed, outcome, started.elapsed().as_secs_f64())
        })
    }
}

/// Otherwise an election that another run caused could count as catching the bug.
fn runs_alone(bug: &&Planted) -> bool {
    bug.nemesis.requires_stable_leader()
}

/// Only a run with too little evidence may be followed by another seed, as it may be repeated.
fn attempt(seed: u32, outcome: Outcome, seconds: f64) -> Attempt {
    let Outcome { status, result, notes, earlier, is_repeatable } = outcome;
    let is_unknown = status == Validity::Unknown;
    let reason = rows::note(&earlier, notes.clone());
    let mut unknown_runs = earlier;
    unknown_runs.extend(is_unknown.then(|| notes.join("; ")));
    let ends_search = is_unknown && !is_repeatable;
    Attempt { seed: seed.into(), seconds, verdict: status, result, reason, unknown_runs, ends_search }
}
