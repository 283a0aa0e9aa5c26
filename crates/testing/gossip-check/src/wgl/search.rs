//! The search: places one operation after the other, takes back what leads nowhere.

use std::hash::Hash;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::budget::Budget;
use super::events::{Events, Place};
use super::memo::{Memo, Placed, StateId};
use super::{Entry, Exhausted, Failure, MAX_STATES, Model, Outcome};

/// The latest answer that the search has reached.
#[derive(Debug, Default)]
struct Furthest {
    rank: u32,
    operation: usize,
    /// The first path that led there.
    prefix: Vec<usize>,
    /// How many steps of `prefix` the current path still shares.
    shared: usize,
    states: Vec<StateId>,
}

/// The bit of an operation.
#[derive(Debug, Clone, Copy)]
enum Bit {
    Answered(usize),
    /// With an equal operation invoked earlier, if there is one: of equals only the first unplaced is tried.
    Open(usize, Option<usize>),
}

/// An operation that was placed.
#[derive(Debug)]
struct Step {
    operation: usize,
    before: StateId,
    /// Open operations placed earlier that are spent since, by bit.
    spent: Vec<usize>,
    /// How many open operations had been set aside before.
    aside: usize,
}

pub(super) struct Search<'a, M: Model> {
    model: &'a M,
    entries: &'a [Entry<M::Input, M::Output>],
    events: Events,
    bits: Vec<Bit>,
    /// The open operations, by bit.
    open: Vec<usize>,
    placed: Placed,
    memo: Memo<M::State>,
    state: StateId,
    path: Vec<Step>,
    /// Spent open operations that were never placed. They are taken off the list, so that scans skip them.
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
            placed: Placed::new(answered, open.len()),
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
        let mut place = self.events.first();
        while !self.events.all_answers_lifted() {
            match self.advance(place)? {
                Some(next) => place = next,
                None => return Ok(Outcome::Illegal(self.failure())),
            }
        }
        Ok(Outcome::Linearizable(self.path.iter().map(|step| step.operation).collect()))
    }

    /// One step at a place of the list: the place to go on from, or none when everything has been tried.
    fn advance(&mut self, place: Place) -> Result<Option<Place>, Exhausted> {
        self.budget.work(1)?;
        if self.events.is_invocation(place) {
            if self.try_place(place)? {
                return Ok(Some(self.events.first()));
            }
            // An operation that was just set aside still knows its place.
            return Ok(Some(self.events.next(place)));
        }
        // An answer, or the end: what was invoked before it has been tried.
        if let Some(operation) = self.events.answered(place) {
            self.note_stuck(operation);
        }
        Ok(self.take_back())
    }

    fn try_place(&mut self, operation: usize) -> Result<bool, Exhausted> {
        let entry = &self.entries[operation];
        let is_open = entry.answered.is_none();
        let before = self.memo.state(self.state);
        if is_open && self.model.is_spent(before, &entry.input, entry.output.as_ref()) {
            self.events.lift(operation);
            self.aside.push(operation);
            return Ok(false);
        }
        if let Bit::Open(_, Some(twin)) = self.bits[operation]
            && !self.placed.has_open(twin)
        {
            return Ok(false);
        }
        let Some(after) = self.model.step(before, &entry.input, entry.output.as_ref()) else { return Ok(false) };
        // Placing an open operation that changes nothing gains nothing.
        if is_open && after == *before {
            return Ok(false);
        }
        let after = self.memo.state_id(after);
        let spent = self.place(operation, after)?;
        let is_new = self.memo.insert(&self.placed, after);
        let step = Step { operation, before: self.state, spent, aside: self.aside.len() };
        if !is_new {
            self.unplace(&step);
            return Ok(false);
        }
        self.budget.memory(self.memo.bytes())?;
        self.path.push(step);
        self.state = after;
        self.events.lift(operation);
        Ok(true)
    }

    /// Counts the operation among those placed. Gives the open ones, by bit, that are spent in the state that it leads to.
    fn place(&mut self, operation: usize, after: StateId) -> Result<Vec<usize>, Exhausted> {
        let mut spent = Vec::new();
        match self.bits[operation] {
            Bit::Answered(bit) => self.placed.set_answered(bit),
            Bit::Open(bit, _) => self.placed.set_open(bit, true),
        }
        if after != self.state {
            self.budget.work(self.placed.live().len())?;
            let state = self.memo.state(after);
            let is_spent = |bit: &usize| {
                let entry = &self.entries[self.open[*bit]];
                self.model.is_spent(state, &entry.input, entry.output.as_ref())
            };
            spent.extend(self.placed.live().iter().copied().filter(is_spent));
            spent.iter().for_each(|bit| self.placed.set_live(*bit, false));
        }
        Ok(spent)
    }

    fn unplace(&mut self, step: &Step) {
        step.spent.iter().for_each(|bit| self.placed.set_live(*bit, true));
        match self.bits[step.operation] {
            Bit::Answered(bit) => self.placed.clear_answered(bit),
            Bit::Open(bit, _) => self.placed.set_open(bit, false),
        }
    }

    /// Backtracks to the last step that has an alternative.
    fn take_back(&mut self) -> Option<Place> {
        loop {
            let step = self.path.pop()?;
            self.furthest.shared = self.furthest.shared.min(self.path.len());
            // In the opposite order of lifting, as the list needs it.
            while self.aside.len() > step.aside {
                let operation = self.aside.pop()?;
                self.events.put_back(operation);
            }
            let was_idle = self.state == step.before;
            self.events.put_back(step.operation);
            self.unplace(&step);
            self.state = step.before;
            // A read that fits blocks nothing, so placing it later cannot help.
            if !(was_idle && self.model.is_read(&self.entries[step.operation].input)) {
                return Some(self.events.next(step.operation));
            }
        }
    }

    fn note_stuck(&mut self, operation: usize) {
        let (rank, furthest) = (self.events.rank(operation), &mut self.furthest);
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
        let (mut state, mut found) = (self.model.init(), None);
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

/// Bits, how many operations were answered, which are open.
type Numbered = (Vec<Bit>, usize, Vec<usize>);

/// Numbers the operations.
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
        let twin = last.insert((&entry.input, entry.output.as_ref()), open.len());
        bits[i] = Bit::Open(open.len(), twin);
        open.push(i);
    }
    Ok((bits, answered, open))
}
