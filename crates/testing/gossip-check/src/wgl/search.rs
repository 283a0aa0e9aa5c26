//! The backtracking search for a linearization.

use std::hash::Hash;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::budget::Budget;
use super::events::{Events, Position};
use super::memo::{Linearized, Memo, StateId};
use super::{Entry, Exhausted, Failure, MAX_STATES, Model, Outcome};

/// The latest response that the search has reached.
#[derive(Debug, Default)]
struct Furthest {
    rank: u32,
    operation: usize,
    /// The first search path that reached this response.
    prefix: Vec<usize>,
    /// How many steps of `prefix` the current path still shares.
    shared: usize,
    states: Vec<StateId>,
}

/// An operation's position in the [`Linearized`] set.
#[derive(Debug, Clone, Copy)]
enum Bit {
    Answered(usize),
    /// An unanswered operation's bit, and the bit of the previous identical operation, if any.
    /// Identical operations are only tried in order.
    Open(usize, Option<usize>),
}

/// An operation on the current search path.
#[derive(Debug)]
struct Step {
    operation: usize,
    before: StateId,
    /// The bits of earlier unanswered operations that can no longer change the state after this step.
    spent: Vec<usize>,
    /// The number of unanswered operations that had been set aside before this step.
    aside: usize,
}

pub(super) struct Search<'a, M: Model> {
    model: &'a M,
    entries: &'a [Entry<M::Input, M::Output>],
    events: Events,
    bits: Vec<Bit>,
    /// The unanswered operations, indexed by bit.
    open: Vec<usize>,
    linearized: Linearized,
    memo: Memo<M::State>,
    state: StateId,
    path: Vec<Step>,
    /// Unanswered operations that were never linearized and can no longer change the state.
    /// They are removed from the list, so that scans skip them.
    aside: Vec<usize>,
    budget: Budget,
    furthest: Furthest,
}

impl<'a, M: Model> Search<'a, M> {
    pub(super) fn new(
        model: &'a M,
        entries: &'a [Entry<M::Input, M::Output>],
        mut budget: Budget,
    ) -> Result<Self, Exhausted> {
        let (bits, answered, open) = number(entries, &mut budget)?;
        let mut memo = Memo::new();
        Ok(Self {
            model,
            entries,
            events: Events::new(entries),
            bits,
            linearized: Linearized::new(answered, open.len()),
            state: memo.state_id(model.init()),
            memo,
            open,
            path: Vec::new(),
            aside: Vec::new(),
            budget,
            furthest: Furthest::default(),
        })
    }

    pub(super) fn run(mut self) -> Result<Outcome<M::State>, Exhausted> {
        let mut position = self.events.first();
        while !self.events.all_answers_lifted() {
            match self.advance(position)? {
                Some(next) => position = next,
                None => return Ok(Outcome::Illegal(self.failure())),
            }
        }
        Ok(Outcome::Linearizable(self.path.iter().map(|step| step.operation).collect()))
    }

    /// Performs one step at a list position. Returns the next position, or `None` when the search is exhausted.
    fn advance(&mut self, position: Position) -> Result<Option<Position>, Exhausted> {
        self.budget.work(1)?;
        if self.events.is_invocation(position) {
            if self.try_linearize(position)? {
                return Ok(Some(self.events.first()));
            }
            // An operation that was just unlinked still points to its successor.
            return Ok(Some(self.events.next(position)));
        }
        // At a response or the end of the list, all earlier invocations have been tried.
        if let Some(operation) = self.events.answered(position) {
            self.note_stuck(operation);
        }
        Ok(self.backtrack())
    }

    fn try_linearize(&mut self, operation: usize) -> Result<bool, Exhausted> {
        let entry = &self.entries[operation];
        let is_open = entry.answered.is_none();
        let before = self.memo.state(self.state);
        if is_open && self.model.is_spent(before, &entry.input, entry.output.as_ref()) {
            self.events.lift(operation);
            self.aside.push(operation);
            return Ok(false);
        }

        if let Bit::Open(_, Some(previous_identical)) = self.bits[operation]
            && !self.linearized.has_open(previous_identical)
        {
            return Ok(false);
        }

        let Some(after) = self.model.step(before, &entry.input, entry.output.as_ref()) else { return Ok(false) };
        // Linearizing an unanswered operation that changes nothing cannot help.
        if is_open && after == *before {
            return Ok(false);
        }

        let after = self.memo.state_id(after);
        let spent = self.mark(operation, after)?;
        let is_new = self.memo.insert(&self.linearized, after);
        let step = Step { operation, before: self.state, spent, aside: self.aside.len() };
        if !is_new {
            self.unmark(&step);
            return Ok(false);
        }

        self.budget.memory(self.memo.bytes())?;
        self.path.push(step);
        self.state = after;
        self.events.lift(operation);
        Ok(true)
    }

