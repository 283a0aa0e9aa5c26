//! The calls of one shard or run, and the search for their linearization.

use crate::facts::is_fresh;
use crate::findings::{Broken, Findings};
use crate::guarantees::Invariant::{L, S8};
use crate::history::Call;
use crate::model::Mismatch;
use crate::wgl::{Entry, Exhausted, Limits, Model, Outcome, check};

/// A violation lists the last change before the wrong response,
/// and at most this many other changes that are concurrent with that response's call.
const MOST_CONCURRENT: usize = 3;

/// A model that can explain why it rejects a step.
pub(super) trait ExplainMismatch: Model {
    fn why_not(&self, state: &Self::State, input: &Self::Input, output: Option<&Self::Output>) -> Option<Mismatch>;
}

#[derive(Debug)]
pub(super) struct Partition<'a, M: Model> {
    /// A name for messages, for example `shard s1`.
    title: String,
    pub(super) model: M,
    pub(super) entries: Vec<Entry<M::Input, M::Output>>,
    /// The call of each entry, if the history contains one.
    calls: Vec<Option<Call<'a>>>,
}

impl<'a, M: ExplainMismatch> Partition<'a, M> {
    pub(super) fn new(title: String, model: M) -> Self {
        Partition { title, model, entries: Vec::new(), calls: Vec::new() }
    }

    /// Adds a step between the position `from` and the end of the call. Without a response, it may happen at any later
    /// time, or never.
    pub(super) fn add(&mut self, from: usize, call: Option<&Call<'a>>, input: M::Input, output: Option<M::Output>) {
        let answered = call.filter(|_| output.is_some()).map(|call| call.end() as u64);
        self.entries.push(Entry { invoked: from as u64, answered, input, output });
        self.calls.push(call.copied());
    }

    pub(super) fn search(&self, limits: Limits, found: &mut Findings) {
        let failure = match check(&self.model, &self.entries, limits) {
            Outcome::Linearizable(_) => return,
            Outcome::Unknown(Exhausted::Time) => return found.unsure.push(format!("{} out of time", self.title)),
            Outcome::Unknown(Exhausted::Memory) => return found.unsure.push(format!("{} out of memory", self.title)),
            Outcome::Illegal(failure) => failure,
        };
        let entry = &self.entries[failure.stuck];
        let culprit = self.calls[failure.stuck];
        let why =
            failure.states.iter().find_map(|state| self.model.why_not(state, &entry.input, entry.output.as_ref()));
        let Mismatch { id, what } =
            why.unwrap_or(Mismatch { id: L, what: "it conflicts with concurrent responses".to_owned() });
        let id = if culprit.as_ref().is_none_or(is_fresh) { id } else { S8 };
        let (f, end) = culprit.map_or(("call", 0), |call| (call.f(), call.end()));
        let is_change =
            |entry: &Entry<_, _>| entry.answered.is_some_and(|at| at < end as u64) && !self.model.is_read(&entry.input);
        let mut changes = failure.prefix.iter().rev().filter(|&&change| is_change(&self.entries[change]));
        let last_change = changes.next();
        let concurrent = changes.filter(|&&change| self.entries[change].answered > Some(entry.invoked));
        let involved = [&failure.stuck]
            .into_iter()
            .chain(&failure.blocker)
            .chain(last_change)
            .chain(concurrent.take(MOST_CONCURRENT));
        let calls = involved.filter_map(|&entry| self.calls[entry].as_ref());
        let calls = calls.filter(|call| call.completed_at.unwrap_or(call.at) <= end);
        found.broken.push(Broken::new(id, format!("{}: no linearization explains the {f}: {what}", self.title), calls));
    }
}
