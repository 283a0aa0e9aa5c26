//! Problems outside the history that affect the verdict.

use super::{Validity, Verdict};
use crate::invariants::Invariant;

/// Problems and measurements that the history does not record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostics {
    /// Failures of the nodes: an unexpected exit, a panic, an error in a log. They fail the run.
    pub system: Vec<String>,
    /// Problems in the harness or on its machine. With any of these, the run is never reported as valid.
    pub harness: Vec<String>,
    /// Measurements. They do not affect the verdict.
    pub notes: Vec<String>,
}

impl Diagnostics {
    /// The non-empty lists, with their report headings. Node failures are listed with everything else that failed.
    pub(crate) fn sections(&self) -> impl Iterator<Item = (&'static str, &[String])> {
        let all = [("Harness problems", &self.harness[..]), ("Measured", &self.notes)];
        all.into_iter().filter(|(_, lines)| !lines.is_empty())
    }
}

impl Verdict {
    /// A node failure makes the verdict invalid. A harness problem downgrades a valid verdict to unknown.
    #[must_use]
    pub fn with_diagnostics(self, diagnostics: Diagnostics) -> Self {
        let validity = match &diagnostics {
            Diagnostics { system, .. } if !system.is_empty() => Validity::False,
            Diagnostics { harness, .. } if !harness.is_empty() => self.validity.max(Validity::Unknown),
            _ => self.validity,
        };
        let mut verdict = Self { validity, diagnostics, ..self };
        if validity == Validity::False {
            verdict.withdraw_durability();
        }
        verdict
    }

    /// Lost data rarely appears as a missing record. It appears as an old fence or cursor, or as a node that refuses to
    /// start, and the checks stop there. So only a run without any failure shows that nothing was lost.
    fn withdraw_durability(&mut self) {
        let durability = self.checks.iter_mut().find(|check| check.id == Invariant::S8);
        if let Some(check) = durability.filter(|check| check.validity == Validity::True) {
            check.validity = Validity::Unknown;
            check.required = true;
            check.note = Some("a failed run does not show that all acknowledged data was kept".to_owned());
        }
    }
}
