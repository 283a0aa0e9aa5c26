//! Checks a history against all invariants, and produces a verdict.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::allowances::Allowance;
use crate::availability::Availability;
use crate::facts::Facts;
use crate::facts::healing::{self, Healing};
use crate::findings::Tally;
use crate::guarantees::Invariant;
use crate::history::{HistoryError, Op};
use crate::injected::observed_faults;
use crate::invariants::{self, coverage, g2, s9};
use crate::periods::Stall;
use crate::progress::Progress;
use crate::replay::replay;
use crate::rules::Rule;
use crate::search::Partitions;
use crate::wgl::Limits;

mod availability;
mod checkers;
mod damaged;
mod finding;
mod gossip;
mod reason;
mod rule;
mod starvation;
#[cfg(test)]
mod tests;

pub use crate::findings::{Broken, Findings, Rollback, Validity, Violation};
pub use crate::invariants::coverage::RequiredEvent;
pub use checkers::{Checker, HARNESS, Source};
pub use damaged::{check_file, judge_recording};
use finding::Finder;
pub use finding::{Finding, Subject};
pub use rule::{Diagnostics, Doubt};
pub use starvation::Starvation;
use starvation::has_stalled_phase;

/// The result for one invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    pub id: Invariant,
    pub validity: Validity,
    /// The number of events that could have violated it. If it is zero, the result is unknown.
    pub count: u64,
    /// Whether an unknown result makes the run's verdict unknown.
    pub required: bool,
    /// The kind of finding, if the result is unknown.
    pub doubt: Doubt,
    pub violations: Vec<Violation>,
    /// Who found each of the violations.
    finders: Vec<Finder>,
    /// The rules that found a violation, or another reason why the run cannot pass.
    pub failed: BTreeSet<Rule>,
    /// A remark for the report, such as a part that was not checked.
    pub note: Option<String>,
}

impl Check {
    /// A check without any comparison is unknown.
    fn new(id: Invariant, tally: Tally, required: bool, note: Option<String>) -> Self {
        let mut check = Check {
            id,
            validity: if tally.count == 0 { Validity::Unknown } else { Validity::True },
            count: tally.count.max(tally.violations.len() as u64),
            required,
            doubt: Doubt::TooLittleEvidence,
            violations: Vec::new(),
            finders: Vec::new(),
            failed: BTreeSet::new(),
            note,
        };
        check.add_violations(tally.violations);
        check
    }

    fn add_violations(&mut self, violations: Vec<(Rule, Violation)>) {
        for (rule, violation) in violations {
            self.add_violation(if rule == Rule::Model { Finder::Model } else { Finder::Invariants }, violation);
            self.failed.insert(rule);
        }
    }

    fn add_violation(&mut self, finder: Finder, violation: Violation) {
        self.validity = Validity::False;
        self.violations.push(violation);
        self.finders.push(finder);
    }

    /// Records a finding that is no violation, but keeps the run from passing.
    fn fail_with_doubt(&mut self, rule: Rule, doubt: Doubt, note: String) {
        self.failed.insert(rule);
        self.add_doubt(doubt, note);
    }

    /// Keeps the check, and with it the run, from passing.
    fn add_doubt(&mut self, doubt: Doubt, note: String) {
        self.validity = self.validity.max(Validity::Unknown);
        self.required = true;
        if doubt >= self.doubt {
            self.doubt = doubt;
            self.note = Some(note);
        }
    }
}