    /// Marks the operation as linearized.
    /// Returns the bits of the unanswered operations that can have no effect from the new state on.
    fn mark(&mut self, operation: usize, after: StateId) -> Result<Vec<usize>, Exhausted> {
        let mut spent = Vec::new();
        match self.bits[operation] {
            Bit::Answered(bit) => self.linearized.set_answered(bit),
            Bit::Open(bit, _) => self.linearized.set_open(bit, true),
        }
        if after != self.state {
            self.budget.work(self.linearized.live().len())?;
            let state = self.memo.state(after);
            let is_spent = |bit: &usize| {
                let entry = &self.entries[self.open[*bit]];
                self.model.is_spent(state, &entry.input, entry.output.as_ref())
            };
            spent.extend(self.linearized.live().iter().copied().filter(is_spent));
            spent.iter().for_each(|bit| self.linearized.set_live(*bit, false));
        }
        Ok(spent)
    }

    fn unmark(&mut self, step: &Step) {
        step.spent.iter().for_each(|bit| self.linearized.set_live(*bit, true));
        match self.bits[step.operation] {
            Bit::Answered(bit) => self.linearized.clear_answered(bit),
            Bit::Open(bit, _) => self.linearized.set_open(bit, false),
        }
    }

    /// Backtracks to the last step that has an alternative.
    fn backtrack(&mut self) -> Option<Position> {
        loop {
            let step = self.path.pop()?;
            self.furthest.shared = self.furthest.shared.min(self.path.len());
            // Operations must be relinked in the reverse order of their removal.
            while self.aside.len() > step.aside {
                let operation = self.aside.pop()?;
                self.events.put_back(operation);
            }
            let was_idle = self.state == step.before;
            self.events.put_back(step.operation);
            self.unmark(&step);
            self.state = step.before;
            // A legal read does not change the state, so linearizing it later cannot help.
            if !(was_idle && self.model.is_read(&self.entries[step.operation].input)) {
                return Some(self.events.next(step.operation));
            }
        }
    }

    fn note_stuck(&mut self, operation: usize) {
        let rank = self.events.rank(operation);
        let furthest = &mut self.furthest;
        if rank > furthest.rank {
            // Copying the whole path each time would take quadratic time.
            furthest.prefix.truncate(furthest.shared);
            furthest.prefix.extend(self.path[furthest.shared..].iter().map(|step| step.operation));
            furthest.states.clear();
            (furthest.rank, furthest.operation, furthest.shared) = (rank, operation, self.path.len());
        }
        if rank == furthest.rank && furthest.states.len() < MAX_STATES && !furthest.states.contains(&self.state) {
            furthest.states.push(self.state);
        }
    }

    fn failure(self) -> Failure<M::State> {
        let blocker = self.blocker();
        let Furthest { operation, prefix, states, .. } = self.furthest;
        let states = states.iter().map(|id| self.memo.state(*id).clone()).collect();
        Failure { stuck: operation, prefix, blocker, states }
    }

    fn blocker(&self) -> Option<usize> {
        let step = |state: &M::State, operation: usize| {
            let entry = &self.entries[operation];
            self.model.step(state, &entry.input, entry.output.as_ref())
        };
        let allows_stuck = |state: &M::State| step(state, self.furthest.operation).is_some();
        let mut state = self.model.init();
        let mut found = None;
        for &operation in &self.furthest.prefix {
            let next = step(&state, operation)?;
            if allows_stuck(&state) && !allows_stuck(&next) {
                found = Some(operation);
            }
            state = next;
        }
        found
    }
}

/// Each operation's bit, the number of completed operations, and the unanswered operations.
type Numbered = (Vec<Bit>, usize, Vec<usize>);

/// Assigns each operation its bit, in invocation order.
fn number<I: Eq + Hash, O: Eq + Hash>(entries: &[Entry<I, O>], budget: &mut Budget) -> Result<Numbered, Exhausted> {
    let mut order: Vec<usize> = (0..entries.len()).collect();
    order.sort_by_key(|i| entries[*i].invoked);
    let mut bits = vec![Bit::Answered(0); entries.len()];
    let mut answered = 0;
    let mut open: Vec<usize> = Vec::new();
    let mut last: HashMap<(&I, Option<&O>), usize, FixedState> = HashMap::default();
    for i in order {
        budget.work(1)?;
        let entry = &entries[i];
        if entry.answered.is_some() {
            bits[i] = Bit::Answered(answered);
            answered += 1;
            continue;
        }
        let previous_identical = last.insert((&entry.input, entry.output.as_ref()), open.len());
        bits[i] = Bit::Open(open.len(), previous_identical);
        open.push(i);
    }
    Ok((bits, answered, open))
}
