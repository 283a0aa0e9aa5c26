//! The history checker's part of the [table of checks](gossip_check::table). Each row edits a recorded run.
//! All times are in milliseconds.

mod availability;
mod errors;
mod gossip;
mod run;
mod safety;
mod starvation;

use std::collections::BTreeSet;
use std::fmt::Debug;

use gossip_check::allowances::{Allowance, Exemption};
use gossip_check::bounds::{Bound, Excuse};
use gossip_check::guarantees::Invariant;
use gossip_check::judge::{Check, Validity, Verdict};
use gossip_check::rules::Rule;
use gossip_check::table::Table;
use run::Run;
use strum::VariantArray;

/// Only the core's simulator has uniformly slow links.
const ROUND_TRIPS: [Excuse; 3] = [Excuse::WriteRoundTrips, Excuse::LongRoundTrips, Excuse::ElectionRoundTrips];

#[test]
fn every_rule_can_fail_and_no_excuse_is_too_long() {
    let excuses: Vec<Excuse> =
        Excuse::VARIANTS.iter().copied().filter(|excuse| !ROUND_TRIPS.contains(excuse)).collect();
    let table = Table::new(Rule::VARIANTS)
        .requiring(Invariant::ALL)
        .requiring(Bound::VARIANTS)
        .requiring(&excuses)
        .requiring(Allowance::VARIANTS)
        .requiring(Exemption::VARIANTS);

    let mut rows = Rows { table, invariants: BTreeSet::new() };
    safety::add(&mut rows);
    gossip::add(&mut rows);
    availability::add(&mut rows);
    errors::add(&mut rows);
    starvation::add(&mut rows);

    match rows.table.finish() {
        Ok(count) => println!("{count} rows"),
        Err(failures) => panic!("{failures}"),
    }
}

struct Rows {
    table: Table,
    /// The invariants that have a row. The first row of one of its rules adds it.
    invariants: BTreeSet<Invariant>,
}

impl Rows {
    fn rule(&mut self, rule: Rule, control: &Run, defect: impl FnOnce(Run) -> Run) {
        let verdicts = [control.verdict(), defect(control.clone()).verdict()];
        self.table.rule(rule, |has_defect| failed_rules(&verdicts[usize::from(has_defect)]));
        self.invariant_of(rule, &verdicts);
    }

    /// `run` returns a run with a defect of the given size.
    fn limit(&mut self, limit: impl Debug, rule: Rule, sizes: [u64; 2], run: impl Fn(i64) -> Run) {
        let verdicts = sizes.map(|size| run(size as i64).verdict());
        self.table.limit(limit, rule, sizes, |size| failed_rules(&verdicts[usize::from(size == sizes[1])]));
        self.invariant_of(rule, &verdicts);
    }

    /// The same defect occurs in two cases, of which the exemption covers only the first.
    fn exemption<Case: Copy>(&mut self, exemption: Exemption, rule: Rule, cases: [Case; 2], run: impl Fn(Case) -> Run) {
        self.limit(exemption, rule, [0, 1], |case| run(cases[case as usize]));
    }

    fn invariant_of(&mut self, rule: Rule, verdicts: &[Verdict; 2]) {
        if let Some(id) = rule.invariant().filter(|id| !self.invariants.contains(id)) {
            self.invariant(id, verdicts);
        }
    }

    /// The verdicts are those of the control and of the defect.
    fn invariant(&mut self, id: Invariant, verdicts: &[Verdict; 2]) {
        self.invariants.insert(id);
        self.table.rule(id, |has_defect| failed(&verdicts[usize::from(has_defect)]).map(|check| check.id).collect());
    }
}

/// The checks whose findings keep the run from passing.
fn failed(verdict: &Verdict) -> impl Iterator<Item = &Check> {
    verdict.checks.iter().filter(|check| match check.validity {
        Validity::False => true,
        Validity::Unknown => check.required && !check.failed.is_empty(),
        Validity::True => false,
    })
}

/// A rule counts only if it is reported under its own invariant.
fn failed_rules(verdict: &Verdict) -> Vec<Rule> {
    let mut rules = Vec::new();
    for check in failed(verdict) {
        rules.extend(check.failed.iter().filter(|rule| rule.invariant().is_none_or(|id| id == check.id)));
    }
    rules
}