/// Options for checking a history. The default checks all invariants and linearizability, requires none, and reads the
/// clock rates from the history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Selects among the invariants that no other option controls. Linearizability is always checked.
    pub invariants: BTreeSet<Invariant>,
    /// Invariants that need at least one comparison. Otherwise the verdict is unknown.
    pub required: BTreeSet<Invariant>,
    /// Whether monotonic clock rates stayed within the drift margin.
    /// If not, invariant S1 ignores the holders' local deadlines.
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
    /// By how much the nodes' election timeout exceeds the default. The bounds of invariants A1 to A5 grow with it.
    pub extra_election_timeout: Duration,
    /// Whether the nodes promise invariant A5. If it is also required, a large write must cross narrow links.
    pub stable_leader: bool,
    /// Whether each error without a log position needs a cause. See [`Invariant::Errors`].
    pub checks_errors: bool,
    /// Whether that check also requires that each frequent kind of call works at some time in this history.
    pub checks_call_kinds: bool,
    /// When the machine delayed a thread for long enough to cause an election, in nanoseconds.
    pub delays: Vec<RangeInclusive<i64>>,
    /// The periods in which the machine was starved of CPU.
    /// A deadline that was missed because of that is reported as unknown.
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
            invariants: Invariant::ALL.iter().copied().collect(),
            required: BTreeSet::new(),
            rates_are_sane: None,
            must_happen: Vec::new(),
            gossip_bound_ns: None,
            gossip_degraded_bound_ns: None,
            forbid_false_deaths: false,
            availability_of: None,
            extra_election_timeout: Duration::ZERO,
            stable_leader: false,
            checks_errors: true,
            checks_call_kinds: true,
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
    /// Whether the log was replayed. If not, a linearization was searched for.
    pub is_replayed: bool,
    /// The result of the comparison with the model, whatever other checkers say about linearizability.
    model_validity: Validity,
    /// Whether the replay left out a run that has shards.
    pub(crate) has_unplaced_shards: bool,
    /// The verdicts that other checkers reported. See also [`Verdict::all_checkers`].
    pub checkers: Vec<Checker>,
    /// If nothing could be checked, the reason.
    pub reason: Option<String>,
    /// The places at which the log went back. Each is also a violation of S8.
    pub rollbacks: Vec<Rollback>,
    /// Why only a part of the history could be checked.
    pub error: Option<String>,
    /// Set by [`Verdict::with_diagnostics`].
    pub diagnostics: Diagnostics,
}

impl Verdict {
    pub fn check(&self, id: Invariant) -> Option<&Check> {
        self.checks.iter().find(|c| c.id == id)
    }

    pub fn linearizability(&self) -> &Check {
        self.check(Invariant::L).expect("`judge` always checks linearizability")
    }

