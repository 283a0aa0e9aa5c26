//! The verdicts of several independent checkers of one history.

use super::{Doubt, Validity, Verdict, Violation, finish};
use crate::findings::Tally;
use crate::invariants::Invariant;

/// One checker's own verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checker {
    /// The checker's name, for example `Knossos`.
    pub name: String,
    pub validity: Validity,
    /// The kind of finding, if the result is unknown.
    pub doubt: Doubt,
    /// A summary of the checks, or the reason for an unknown result.
    pub detail: String,
}

impl Checker {
    /// Whether this checker has failed, and its detail has this id between colons, as in `entry 7: S2: …`.
    fn reports(&self, id: &str) -> bool {
        self.validity == Validity::False && self.detail.split(": ").any(|part| part == id)
    }
}

impl Verdict {
    /// This crate's verdict on the responses, as an entry in the list of checkers.
    pub fn own_checker(&self) -> Option<Checker> {
        let found = self.linearizability.as_ref()?;
        let validity = if self.violations().next().is_some() { Validity::False } else { found.validity };
        let doubt = if found.note.is_some() { Doubt::Unexplained } else { Doubt::TooLittleEvidence };
        Some(Checker { name: found.checker.clone(), validity, doubt, detail: format!("{} responses", found.count) })
    }

    /// Adds another checker's violation to the check with this id, or else to [`Invariant::Workload`].
    pub fn add_violation(&mut self, id: &str, mut violation: Violation) {
        if let Some(search) = self.linearizability.as_mut().filter(|_| id == "L") {
            search.validity = Validity::False;
            search.anomalies.push(violation);
        } else if let Some(check) = self.checks.iter_mut().find(|check| check.id.id() == id) {
            check.validity = Validity::False;
            check.violations.push(violation);
            check.count = check.count.max(check.violations.len() as u64);
        } else {
            if self.check(Invariant::Workload).is_none() {
                self.checks.push(finish(Invariant::Workload, Tally::default(), true, None));
            }
            violation.message = format!("{id}: {}", violation.message);
            self.add_violation(Invariant::Workload.id(), violation);
        }
        self.decide();
    }

    /// Lists the checkers in the report. The overall verdict is no better than the worst checker's verdict, and a
    /// guarantee fails if a checker reports it as violated.
    #[must_use]
    pub fn with_checkers(mut self, checkers: Vec<Checker>) -> Self {
        let ids: Vec<&str> = self.checks.iter().map(|check| check.id.id()).chain(["L"]).collect();
        for id in ids {
            if let Some(checker) = checkers.iter().find(|checker| checker.reports(id))
                && self.violations().all(|(violated, _)| violated != id)
            {
                let message = format!("found by the checker {}", checker.name);
                self.add_violation(id, Violation { message, ops: Vec::new(), time: 0 });
            }
        }
        self.checkers.extend(checkers);
        self.decide();
        self
    }
}
