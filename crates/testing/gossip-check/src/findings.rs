//! The results of the checks.

use std::collections::BTreeMap;
use std::fmt;

use crate::history::Call;

/// The outcome of a check. When merging, `False` overrides `Unknown`, which overrides `True`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Validity {
    True,
    /// There was nothing to check, or the checker gave up.
    Unknown,
    False,
}

impl Validity {
    /// The worst of several outcomes; unknown if there are none.
    pub fn merge(all: impl IntoIterator<Item = Self>) -> Self {
        all.into_iter().max().unwrap_or(Self::Unknown)
    }

    /// Jepsen's exit code: 0 valid, 1 invalid, 2 unknown.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::True => 0,
            Self::False => 1,
            Self::Unknown => 2,
        }
    }

    /// The label used in reports.
    pub fn word(self) -> &'static str {
        match self {
            Self::True => "PASS",
            Self::Unknown => "UNKNOWN",
            Self::False => "FAIL",
        }
    }
}

/// Formats the value like Jepsen's `:valid?`.
impl fmt::Display for Validity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::True => "true",
            Self::Unknown => ":unknown",
            Self::False => "false",
        })
    }
}

/// One violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub message: String,
    /// The indices of the ops involved, ascending. The last one is the offending op.
    pub ops: Vec<u64>,
    /// The time of the offending op, in nanoseconds on the recorder's clock.
    pub time: i64,
}

/// The result of the linearizability check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Linearizability {
    pub validity: Validity,
    /// The checker's name: `replay`, `wgl` or `knossos`.
    pub checker: String,
    /// The number of operations checked. If it is zero, the result is unknown.
    pub count: u64,
    /// Shards whose history has no linearization.
    pub anomalies: Vec<Violation>,
    pub note: Option<String>,
}

/// The result of checking one invariant.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// How many comparisons were made.
    pub(crate) count: u64,
    pub(crate) violations: Vec<Violation>,
}

impl Tally {
    /// Counts one comparison, and records its violation if it found one.
    pub(crate) fn add(&mut self, outcome: Option<Violation>) {
        self.count += 1;
        self.violations.extend(outcome);
    }
}

/// The result of comparing a history's responses with the model.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    pub broken: Vec<Broken>,
    /// Descriptions of the cases that could not be decided.
    pub unsure: Vec<String>,
    /// The invariant that an undecided response may violate.
    pub suspected: Option<&'static str>,
    pub rollbacks: Vec<Rollback>,
    /// The number of responses checked.
    pub count: u64,
    /// The number of calls that could have violated each invariant.
    pub counts: BTreeMap<&'static str, u64>,
}

impl Findings {
    /// The validity is unknown if no response was checked.
    pub fn validity(&self) -> Validity {
        match (self.broken.is_empty(), self.unsure.is_empty() && self.count > 0) {
            (false, _) => Validity::False,
            (true, false) => Validity::Unknown,
            (true, true) => Validity::True,
        }
    }

    /// Counts one response for each of these invariants.
    pub(crate) fn checked(&mut self, invariants: &[&'static str]) {
        self.count += 1;
        invariants.iter().for_each(|id| *self.counts.entry(id).or_default() += 1);
    }

    pub(crate) fn violations(&self, of: &str) -> impl Iterator<Item = Violation> {
        let broken = self.broken.iter().filter(move |broken| broken.id == of).cloned();
        broken.map(|Broken { message, ops, time, .. }| Violation { message, ops, time })
    }

    /// `undecided_reason` explains why this checker leaves cases undecided.
    pub(crate) fn linearizability(&self, checker: &str, undecided_reason: &str) -> Linearizability {
        Linearizability {
            validity: self.validity(),
            checker: checker.to_owned(),
            count: self.count,
            anomalies: self.violations("L").collect(),
            note: (!self.unsure.is_empty()).then(|| format!("{undecided_reason}: {}", self.unsure.join("; "))),
        }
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
    /// The violated invariant: `S1` to `S8`, or `L` for linearizability.
    pub id: &'static str,
    pub message: String,
    /// The indices of the ops involved, ascending. The last one is the offending op.
    pub ops: Vec<u64>,
    /// The time of the offending op, in nanoseconds on the recorder's clock.
    pub time: i64,
}

impl Broken {
    /// Creates a violation that refers to the completions of these calls.
    pub(crate) fn new<'a>(id: &'static str, message: String, calls: impl IntoIterator<Item = &'a Call<'a>>) -> Self {
        let ends = calls.into_iter().map(|call| call.completion.unwrap_or(call.invoke));
        let ends: BTreeMap<u64, i64> = ends.map(|op| (op.index, op.time)).collect();
        let time = ends.last_key_value().map_or(0, |(_, time)| *time);
        Broken { id, message, ops: ends.into_keys().collect(), time }
    }
}