    /// Every violation, with its invariant.
    pub fn violations(&self) -> impl Iterator<Item = (Invariant, &Violation)> {
        self.checks.iter().flat_map(|check| check.violations.iter().map(|violation| (check.id, violation)))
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

    let (found, is_replayed) = compare_with_model(&facts, options)?;
    // A1 to A5, and E, which needs the same healthy periods.
    let (availability, availability_checks) = availability::check(&facts, options, is_replayed)?;

    let mut checks = check_invariants(&facts, &found, options);
    checks.extend(check_gossip_speed(&facts, options));
    checks.extend(availability_checks);
    checks.extend(check_faults(&facts, options));
    checks.extend(check_names(&facts, is_replayed));
    let linearizability = check_linearizability(&found, is_replayed);
    let model_validity = linearizability.validity;
    checks.push(linearizability);

    let has_result = checks.iter().any(|check| check.validity != Validity::Unknown || check.required);
    let mut verdict = Verdict {
        validity: Validity::Unknown,
        checks,
        scan: s9::halves(&facts).map(|half| Check::new(Invariant::S9, half, false, None)),
        availability,
        rates_are_sane: facts.rates_are_sane,
        is_replayed,
        model_validity,
        has_unplaced_shards: found.has_unplaced_shards,
        checkers: Vec::new(),
        reason: (!has_result).then(|| reason::of_nothing_judged(ops, &facts.calls)),
        rollbacks: found.rollbacks,
        error: None,
        diagnostics: Diagnostics::default(),
    };
    verdict.decide();
    Ok(verdict)
}

/// Compares the responses with the model. Also returns whether the log could be replayed.
fn compare_with_model(facts: &Facts<'_>, options: &Options) -> Result<(Findings, bool), HistoryError> {
    let replayed = if options.replay { replay(facts.ops, facts.rates_are_sane)? } else { None };
    Ok(match replayed {
        Some(found) => (with_search(found, facts, options.limits), true),
        None => (Partitions::of(facts)?.search(options.limits), false),
    })
}

/// Lets the search try what the replay could not decide. It checks less than the replay, so only its violations count.
fn with_search(mut found: Findings, facts: &Facts<'_>, limits: Limits) -> Findings {
    if !found.is_decided()
        && let Ok(parts) = Partitions::of(facts)
    {
        found.broken.extend(parts.search(limits).broken);
    }
    found
}

/// Runs each selected invariant's own check, and adds what the comparison with the model found for it.
fn check_invariants(facts: &Facts<'_>, found: &Findings, options: &Options) -> Vec<Check> {
    let mut checks = Vec::new();
    let mut progress = Progress::start("invariants checked", Some(options.invariants.len()));

    for (done, &id) in options.invariants.iter().enumerate() {
        progress.update(done);
        let Some(mut tally) = invariants::check(id, facts) else { continue };
        tally.count += found.counts.get(&id).copied().unwrap_or(0);
        tally.report(Rule::Model, found.violations(id));

        let mut check = options.starvation.judge(|stall| {
            let mut tally = tally.clone();
            tally.violations.retain(|(_, violation)| !is_due_to_stall(id, violation, stall));
            Check::new(id, tally, options.required.contains(&id), clock_rate_note(id, facts))
        });
        // The tier reports why a heal op failed.
        if id == Invariant::S6
            && let Some(note) = healing::left_out(facts.ops, &facts.healing)
        {
            check.fail_with_doubt(Rule::UnhealedFault, Doubt::TooLittleEvidence, format!("left out: {note}"));
        }
        if found.suspected == Some(id) {
            check.add_doubt(Doubt::Unexplained, "a response may violate it: see Linearizability".to_owned());
        }
        checks.push(check);
    }
    checks
}

/// Of the invariants without a time bound of their own, only S6 and G1 depend on a deadline.
fn is_due_to_stall(id: Invariant, violation: &Violation, stall: &Stall<'_>) -> bool {
    let window = match id {
        Invariant::S6 => Allowance::AllPhases,
        Invariant::G1 => Allowance::ConvergencePhase,
        _ => return false,
    };
    has_stalled_phase(stall, violation.time, window.nanos())
}

fn check_gossip_speed(facts: &Facts<'_>, options: &Options) -> Option<Check> {
    let bounds = g2::Bounds { healthy: options.gossip_bound_ns?, degraded: options.gossip_degraded_bound_ns };
    Some(options.starvation.judge(|stall| gossip::check(facts, bounds, options, stall)))
}

/// Lists the runs that the search skipped because of ambiguous names. A replay skips none.
fn check_names(facts: &Facts<'_>, is_replayed: bool) -> Option<Check> {
    if is_replayed || facts.left_out.is_empty() {
        return None;
    }
    let note = format!("left out: {}", facts.left_out.join("; "));
    let mut check = Check::new(Invariant::Names, Tally::default(), false, None);
    check.fail_with_doubt(Rule::AmbiguousName, Doubt::TooLittleEvidence, note);
    Some(check)
}

/// Any response that contradicts the model fails this check, even if it is listed under another invariant.
fn check_linearizability(found: &Findings, is_replayed: bool) -> Check {
    let mut tally = Tally { count: found.count, violations: Vec::new() };
    tally.report(Rule::Model, found.violations(Invariant::L));

    let mut check = Check { validity: found.validity(), ..Check::new(Invariant::L, tally, false, None) };
    if !found.unplaced.is_empty() {
        let note = format!("runs that the replay left out: {}", found.unplaced.join("; "));
        if found.has_unplaced_shards {
            check.fail_with_doubt(Rule::Undecided, Doubt::Unexplained, note);
        } else {
            check.note = Some(note);
        }
    }
    // Without the other runs, the replay may be unable to explain a first fence. The call above is then the cause.
    if !found.unsure.is_empty() && !found.has_unplaced_shards {
        let why = if is_replayed { "undecided because of unanswered calls" } else { "gave up" };
        check.fail_with_doubt(Rule::Undecided, Doubt::Unexplained, format!("{why}: {}", found.unsure.join("; ")));
    }
    check
}

/// Counts the faults whose effect was observed, and names the required events that are missing.
fn check_faults(facts: &Facts<'_>, options: &Options) -> Option<Check> {
    if options.must_happen.is_empty() && options.availability_of.is_none() {
        return None;
    }

    let count = observed_faults(facts.ops);
    let note = (count == 0).then(|| "no fault was observed".to_owned());
    let mut check = Check::new(Invariant::Faults, Tally { count, violations: Vec::new() }, count > 0, note);

    let missing = coverage::missing(facts, &options.must_happen);
    if !missing.is_empty() {
        check.fail_with_doubt(Rule::MissingEvent, Doubt::TooLittleEvidence, missing.join("; "));
    }
    Some(check)
}

/// Whether a history, which may still grow, contains each of these events.
///
/// # Errors
///
/// The history is ill-formed.
pub fn has_events(ops: &[Op], wanted: &[RequiredEvent]) -> Result<bool, HistoryError> {
    Ok(coverage::missing(&Facts::new(ops, None)?, wanted).is_empty())
}

fn clock_rate_note(id: Invariant, facts: &Facts<'_>) -> Option<String> {
    (id == Invariant::S1 && !facts.rates_are_sane).then(|| {
        "clock rates exceeded the drift margin: lease overlap on the workers' clocks was not checked".to_owned()
    })
}
