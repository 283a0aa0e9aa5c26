//! The model of one shard, for the search. A field stays unknown until a response reveals it.

use std::collections::BTreeSet;

use super::observed::Observed;
use super::part::ExplainMismatch;
use crate::guarantees::Invariant::{self, S1, S2, S3, S4, S7};
use crate::model::{Id, LeaseId, Mismatch, Moment, Range, Refusal, Shard, Write, broken_by, record};
use crate::wgl::Model;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct State {
    /// The shard's state. An empty worker name means that the lease holder is not yet known.
    pub(super) shard: Shard,
    pub(super) unknown: Unknown,
    /// The lease clock value at the last grant or renewal, or a lower bound for it.
    pub(super) clock: u64,
}

/// Marks the fields whose value is not yet known. Their placeholder values never cause a rejection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Unknown {
    pub(super) fence: bool,
    pub(super) cursor: bool,
    pub(super) start: bool,
    pub(super) end: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    Make(Box<State>),
    Grant(Id),
    Unpark,
    Skip,
    Write(LeaseId, Write),
    /// The shard's run fails or is cancelled.
    Cancel,
    CompleteRun,
    Read,
}

#[derive(Debug, Default)]
pub(super) struct ShardModel {
    /// Fences that were returned to a call. No unanswered call can have created them.
    pub(super) answered_fences: BTreeSet<u64>,
    /// Workers that may hold the shard through a grant whose response was lost. `None`: any worker.
    pub(super) possible_holders: Option<BTreeSet<Id>>,
}

/// Why a step is not allowed. Most attempted steps fail, so the message is only built at the end.
enum StepError {
    Refused(Refusal),
    /// The violated invariant, and a description.
    Breaks(Invariant, &'static str),
}

fn unless(refused: Option<Refusal>) -> Result<(), StepError> {
    refused.map_or(Ok(()), |why| Err(StepError::Refused(why)))
}

fn must(holds: bool, id: Invariant, otherwise: &'static str) -> Result<(), StepError> {
    if holds { Ok(()) } else { Err(StepError::Breaks(id, otherwise)) }
}

fn learn<T: Clone>(is_unknown: &mut bool, value: &mut T, observed: Option<&T>) {
    if let Some(observed) = observed.filter(|_| *is_unknown) {
        (*is_unknown, *value) = (false, observed.clone());
    }
}

impl ShardModel {
    fn apply(&self, before: Option<&State>, step: &Step, answer: Option<&Observed>) -> Result<State, StepError> {
        let Some(before) = before else {
            let Step::Make(made) = step else { return Err(StepError::Refused("shard-not-found")) };
            return Ok((**made).clone());
        };
        let nothing = Observed::default();
        let observed = answer.unwrap_or(&nothing);
        let mut state = before.clone();
        self.learn(&mut state, step, observed);
        let parts = state.execute(step, observed)?;
        if state.unknown.fence {
            state.shard.fence = 0;
        }
        let takes_fence = answer.is_none() && !before.unknown.fence && state.shard.fence != before.shard.fence;
        must(
            !takes_fence || !self.answered_fences.contains(&state.shard.fence),
            S2,
            "that fence was granted to another call",
        )?;
        must(observed.parts.is_empty() || observed.parts == parts, S4, "the children's ranges do not match the split")?;
        compare(&state.shard, observed)?;
        Ok(state)
    }

