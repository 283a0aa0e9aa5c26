//! The one rule that turns findings into a verdict, in every tier.
//!
//! | finding | verdict |
//! |---|---|
//! | a violation | FAIL, whatever else happened |
//! | something unexplained | at best UNKNOWN, and no repeat clears it |
//! | too little evidence | UNKNOWN, and the run may be repeated |

use super::{Validity, Verdict};
use crate::guarantees::Invariant;

/// Why a result is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// The run saw nothing wrong, but did not test what it should.
    TooLittleEvidence,
    /// The run saw something that may be a fault of the service.
    #[default]
    Unexplained,
}

/// Findings and measurements that the history does not record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostics {
    /// Violations, such as a node's unexpected exit, a panic, or an error in a log.
    pub system: Vec<String>,
    /// Errors of the harness and its checkers. They are unexplained, because the service may have caused them.
    pub harness: Vec<String>,
    /// The reasons why the run gave too little evidence.
    pub missing_evidence: Vec<String>,
    /// Remarks that every report shows, such as a substitute for a fault. They do not affect the verdict.
    pub notes: Vec<String>,
    /// Figures that the text report leaves out. They do not affect the verdict either.
    pub measurements: Vec<String>,
    /// Why the tier ran no scan.
    pub scan_skipped: Option<String>,
    /// The machine's disk or another resource was exhausted.
    pub out_of_resources: bool,
}

impl Verdict {
    /// The findings of one kind, each in one line.
    pub fn doubts(&self, kind: Doubt) -> Vec<String> {
        let is_unknown = |validity: Validity, doubt: Doubt| validity == Validity::Unknown && doubt == kind;
        let mut lines = Vec::new();
        for check in self.checks.iter().filter(|check| check.required && is_unknown(check.validity, check.doubt)) {
            lines.push(format!("{} unknown: {}", check.id, check.note.as_deref().unwrap_or("nothing to check")));
        }
        for checker in self.checkers.iter().filter(|checker| is_unknown(checker.validity, checker.doubt)) {
            lines.push(format!("{} unknown: {}", checker.name, checker.detail));
        }
        let of_harness = match kind {
            Doubt::Unexplained => &self.diagnostics.harness,
            Doubt::TooLittleEvidence => {
                lines.extend(self.reason.clone());
                &self.diagnostics.missing_evidence
            }
        };
        lines.extend(of_harness.iter().map(|line| format!("harness: {line}")));
        lines
    }

    /// Whether another run may replace this one.
    pub fn may_be_repeated(&self) -> bool {
        self.validity == Validity::Unknown && self.doubts(Doubt::Unexplained).is_empty()
    }

    /// Sets the validity from the findings. Call it after adding any.
    pub(super) fn decide(&mut self) {
        self.validity = if self.findings().next().is_some() {
            Validity::False
        } else if self.doubts(Doubt::Unexplained).is_empty() && self.doubts(Doubt::TooLittleEvidence).is_empty() {
            Validity::True
        } else {
            Validity::Unknown
        };
    }

    /// Adds the findings from outside the history.
    #[must_use]
    pub fn with_diagnostics(mut self, diagnostics: Diagnostics) -> Self {
        self.diagnostics.system.extend(diagnostics.system);
        self.diagnostics.harness.extend(diagnostics.harness);
        self.diagnostics.missing_evidence.extend(diagnostics.missing_evidence);
        self.diagnostics.notes.extend(diagnostics.notes);
        self.diagnostics.measurements.extend(diagnostics.measurements);
        self.diagnostics.scan_skipped = diagnostics.scan_skipped.or(self.diagnostics.scan_skipped);
        self.diagnostics.out_of_resources |= diagnostics.out_of_resources;
        self.decide();
        if self.validity == Validity::False {
            self.withdraw_durability();
        }
        self
    }

    /// Lost data rarely appears as a missing record. It appears as an old fence or cursor, or as a node that refuses to
    /// start, and the checks stop there. So only a run without any failure shows that nothing was lost.
    fn withdraw_durability(&mut self) {
        let durability = self.checks.iter_mut().find(|check| check.id == Invariant::S8);
        if let Some(check) = durability.filter(|check| check.validity == Validity::True) {
            let note = "a failed run does not show that all acknowledged data was kept";
            check.add_doubt(Doubt::TooLittleEvidence, note.to_owned());
        }
    }

    /// The non-empty lists of doubts, with their headings in reports.
    pub(crate) fn titled_doubts(&self) -> impl Iterator<Item = (&'static str, Vec<String>)> {
        let missing = match self.validity {
            // The checks that a violation ended early are in the table.
            Validity::False => self.diagnostics.missing_evidence.clone(),
            _ => self.doubts(Doubt::TooLittleEvidence),
        };
        let all = [("Too little evidence", missing), ("Unexplained", self.doubts(Doubt::Unexplained))];
        all.into_iter().filter(|(_, lines)| !lines.is_empty())
    }
}
