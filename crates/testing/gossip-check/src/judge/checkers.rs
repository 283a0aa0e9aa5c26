//! The verdicts of several independent checkers of one history.

use super::{Validity, Verdict};

/// One checker's own verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checker {
    /// The checker's name, for example `Knossos`.
    pub name: String,
    pub validity: Validity,
    /// A summary of the checks, or the reason for an unknown result.
    pub detail: String,
}

impl Verdict {
    /// This crate's verdict on the responses, as an entry in the list of checkers.
    pub fn own_checker(&self) -> Option<Checker> {
        let found = self.linearizability.as_ref()?;
        let validity = if self.violations().next().is_some() { Validity::False } else { found.validity };
        Some(Checker { name: found.checker.clone(), validity, detail: format!("{} responses", found.count) })
    }

    /// Lists the checkers in the report. The overall verdict is no better than the worst checker's verdict.
    #[must_use]
    pub fn with_checkers(self, checkers: Vec<Checker>) -> Self {
        let validity = Validity::merge(checkers.iter().map(|checker| checker.validity).chain([self.validity]));
        Self { validity, checkers, ..self }
    }
}
