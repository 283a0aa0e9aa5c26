//! Problems outside the history that affect the verdict.

use super::{Validity, Verdict};

/// What went wrong beside the history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Troubles {
    /// The system's: a node that died by itself, a panic, an error in a log. The run has failed.
    pub system: Vec<String>,
    /// Problems of the harness or its machine. The run cannot pass.
    pub harness: Vec<String>,
    /// Measurements. They do not affect the verdict.
    pub notes: Vec<String>,
}

impl Troubles {
    /// With the titles that reports give them.
    pub(crate) fn sections(&self) -> impl Iterator<Item = (&'static str, &[String])> {
        let all = [
            ("Trouble of the nodes", &self.system[..]),
            ("Trouble of the harness", &self.harness),
            ("Measured", &self.notes),
        ];
        all.into_iter().filter(|(_, lines)| !lines.is_empty())
    }
}

impl Verdict {
    /// Trouble of the system makes the verdict invalid. Trouble of the harness makes it unknown at best.
    #[must_use]
    pub fn with_troubles(self, troubles: Troubles) -> Self {
        let validity = match &troubles {
            Troubles { system, .. } if !system.is_empty() => Validity::False,
            Troubles { harness, .. } if !harness.is_empty() => self.validity.max(Validity::Unknown),
            _ => self.validity,
        };
        Self { validity, troubles, ..self }
    }
}
