//! The search for a planted bug on real nodes, and its result. Each tier supplies the runs.

use gossip_check::guarantees::Invariant;
use gossip_check::judge::Validity;
use serde::{Deserialize, Serialize};

use super::Planted;
use crate::record::result::RunResult;

/// The name of a run without a bug.
pub const CONTROL: &str = "control";

/// The start of the table of searches.
pub const HEADER: &str = "| mutant | workload | nemesis | caught by | seed | seconds | checkers that caught it alone |\n| --- | --- | --- | --- | --- | --- | --- |\n";

/// The result file of a search for planted bugs.
#[derive(Debug, Deserialize, Serialize)]
pub struct Searches {
    /// The number of bugs to test.
    pub planned: usize,
    pub mutants: Vec<Search>,
}

impl Searches {
    pub fn table(&self) -> String {
        HEADER.to_owned() + &self.mutants.iter().map(Search::table_row).collect::<String>()
    }
}

/// The attempts to catch one planted bug, or a control run without a bug.
#[derive(Debug, Deserialize, Serialize)]
pub struct Search {
    pub name: String,
    pub workload: String,
    pub nemesis: String,
    pub nodes: usize,
    /// For a bug, PASS means caught and FAIL means missed.
    pub verdict: Validity,
    /// The guarantees that a run violated.
    pub violated: Vec<String>,
    /// The checkers whose own verdict on that run was FAIL.
    pub failed_checkers: Vec<String>,
    /// The checkers that had to find the bug themselves, and did not.
    pub silent_checkers: Vec<String>,
    /// The main properties whose row failed in that run.
    pub failed_properties: Vec<String>,
    /// The reason of each run that had no verdict.
    pub unknown_runs: Vec<String>,
    /// Why the verdict is UNKNOWN.
    pub reason: String,
    /// The seed of the last run.
    pub seed: Option<u64>,
    pub seconds: f64,
}

/// The run of one seed.
#[derive(Debug)]
pub struct Attempt {
    pub seed: u64,
    pub seconds: f64,
    pub verdict: Validity,
    /// `None` if the tier could not execute the run.
    pub result: Option<RunResult>,
    /// Why the run did not pass.
    pub reason: String,
    /// The reason of each execution of this seed that had no verdict.
    pub unknown_runs: Vec<String>,
    /// The run has no verdict, and the tier lets no other seed make up for it.
    pub ends_search: bool,
}

impl Search {
    /// A search that has not begun. `name` is the bug's label, or [`CONTROL`].
    pub fn new(name: &str, bug: &Planted, nodes: usize) -> Search {
        Search {
            name: name.into(),
            workload: bug.workload.name().into(),
            nemesis: bug.nemesis.name().into(),
            nodes,
            verdict: Validity::Unknown,
            violated: Vec::new(),
            failed_checkers: Vec::new(),
            silent_checkers: Vec::new(),
            failed_properties: Vec::new(),
            unknown_runs: Vec::new(),
            reason: "interrupted".into(),
            seed: None,
            seconds: 0.0,
        }
    }

    /// Consumes attempts until one catches the bug: it violates a guarantee that the bug is known to break, and each of
    /// `checkers` has found that by itself.
    ///
    /// The bug counts as missed only if every seed was run to a result, and some run had a verdict.
    pub fn run(
        mut self,
        bug: &Planted,
        checkers: &[(&str, Invariant)],
        attempts: impl Iterator<Item = Attempt>,
        is_interrupted: impl Fn() -> bool,
    ) -> Search {
        let mut has_verdict = false;
        let mut broken_run = None;
        for attempt in attempts {
            self.add(&attempt);
            match &attempt.result {
                _ if attempt.ends_search => return self,
                Some(result) if attempt.verdict == Validity::False && bug.is_caught_by(result) => {
                    self.silent_checkers = silent(checkers, result);
                    if self.silent_checkers.is_empty() {
                        return Search { verdict: Validity::True, ..self };
                    }
                }
                Some(_) => {}
                None => broken_run = Some(attempt.reason),
            }
            has_verdict |= attempt.verdict != Validity::Unknown;
        }

        match is_interrupted().then(|| "interrupted".to_owned()).or(broken_run) {
            Some(reason) => Search { reason, ..self },
            None if has_verdict => Search { verdict: Validity::False, ..self },
            None => self,
        }
    }

    /// Records a run, without a decision.
    pub fn add(&mut self, attempt: &Attempt) {
        self.seed = Some(attempt.seed);
        self.seconds += attempt.seconds;
        self.reason.clone_from(&attempt.reason);
        self.unknown_runs.extend_from_slice(&attempt.unknown_runs);
        if let Some(result) = attempt.result.as_ref().filter(|result| !result.violated.is_empty()) {
            self.violated.clone_from(&result.violated);
            self.failed_checkers.clone_from(&result.failed_checkers);
            self.failed_properties.clone_from(&result.failed_properties);
        }
    }

    /// The text of the table's "caught by" cell.
    pub fn describe(&self) -> String {
        let violated = self.violated.join(" ");
        match (self.name == CONTROL, self.verdict) {
            (true, Validity::True) => "PASS".into(),
            (true, Validity::False) => format!("**FAIL** {violated}"),
            (true, Validity::Unknown) => format!("**UNKNOWN** {}", self.reason),
            (false, Validity::True) => violated,
            (false, Validity::False) if violated.is_empty() => "**missed**".into(),
            (false, Validity::False) if !self.silent_checkers.is_empty() => {
                format!("**missed** by {} (violated: {violated})", self.silent_checkers.join(" and "))
            }
            (false, Validity::False) => format!("**missed** (violated: {violated})"),
            (false, Validity::Unknown) => format!("**unproven**: {}", self.reason),
        }
    }

    /// The search as a row below [`HEADER`].
    pub fn table_row(&self) -> String {
        let Search { name, workload, nemesis, seconds, .. } = self;
        let seed = self.seed.map_or("-".into(), |seed| seed.to_string());
        let is_caught = self.verdict == Validity::True && name != CONTROL && !self.failed_checkers.is_empty();
        let checkers = if is_caught { self.failed_checkers.join(", ") } else { "-".into() };
        let [caught_by, checkers] = [self.describe(), checkers].map(|cell| cell.replace('\n', " ").replace('|', "/"));
        format!("| {name} | {workload} | {nemesis} | {caught_by} | {seed} | {seconds:.0} | {checkers} |\n")
    }
}

/// The checkers that did not report their guarantee themselves.
fn silent(checkers: &[(&str, Invariant)], result: &RunResult) -> Vec<String> {
    let has_found = |checker: &str, id: &Invariant| {
        result.violated_by_checker.get(checker).is_some_and(|ids| ids.iter().any(|found| found == id.id()))
    };
    checkers.iter().filter(|(checker, id)| !has_found(checker, id)).map(|(checker, _)| checker.to_string()).collect()
}
