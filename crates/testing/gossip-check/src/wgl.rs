//! A linearizability checker. It searches for an order of the operations that a sequential [`Model`] allows, in which
//! each takes effect between its invocation and its response.
//!
//! The algorithm is Wing and Gong's with Lowe's improvements: a doubly linked list of events, from which an operation
//! is lifted when it is linearized and put back on backtracking, and a cache of visited configurations. Operations
//! without a response stay open: they may take effect at any time after their invocation, or never. The result is
//! *unknown* if the search exceeds its time or memory limit.
//!
//! J. M. Wing, C. Gong, "Testing and Verifying Concurrent Objects", 1993. G. Lowe, "Testing for Linearizability", 2017.

mod budget;
mod events;
mod memo;
mod search;

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use budget::Budget;
use search::Search;

/// A sequential specification.
pub trait Model {
    type State: Clone + Eq + Hash + Debug;
    type Input: Clone + Eq + Hash + Debug;
    type Output: Clone + Eq + Hash + Debug;

    fn init(&self) -> Self::State;

    /// The state after an operation, or `None` if it is illegal in this state. A missing `output` means that the
    /// operation had no response, and matches any result.
    fn step(&self, state: &Self::State, input: &Self::Input, output: Option<&Self::Output>) -> Option<Self::State>;

    /// Whether the operation only reads the state. This makes the search faster.
    fn is_read(&self, _input: &Self::Input) -> bool {
        false
    }

    /// Whether an unanswered operation can change neither this state nor any later one. The search ignores such
    /// operations; otherwise it would try every subset of them.
    fn is_spent(&self, _state: &Self::State, _input: &Self::Input, _output: Option<&Self::Output>) -> bool {
        false
    }
}

/// An operation of a history. Times can be in any unit that preserves order, such as positions in the history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry<I, O> {
    pub invoked: u64,
    /// `None` if the operation never completed.
    pub answered: Option<u64>,
    pub input: I,
    pub output: Option<O>,
}

/// Resource limits for the search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    pub time: Duration,
    /// The size limit of the configuration cache, in bytes.
    pub memory: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { time: Duration::from_secs(30), memory: 1 << 30 }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exhausted {
    Time,
    Memory,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome<S> {
    /// Entry indices in linearization order. Unanswered operations that need not have taken effect are omitted.
    Linearizable(Vec<usize>),
    Illegal(Failure<S>),
    Unknown(Exhausted),
}

/// Why a history has no linearization. Operations are given as entry indices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure<S> {
    /// The first operation whose response no order explains. The history is linearizable before this response.
    pub stuck: usize,
    /// A linearization of the operations that completed before that response.
    pub prefix: Vec<usize>,
    /// The last operation of `prefix` that made `stuck` impossible. `None` if it was never possible.
    pub blocker: Option<usize>,
    /// Up to [`MAX_STATES`] possible states just before that response.
    pub states: Vec<S>,
}

pub const MAX_STATES: usize = 8;

/// Searches for a linearization of `entries`, which may be in any order.
///
/// Equal times count as concurrent.
pub fn check<M: Model>(model: &M, entries: &[Entry<M::Input, M::Output>], limits: Limits) -> Outcome<M::State> {
    Search::new(model, entries, Budget::new(limits)).and_then(Search::run).unwrap_or_else(Outcome::Unknown)
}
