//! The verdicts of several independent checkers of one history.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::finding::Finder;
use super::{Check, Doubt, Validity, Verdict, Violation};
use crate::findings::Tally;
use crate::guarantees::Invariant;

/// The name that is credited with a violation which the test tier found outside its checkers.
pub const HARNESS: &str = "harness";

/// Where a checker's verdict comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source {
    /// This crate's comparison with the model.
    Model,
    /// A check of the running nodes. If it fails, a result lists its name beside the violated guarantees.
    #[default]
    Cluster,
    /// Another checker of the history.
    History,
}

/// One checker's own verdict. A local run stores those of [`Source::Cluster`].
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Checker {
    /// The checker's name, for example `Knossos`.
    pub name: String,
    #[serde(skip)]
    pub source: Source,
    /// The guarantee whose row is no better than this verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guarantee: Option<Invariant>,
    #[serde(rename = "verdict")]
    pub validity: Validity,
    /// The kind of finding, if the result is unknown.
    #[serde(skip)]
    pub doubt: Doubt,
    /// A summary of the checks, or the reason for an unknown result.
    pub detail: String,
}

impl Checker {
    /// The verdict of a check of the running nodes.
    pub fn new(name: &str, validity: Validity, detail: String) -> Self {
        let name = name.to_owned();
        Checker { name, source: Source::Cluster, guarantee: None, validity, doubt: Doubt::Unexplained, detail }
    }
}

impl Verdict {
    /// The verdict of this crate's comparison with the model.
    pub fn own_checker(&self) -> Checker {
        let Check { doubt, count, .. } = *self.linearizability();
        let checker = Checker::new(self.model_name(), self.model_validity, format!("{count} responses"));
        Checker { source: Source::Model, guarantee: Some(Invariant::L), doubt, ..checker }
    }

    /// Each checker once. It has failed exactly if it made a finding.
    /// A checker that reports no verdict, such as that of the nodes, is listed only then.
    pub fn all_checkers(&self) -> Vec<Checker> {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for finding in self.findings() {
            *counts.entry(finding.checker).or_default() += 1;
        }

        let mut all: Vec<Checker> = Vec::new();
        for checker in &self.checkers {
            let has_violation = self.is_credited(&Finder::Other(checker.name.clone()));
            let validity = if has_violation { Validity::False } else { checker.validity };
            if !all.iter().any(|listed| listed.name == checker.name && listed.validity == validity) {
                all.push(Checker { validity, ..checker.clone() });
            }
        }
        all.push(self.own_checker());

        for (name, count) in counts {
            if !all.iter().any(|listed| listed.name == name && listed.validity == Validity::False) {
                let detail = if count == 1 { "1 finding".to_owned() } else { format!("{count} findings") };
                all.push(Checker::new(name, Validity::False, detail));
            }
        }
        all
    }

    /// Adds a violation that the test tier found itself.
    pub fn add_violation(&mut self, id: Invariant, violation: Violation) {
        self.add_violation_of(HARNESS, id, violation);
    }

    /// Adds a violation that the checker with this name found. Its invariant gets a check if it had none.
    pub fn add_violation_of(&mut self, checker: &str, id: Invariant, violation: Violation) {
        if self.check(id).is_none() {
            self.checks.push(Check::new(id, Tally::default(), true, None));
            self.checks.sort_by_key(|check| check.id);
        }
        if let Some(check) = self.checks.iter_mut().find(|check| check.id == id) {
            check.add_violation(Finder::Other(checker.to_owned()), violation);
            check.count = check.count.max(check.violations.len() as u64);
        }
        self.decide();
    }

    /// Adds the verdicts of other checkers, after their violations. The overall verdict is no better than the worst.
    /// If a checker of a guarantee failed and listed no violation, its failure becomes one.
    #[must_use]
    pub fn with_checkers(mut self, checkers: Vec<Checker>) -> Self {
        let failed = checkers.iter().filter(|checker| checker.validity == Validity::False);
        let unlisted: Vec<&Checker> =
            failed.filter(|checker| !self.is_credited(&Finder::Other(checker.name.clone()))).collect();
        for Checker { name, guarantee, detail, .. } in unlisted {
            if let Some(id) = *guarantee {
                let message = format!("found by the checker {name}: {detail}");
                self.add_violation_of(name, id, Violation { message, ops: Vec::new(), time: 0 });
            }
        }
        self.checkers.extend(checkers);
        self.decide();
        self
    }
}