    /// Fills in unknown fields with the values that the step needs.
    fn learn(&self, State { shard, unknown, .. }: &mut State, step: &Step, observed: &Observed) {
        let (fence, worker) = match step {
            Step::Write(held, _) => (Some(held.fence), Some(&held.worker)),
            Step::Read => (observed.fence, observed.worker.as_ref().and_then(Option::as_ref)),
            _ => (observed.fence.map(|raised| raised.saturating_sub(1)), None),
        };
        let first = observed.parts.first().filter(|_| matches!(step, Step::Write(_, Write::SplitReplace { .. })));
        learn(&mut unknown.fence, &mut shard.fence, fence.as_ref());
        learn(&mut unknown.cursor, &mut shard.cursor, observed.cursor.as_ref());
        learn(&mut unknown.start, &mut shard.range.start, observed.start.as_ref().or(first.map(|part| &part.start)));
        learn(
            &mut unknown.end,
            &mut shard.range.end,
            observed.end.as_ref().or(observed.parts.last().map(|part| &part.end)),
        );
        if let Some((lease, worker)) = shard.lease.as_mut().zip(worker)
            && lease.worker.is_empty()
            && self
                .possible_holders
                .as_ref()
                .is_none_or(|possible_holders| possible_holders.contains(worker) || possible_holders.contains(""))
        {
            lease.worker = worker.clone();
        }
    }
}

impl State {
    /// Applies a step to the model, and returns the ranges that it splits off. A step without a recorded time gets the
    /// most favourable one.
    fn execute(&mut self, step: &Step, observed: &Observed) -> Result<Vec<Range>, StepError> {
        let State { shard, unknown, clock } = self;
        let earliest = observed.clock.max(*clock);
        // A grant cannot precede the end of the last lease.
        let last_lease = shard.lease.as_ref().filter(|_| matches!(step, Step::Grant(_)));
        let free_from = last_lease.map_or(0, |lease| lease.deadline);
        let now = observed.granted.unwrap_or(earliest.max(free_from));
        // Assume the shortest lease. Only the response's deadline reveals its real length.
        let at = Moment { now, latest: u64::MAX, assume_live: true };
        let lease_ms = 1;

        let mut parts = Vec::new();
        match step {
            Step::Make(_) => unless(Some("shard-exists"))?,
            Step::Grant(worker) => {
                unless(shard.refuses_grant(Moment { assume_live: false, ..at }))?;
                shard.grant(at, worker, lease_ms);
            }
            Step::Unpark => {
                unless(shard.refuses_unless_parked())?;
                shard.unpark();
            }
            Step::Skip => {
                unless(shard.refuses_unless_parked())?;
                shard.skip();
            }
            Step::Write(held, write) => {
                unless(shard.refuses_write(at, held).filter(|&why| why != "not-owner" || !held.worker.is_empty()))?;
                unless(shard.refuses_content(write).first().copied())?;
                parts = shard.write(at, write);
                unknown.cursor &= write.cursor().is_none();
                unknown.end &= !matches!(write, Write::SplitResidual { .. });
            }
            Step::Cancel => shard.cancel(),
            Step::CompleteRun => unless((!shard.status.is_over()).then_some("run-unfinished"))?,
            Step::Read => {}
        }

        must(earliest <= now, S1, "the lease clock goes backwards")?;
        must(observed.latest.is_none_or(|latest| now <= latest), S1, "an earlier lease had not ended by then")?;
        if observed.granted.is_some() || free_from > *clock {
            *clock = now;
        }
        if let Some((lease, deadline)) = shard.lease.as_mut().zip(observed.deadline) {
            lease.learn_deadline(deadline);
        }
        Ok(parts)
    }
}

fn compare(shard: &Shard, observed: &Observed) -> Result<(), StepError> {
    fn fits<T: PartialEq>(observed: Option<T>, is: T) -> bool {
        observed.is_none_or(|observed| observed == is)
    }
    let lease = shard.lease.as_ref();
    let Range { start, end } = &shard.range;
    must(fits(observed.status, Some(shard.status)), S3, "the response has a wrong status")?;
    must(fits(observed.fence, shard.fence), S2, "the response has a wrong fence")?;
    let cursor = if observed.parts.is_empty() {
        "the response has a wrong cursor"
    } else {
        "the first child has a wrong cursor"
    };
    must(fits(observed.cursor.as_ref(), &shard.cursor), S7, cursor)?;
    must(
        fits(observed.start.as_ref(), start) && fits(observed.end.as_ref(), end),
        S4,
        "the response has a wrong range",
    )?;
    let worker = observed.worker.as_ref().map(Option::as_ref);
    must(fits(worker, lease.map(|lease| &lease.worker)), S1, "the response has a wrong holder")?;
    must(fits(observed.deadline.map(Some), lease.map(|lease| lease.deadline)), S1, "the response has a wrong deadline")
}

impl Model for ShardModel {
    /// The shard's state, or `None` until it is created.
    type State = Option<State>;
    type Input = Step;
    type Output = Observed;

    fn init(&self) -> Option<State> {
        None
    }

    fn step(&self, state: &Option<State>, step: &Step, answer: Option<&Observed>) -> Option<Option<State>> {
        self.apply(state.as_ref(), step, answer).ok().map(Some)
    }

    fn is_read(&self, step: &Step) -> bool {
        matches!(step, Step::Read | Step::CompleteRun)
    }

    /// Fences and cursors only increase, a range only shrinks, and a final status never changes.
    fn is_spent(&self, state: &Option<State>, step: &Step, _: Option<&Observed>) -> bool {
        let Some(State { shard, .. }) = state else { return false };
        match step {
            Step::Make(_) => true,
            _ if shard.status.is_over() => true,
            Step::Write(held, write) => held.fence < shard.fence || !shard.refuses_content(write).is_empty(),
            _ => false,
        }
    }
}

impl ExplainMismatch for ShardModel {
    fn why_not(&self, state: &Option<State>, step: &Step, answer: Option<&Observed>) -> Option<Mismatch> {
        let (id, what) = match self.apply(state.as_ref(), step, answer).err()? {
            StepError::Refused(why) => (broken_by(why), format!("the call must be rejected with {why}")),
            StepError::Breaks(id, what) => (id, what.to_owned()),
        };
        let was = state.as_ref().map_or_else(|| "not yet created".to_owned(), State::describe);
        Some(Mismatch { id, what: format!("{what}; the shard was {was}") })
    }
}

impl State {
    /// Describes the known fields.
    fn describe(&self) -> String {
        let record = record("", &self.shard);
        let lease = self.shard.lease.as_ref();
        let keys = [
            ("fence", self.unknown.fence),
            ("worker", lease.is_some_and(|lease| lease.worker.is_empty())),
            ("deadline", lease.is_none_or(|lease| lease.deadline < lease.latest)),
            ("cursor", self.unknown.cursor),
            ("start", self.unknown.start),
            ("end", self.unknown.end),
        ];
        let known = keys.into_iter().filter(|(_, is_unknown)| !is_unknown);
        let words: Vec<String> = known.filter_map(|(key, _)| Some(format!(", {key} {}", record.get(key)?))).collect();
        format!("{}{}", self.shard.status.name(), words.concat())
    }
}
