//! Linearizability: is there an order of operations that each took effect between its invocation and its answer, and that a
//! sequential [`Model`] allows?
//!
//! The search is Wing and Gong's with Lowe's improvements: a doubly linked list of events from which an operation is lifted
//! when it is placed and put back when that led nowhere, and a memory of the configurations already tried (which operations
//! are placed, which state that led to). Operations that were never answered stay open for ever: they may take effect at
//! any time after their invocation, or never. The search stops at a limit of time or memory and then says *unknown*.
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

    /// The state after an operation, or none if it cannot happen in this state. An operation without output was never
    /// answered; it may have had any.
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

/// An operation of a history. Times are in any unit that orders them; places in the history do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry<I, O> {
    pub invoked: u64,
    /// None: open for ever.
    pub answered: Option<u64>,
    pub input: I,
    pub output: Option<O>,
}

/// When to give up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    pub time: Duration,
    /// Bytes of remembered configurations.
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
    /// Places in the entries, in the order of a linearization. Open operations that need not have happened are missing.
    Linearizable(Vec<usize>),
    Illegal(Failure<S>),
    Unknown(Exhausted),
}

/// Why a history has no linearization. Operations are places in the entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure<S> {
    /// The operation whose answer no order explains; up to this answer the history is linearizable.
    pub stuck: usize,
    /// A linearization of what was answered before it, as long as one was found.
    pub prefix: Vec<usize>,
    /// The last operation of `prefix` that made `stuck` impossible. `None` if it never was possible.
    pub blocker: Option<usize>,
    /// States in which everything before that answer could have left the object, at most [`MAX_STATES`].
    pub states: Vec<S>,
}

pub const MAX_STATES: usize = 8;

/// Searches for a linearization of `entries`, which may be in any order.
///
/// Equal times count as concurrent.
pub fn check<M: Model>(model: &M, entries: &[Entry<M::Input, M::Output>], limits: Limits) -> Outcome<M::State> {
    Search::new(model, entries, Budget::new(limits)).and_then(Search::run).unwrap_or_else(Outcome::Unknown)
}
