//! Checks a history against all invariants, and produces a verdict.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;

use crate::availability::Availability;
use crate::facts::Facts;
use crate::facts::healing::{self, Healing};
use crate::findings::Tally;
use crate::history::{self, FileError, HistoryError, Op};
use crate::invariants::{Invariant, coverage, g2, s9};
use crate::replay::replay;
use crate::search::Partitions;
use crate::wgl::Limits;

mod availability;
mod checkers;
mod diagnostics;
mod gossip;
mod reason;
mod starvation;
#[cfg(test)]
mod tests;

pub use crate::findings::{Broken, Findings, Linearizability, Validity, Violation};
pub use crate::invariants::coverage::RequiredEvent;
pub use checkers::Checker;
pub use diagnostics::Diagnostics;
pub use starvation::Starvation;

/// The result for one invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    pub id: Invariant,
    pub name: &'static str,
    pub validity: Validity,
    /// The number of events that could have violated it. If it is zero, the result is unknown.
    pub count: u64,
    /// Whether an unknown result makes the run's verdict unknown.
    pub required: bool,
    pub violations: Vec<Violation>,
    /// A remark for the report, such as a part that was not checked.
    pub note: Option<String>,
}

/// Options for checking a history. The default checks all invariants and linearizability, requires none, and reads the
/// clock rates from the history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    pub invariants: BTreeSet<Invariant>,
    /// Invariants that need at least one comparison. Otherwise the verdict is unknown.
    pub required: BTreeSet<Invariant>,
    /// Whether monotonic clock rates stayed within the drift margin. If not, invariant S1 ignores the holders' local deadlines.
    pub rates_are_sane: Option<bool>,
    /// Events that the run must contain. Otherwise it did not test its scenario, and the verdict is unknown.
    pub must_happen: Vec<RequiredEvent>,
    /// The time in which a published metadata entry must arrive at every reachable node, in nanoseconds. `None`
    /// skips invariant G2.
    pub gossip_bound_ns: Option<i64>,
    /// A longer bound for metadata that propagates while a node is down or a link is cut.
    pub gossip_degraded_bound_ns: Option<i64>,
    /// Whether invariant G2 also forbids declaring a reachable node dead.
    pub forbid_false_deaths: bool,
    /// The cluster's nodes. `None` skips invariants A1 to A5.
    pub availability_of: Option<Vec<String>>,
    /// Whether the nodes promise invariant A5. If it is also required, a large write must cross narrow links.
    pub stable_leader: bool,
    /// When the machine delayed a thread for long enough to cause an election, in nanoseconds.
    pub delays: Vec<RangeInclusive<i64>>,
    /// The periods in which the machine was starved of CPU. A deadline that was missed because of that is reported as unknown.
    pub starvation: Starvation,
    /// The time and memory limits of the linearizability search.
    pub limits: Limits,
    /// The history is truncated, so final reads are not required.
    pub truncated: bool,
    /// Whether to replay a history that has log indexes. Turn it off for an excerpt, which cannot be replayed.
    pub replay: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            invariants: Invariant::CATALOGUE.into(),
            required: BTreeSet::new(),
            rates_are_sane: None,
            must_happen: Vec::new(),
            gossip_bound_ns: None,
            gossip_degraded_bound_ns: None,
            forbid_false_deaths: false,
            availability_of: None,
            stable_leader: false,
            delays: Vec::new(),
            starvation: Starvation::default(),
            limits: Limits::default(),
            truncated: false,
            replay: true,
        }
    }
}

