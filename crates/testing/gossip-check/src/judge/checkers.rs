//! The verdicts of several independent checkers of one history.

use serde::{Deserialize, Serialize};

use super::{Check, Doubt, Validity, Verdict, Violation};
use crate::findings::Tally;
use crate::guarantees::Invariant;

/// Where a checker's verdict comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source {
    /// This crate. Its findings are already in [`Verdict::checks`].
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
    /// This crate's verdict on the responses, as an entry in the list of checkers.
    pub fn own_checker(&self) -> Checker {
        let Check { validity, doubt, count, .. } = *self.linearizability();
        let validity = if self.violations().next().is_some() { Validity::False } else { validity };
        let name = if self.is_replayed { "replay" } else { "wgl" };
        Checker { source: Source::Model, doubt, ..Checker::new(name, validity, format!("{count} responses")) }
    }

    /// Adds another checker's violation. Its invariant gets a check if it had none.
    pub fn add_violation(&mut self, id: Invariant, violation: Violation) {
        if let Some(check) = self.checks.iter_mut().find(|check| check.id == id) {
            check.validity = Validity::False;
            check.violations.push(violation);
            check.count = check.count.max(check.violations.len() as u64);
        } else {
            let check = Check::new(id, Tally::default(), true, None);
            self.checks.push(Check { validity: Validity::False, count: 1, violations: vec![violation], ..check });
            self.checks.sort_by_key(|check| check.id);
        }
        self.decide();
    }

    /// Lists the checkers in the report. The overall verdict is no better than the worst checker's verdict, and a
    /// guarantee fails if a checker reports it as violated.
    #[must_use]
    pub fn with_checkers(mut self, checkers: Vec<Checker>) -> Self {
        for checker in checkers.iter().filter(|checker| checker.validity == Validity::False) {
            if let Some(id) = checker.guarantee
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
