//! Violations that a load detects itself, because the history does not show them.

use gossip_check::guarantees::Invariant;
use gossip_check::judge::{Checker, Diagnostics, Validity};

use super::result::LOAD;

/// One such violation.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The guarantee whose row fails. Without one, the report lists a node failure.
    pub guarantee: Option<Invariant>,
    /// A description of the violation.
    pub message: String,
}

impl Finding {
    /// A violation of a guarantee.
    pub fn of(guarantee: Invariant, message: String) -> Self {
        Finding { guarantee: Some(guarantee), message }
    }

    /// A failure that no guarantee describes, such as a panic.
    pub fn other(message: String) -> Self {
        Finding { guarantee: None, message }
    }

    /// Adds it to a run's results.
    pub fn report(self, checkers: &mut Vec<Checker>, diagnostics: &mut Diagnostics) {
        match self.guarantee {
            Some(guarantee) => {
                let checker = Checker::new(LOAD, Validity::False, format!("{guarantee}: {}", self.message));
                checkers.push(Checker { guarantee: Some(guarantee), ..checker });
            }
            None => diagnostics.system.push(self.message),
        }
    }
}
