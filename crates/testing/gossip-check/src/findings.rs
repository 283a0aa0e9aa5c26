//! The results of the checks.

use std::collections::BTreeMap;

pub use gossip_edn::Validity;

use crate::guarantees::Invariant;
use crate::history::Call;
use crate::rules::Rule;

/// One violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub message: String,
    /// The indices of the ops involved, ascending. The last one is the offending op.
    pub ops: Vec<u64>,
    /// The time of the offending op, in nanoseconds on the recorder's clock.
    pub time: i64,
}

/// The result of checking one invariant.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    /// How many comparisons were made.
    pub(crate) count: u64,
    pub(crate) violations: Vec<(Rule, Violation)>,
}

impl Tally {
    /// Counts one comparison, and records its violation if it found one.
    pub(crate) fn add(&mut self, rule: Rule, outcome: Option<Violation>) {
        self.count += 1;
        self.report(rule, outcome);
    }

    /// Records violations without counting a comparison.
    pub(crate) fn report(&mut self, rule: Rule, violations: impl IntoIterator<Item = Violation>) {
        self.violations.extend(violations.into_iter().map(|violation| (rule, violation)));
    }
}

/// The result of comparing a history's responses with the model.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    pub broken: Vec<Broken>,
    /// Descriptions of the cases that could not be decided.
    pub unsure: Vec<String>,
    /// The runs that the replay left out, each with the call that it could not place.
    pub unplaced: Vec<String>,
    /// Whether the history shows shards of those runs. Their responses were then not fully checked.
    pub has_unplaced_shards: bool,
    /// The invariant that an undecided response may violate.
    pub suspected: Option<Invariant>,
    pub rollbacks: Vec<Rollback>,
    /// The number of responses checked.
    pub count: u64,
    /// The number of calls that could have violated each invariant.
    pub counts: BTreeMap<Invariant, u64>,
}

impl Findings {
    /// The validity is unknown if no response was checked.
    pub fn validity(&self) -> Validity {
        match (self.broken.is_empty(), self.is_decided() && self.count > 0) {
            (false, _) => Validity::False,
            (true, false) => Validity::Unknown,
            (true, true) => Validity::True,
        }
    }

    pub(crate) fn is_decided(&self) -> bool {
        self.unsure.is_empty() && !self.has_unplaced_shards
    }

    pub(crate) fn violations(&self, of: Invariant) -> impl Iterator<Item = Violation> {
        self.broken.iter().filter(move |broken| broken.id == of).map(|broken| broken.violation.clone())
    }
}

/// The log went back. Responses from both sides of that point contradict each other, although each may be correct.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rollback {
    /// When the first of the lost writes was sent, in nanoseconds on the recorder's clock.
    pub since: i64,
    /// The violation that names the lost entries.
    pub loss: Broken,
}

/// A response that contradicts the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    pub id: Invariant,
    pub violation: Violation,
}

impl Broken {
    /// Creates a violation that refers to the completions of these calls.
    pub(crate) fn new<'a>(id: Invariant, message: String, calls: impl IntoIterator<Item = &'a Call<'a>>) -> Self {
        let ends = calls.into_iter().map(|call| call.completion.unwrap_or(call.invoke));
        let ends: BTreeMap<u64, i64> = ends.map(|op| (op.index, op.time)).collect();
        let time = ends.last_key_value().map_or(0, |(_, time)| *time);
        Broken { id, violation: Violation { message, ops: ends.into_keys().collect(), time } }
    }
}