impl Options {
    /// Options that check only this invariant, and require it.
    pub fn only(invariant: Invariant) -> Self {
        Self { invariants: [invariant].into(), required: [invariant].into(), ..Self::default() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    pub validity: Validity,
    /// The result for each invariant, in report order.
    pub checks: Vec<Check>,
    /// The halves of invariant S9: each file was scanned once, and each secret was reported once.
    pub scan: [Check; 2],
    pub availability: Availability,
    /// Whether the holders' local lease deadlines were checked.
    pub rates_are_sane: bool,
    pub linearizability: Option<Linearizability>,
    /// Each checker's own verdict, if several checked the history.
    pub checkers: Vec<Checker>,
    /// If nothing could be checked, the reason.
    pub reason: Option<String>,
    /// Set by [`Verdict::with_diagnostics`].
    pub diagnostics: Diagnostics,
}

impl Verdict {
    pub fn check(&self, id: Invariant) -> Option<&Check> {
        self.checks.iter().find(|c| c.id == id)
    }

    /// Whether any check has a result or is required.
    fn has_verdict(&self) -> bool {
        self.checks.iter().any(|c| c.validity != Validity::Unknown || c.required)
    }

    /// Whether a check or the search explains why the verdict is unknown.
    fn explains_unknown(&self) -> bool {
        let search = self.linearizability.as_ref();
        self.checks.iter().any(|c| c.required && c.validity == Validity::Unknown)
            || search.is_some_and(|l| l.validity == Validity::Unknown && l.note.is_some())
    }

    /// Every violation, with its invariant's id. Linearizability violations come last, with the id `L`.
    pub fn violations(&self) -> impl Iterator<Item = (&'static str, &Violation)> {
        let invariants = self.checks.iter().flat_map(|c| c.violations.iter().map(|v| (c.id.id(), v)));
        invariants.chain(self.linearizability.iter().flat_map(|l| l.anomalies.iter().map(|v| ("L", v))))
    }

    /// The number of violations and node failures. A failed run has at least one.
    pub fn anomalies(&self) -> usize {
        let found = self.violations().count() + self.diagnostics.system.len();
        found.max(usize::from(self.validity == Validity::False))
    }

    /// Merges the linearizability result into the verdict. An empty result leaves the validity as it is.
    #[must_use]
    pub fn with_linearizability(mut self, found: Linearizability) -> Self {
        if found.count > 0 || found.validity == Validity::False || found.note.is_some() {
            let before = self.has_verdict().then_some(self.validity);
            self.validity = Validity::merge(before.into_iter().chain([found.validity]));
        }
        self.linearizability = Some(found);
        self
    }
}

/// Checks a history. If the responses carry log indexes, the log is replayed ([`crate::replay`]). Otherwise a
/// linearization is searched for ([`crate::search`]).
///
/// The search can also check an excerpt: it uses the order of the slice, not the ops' indices. It skips runs with
/// ambiguous names, and lists them under [`Invariant::Names`]. [`Invariant::S6`] lists nodes that still have faults. In
/// both cases the verdict is unknown or invalid, never valid.
///
/// # Errors
///
/// The history is ill-formed, for example because a process has two concurrent calls.
pub fn judge(ops: &[Op], options: &Options) -> Result<Verdict, HistoryError> {
    let mut facts = Facts::new(ops, options.rates_are_sane)?;
    if options.truncated {
        facts.healing = Healing::Truncated;
    }
    let replayed = if options.replay { replay(ops, facts.rates_are_sane)? } else { None };
    let is_searched = replayed.is_none();
    let (found, checker, undecided_reason) = match replayed {
        Some(found) => (found, "replay", "undecided because of unanswered calls"),
        None => (Partitions::of(&facts)?.search(options.limits), "wgl", "gave up"),
    };
    let mut checks: Vec<Check> = Vec::new();
    for &id in &options.invariants {
        let mut tally = id.check(&facts);
        tally.count += found.counts.get(id.id()).copied().unwrap_or(0);
        tally.violations.extend(found.violations(id.id()));
        let mut check = finish(id, tally, options.required.contains(&id), note(id, &facts));
        if id == Invariant::S6 {
            check = limit_after_failed_heal(check, &facts);
            check = options.starvation.excuse(check, Starvation::RECOVERY_NS);
        }
        if id == Invariant::G1 {
            check = options.starvation.excuse(check, Starvation::CONVERGENCE_NS);
        }
        checks.push(check);
    }
    if let Some(healthy) = options.gossip_bound_ns {
        checks.push(gossip::check(&facts, g2::Bounds { healthy, degraded: options.gossip_degraded_bound_ns }, options));
    }
    let (availability, of_availability) = availability::check(&facts, options)?;
    checks.extend(of_availability);
    if !options.must_happen.is_empty() {
        let (tally, missing) = coverage::check(&facts, &options.must_happen);
        let mut check = finish(Invariant::Faults, tally, true, None);
        if !missing.is_empty() {
            check.validity = Validity::Unknown;
            check.note = Some(missing.join("; "));
        }
        checks.push(check);
    }
    if is_searched && !facts.left_out.is_empty() {
        let note = format!("left out: {}", facts.left_out.join("; "));
        checks.push(finish(Invariant::Names, Tally::default(), true, Some(note)));
    }
    let counted = checks.iter().filter(|c| c.validity != Validity::Unknown || c.required);
    let validity = Validity::merge(counted.map(|c| c.validity));
    let rates_are_sane = facts.rates_are_sane;
    let diagnostics = Diagnostics::default();
    let checkers = Vec::new();
    let scan = s9::halves(&facts).map(|half| finish(Invariant::S9, half, false, None));
    let mut verdict = Verdict {
        validity,
        checks,
        scan,
        availability,
        rates_are_sane,
        linearizability: None,
        checkers,
        reason: None,
        diagnostics,
    };
    verdict = verdict.with_linearizability(found.linearizability(checker, undecided_reason));
    if verdict.validity == Validity::Unknown && !verdict.explains_unknown() {
        verdict.reason = Some(reason::of_nothing_judged(ops, &facts.calls));
    }
    Ok(verdict)
}

/// Whether a history, which may still grow, contains each of these events.
///
/// # Errors
///
/// The history is ill-formed.
pub fn has_events(ops: &[Op], wanted: &[RequiredEvent]) -> Result<bool, HistoryError> {
    let (_, missing) = coverage::check(&Facts::new(ops, None)?, wanted);
    Ok(missing.is_empty())
}

/// Reads and checks a history file from any test tier. A truncated history is checked up to its end, and is never
/// reported as valid.
///
/// # Errors
///
/// The file is missing or is not a history.
pub fn check_file(path: &Path, options: &Options) -> Result<(Vec<Op>, Verdict), FileError> {
    let recording = match history::load(path) {
        Ok(recording) => recording,
        Err(damage) => return violation_before(path, options, damage),
    };
    let harness = recording.warning().into_iter().collect();
    let options = Options { truncated: options.truncated || recording.truncated.is_some(), ..options.clone() };
    let ops = recording.ops;
    let verdict = judge(&ops, &options).map_err(|error| {
        let source = HistoryError { line: line_of(path, &error), ..error };
        FileError::History { path: path.to_owned(), source }
    })?;
    Ok((ops, verdict.with_diagnostics(Diagnostics { harness, ..Diagnostics::default() })))
}

/// Corruption in the middle of a file must not mask an earlier violation. If there is no such violation, the file is rejected.
fn violation_before(path: &Path, options: &Options, damage: FileError) -> Result<(Vec<Op>, Verdict), FileError> {
    let Ok(ops) = history::open(path) else { return Err(damage) };
    let ops: Vec<Op> = ops.map_while(Result::ok).collect();
    match judge(&ops, &Options { truncated: true, ..options.clone() }) {
        Ok(verdict) if verdict.validity == Validity::False => {
            let harness = vec![format!("only the ops before the corruption were checked: {damage}")];
            Ok((ops, verdict.with_diagnostics(Diagnostics { harness, ..Diagnostics::default() })))
        }
        _ => Err(damage),
    }
}

/// The line number of the op that caused an error. It rereads the file, so that ops need not store their lines.
fn line_of(path: &Path, error: &HistoryError) -> u64 {
    let Some((index, mut ops)) = error.index.zip(history::open(path).ok()) else { return error.line };
    while let Some(Ok(op)) = ops.next() {
        if op.index == index {
            return ops.op_line();
        }
    }
    error.line
}

fn finish(id: Invariant, tally: Tally, required: bool, note: Option<String>) -> Check {
    let validity = match (tally.violations.is_empty(), tally.count) {
        (false, _) => Validity::False,
        (true, 0) => Validity::Unknown,
        (true, _) => Validity::True,
    };
    let count = tally.count.max(tally.violations.len() as u64);
    Check { id, name: id.title(), validity, count, required, violations: tally.violations, note }
}

/// If the heal op failed, the progress check may be reported as unknown or invalid, but never as valid.
fn limit_after_failed_heal(check: Check, facts: &Facts<'_>) -> Check {
    match healing::left_out(facts.ops, &facts.healing) {
        None => check,
        Some(note) => Check {
            validity: check.validity.max(Validity::Unknown),
            required: true,
            note: Some(format!("left out: {note}")),
            ..check
        },
    }
}

fn note(id: Invariant, facts: &Facts<'_>) -> Option<String> {
    (id == Invariant::S1 && !facts.rates_are_sane).then(|| {
        "clock rates exceeded the drift margin: lease overlap on the workers' clocks was not checked".to_owned()
    })
}
