//! The one list of everything that fails a run. The verdict and all parts of the reports are derived from it.

use super::{Source, Validity, Verdict, Violation};
use crate::guarantees::Invariant;

/// The checker of the nodes' exits and logs.
const NODES: &str = "nodes";
/// This crate's checks other than the comparison with the model, such as those of gossip and of availability.
const INVARIANTS: &str = "invariants";

/// Who found a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finder {
    /// The comparison with the model.
    Model,
    /// Another check of this crate.
    Invariants,
    /// The checker with this name.
    Other(String),
}

/// One reason why a run fails, as one checker reported it.
#[derive(Clone, Copy, Debug)]
pub struct Finding<'v> {
    /// The name of the checker that made it.
    pub checker: &'v str,
    pub message: &'v str,
    pub subject: Subject<'v>,
    /// Whether the history is therefore not linearizable, whichever invariant lists the finding.
    pub refutes_linearizability: bool,
}

/// The subject of a finding: a violated guarantee, a node, or a whole checker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject<'v> {
    /// `number` is the position in [`Verdict::violations`].
    Violation { number: usize, id: Invariant, violation: &'v Violation },
    /// A node exited or logged an error.
    Node,
    /// A checker failed, and listed no violation.
    Checker,
}

impl<'v> Finding<'v> {
    /// The invariant that lists it.
    pub fn id(&self) -> Option<Invariant> {
        match self.subject {
            Subject::Violation { id, .. } => Some(id),
            Subject::Node | Subject::Checker => None,
        }
    }

    pub fn violation(&self) -> Option<&'v Violation> {
        match self.subject {
            Subject::Violation { violation, .. } => Some(violation),
            Subject::Node | Subject::Checker => None,
        }
    }

    /// Whether it fails the row of this invariant.
    pub fn violates(&self, id: Invariant) -> bool {
        self.id() == Some(id) || (id == Invariant::L && self.refutes_linearizability)
    }
}

impl Verdict {
    /// The run fails exactly if there is one. Each checker that failed has at least one.
    pub fn findings(&self) -> impl Iterator<Item = Finding<'_>> {
        let of_nodes = self.diagnostics.system.iter().map(|message| Finding {
            checker: NODES,
            message,
            subject: Subject::Node,
            refutes_linearizability: false,
        });
        self.listed_findings().chain(of_nodes).chain(self.unlisted_findings())
    }

    /// The name of this crate's comparison with the model.
    pub(super) fn model_name(&self) -> &'static str {
        if self.is_replayed { "replay" } else { "wgl" }
    }

    /// Whether any violation is credited to this finder.
    pub(super) fn is_credited(&self, finder: &Finder) -> bool {
        self.checks.iter().any(|check| check.finders.contains(finder))
    }

    fn listed_findings(&self) -> impl Iterator<Item = Finding<'_>> {
        let finders = self.checks.iter().flat_map(|check| &check.finders);
        self.violations().zip(finders).enumerate().map(|(number, ((id, violation), finder))| {
            let (checker, checks_linearizability) = match finder {
                Finder::Model => (self.model_name(), true),
                Finder::Invariants => (INVARIANTS, false),
                Finder::Other(name) => (name.as_str(), self.checks_linearizability(name)),
            };
            Finding {
                checker,
                message: &violation.message,
                subject: Subject::Violation { number, id, violation },
                refutes_linearizability: checks_linearizability || id == Invariant::L,
            }
        })
    }

    fn checks_linearizability(&self, name: &str) -> bool {
        let mut of_history = self.checkers.iter().filter(|checker| checker.source == Source::History);
        of_history.any(|checker| checker.name == name && checker.guarantee == Some(Invariant::L))
    }

    fn unlisted_findings(&self) -> impl Iterator<Item = Finding<'_>> {
        // The options may leave out the invariant that would list a wrong response.
        let is_model_unlisted = self.model_validity == Validity::False && !self.is_credited(&Finder::Model);
        let of_model = is_model_unlisted.then_some(Finding {
            checker: self.model_name(),
            message: "a response contradicts the model",
            subject: Subject::Checker,
            refutes_linearizability: true,
        });

        let failed = self.checkers.iter().filter(|checker| checker.validity == Validity::False);
        let unlisted = failed.filter(|checker| !self.is_credited(&Finder::Other(checker.name.clone())));
        let of_others = unlisted.map(|checker| Finding {
            checker: &checker.name,
            message: &checker.detail,
            subject: Subject::Checker,
            refutes_linearizability: false,
        });
        of_model.into_iter().chain(of_others)
    }
}
