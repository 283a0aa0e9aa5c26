//! Tracks where unanswered calls may have made the service's state differ from the model's. A wrong response is a violation
//! only if it concerns no such part.
//!
//! An unanswered call matters once the model would accept it. A grant or an unpark makes its shard uncertain. Both raise the
//! fence, so a response that shows no higher fence proves that they have not taken effect. Any other call makes its whole run
//! uncertain. That is rare, because recorders retry.

use std::collections::{HashMap, HashSet};

use super::events::{Event, Kind};
use super::unanswered::{RunLog, Unanswered};
use crate::facts::{is_grant, records};
use crate::history::{Call, Name, Value};
use crate::service::{Expected, Id, Logged, Moment, Mutation, Run, Service, Status};

#[derive(Default)]
pub(super) struct Uncertainty {
    runs: HashSet<Id>,
    /// For each run, whether each shard is uncertain.
    shards: HashMap<Id, HashMap<Id, bool>>,
    /// New shards start at the highest fence of all deleted runs. After this entry, that may be higher than in the model.
    floor_after: Option<u64>,
    /// The runs with shards to which the replay has applied unanswered calls. It may have chosen the wrong ones.
    guessed: HashSet<Id>,
    /// Such a run was deleted, so the fences of new shards may also be lower than in the model.
    everything: bool,
}

/// An event that is about to be checked.
pub(super) struct Step<'s, 'a> {
    pub(super) service: &'s Service,
    pub(super) run: &'s Id,
    pub(super) log: Option<&'s RunLog<'a>>,
    pub(super) event: &'s Event<'a>,
    pub(super) call: &'s Call<'a>,
    /// An upper bound for the lease clock at the event.
    pub(super) latest: u64,
}

impl Step<'_, '_> {
    fn model(&self) -> Option<&Run> {
        self.service.run("", self.run)
    }

    fn fence(&self, shard: &str) -> Option<u64> {
        Some(self.model()?.shards.get(shard)?.fence)
    }

    /// The unanswered calls that can have taken effect before the event.
    fn pending(&self) -> impl Iterator<Item = &Unanswered> {
        self.log.into_iter().flat_map(|log| &log.unanswered).filter(|open| open.after < self.event.index)
    }

    fn accepts(&self, open: &Unanswered) -> bool {
        let at = open.most_favourable(self.latest);
        let logged =
            Logged { index: self.event.index, at, request: &open.request, claimed: None, rotates_claims: None };
        matches!(self.service.expected(&logged), Expected::New)
    }

    /// Each shard's fence just before the event, according to the response.
    fn reported_fences(&self) -> Vec<(Name<'_>, i64)> {
        if matches!(self.event.kind, Kind::Shard | Kind::Shards) && self.call.ok() {
            let fence = |record: &Value| record.get("fence")?.as_i64();
            return records(self.call).filter_map(|(shard, record)| Some((shard, fence(record)?))).collect();
        }
        let raised = i64::from(is_grant(self.call.f()) || self.call.f() == "unpark");
        let fence = self.call.output_int("fence").filter(|_| self.event.took_effect());
        self.call.shard().zip(fence.map(|fence| fence.saturating_sub(raised))).into_iter().collect()
    }
}

impl Unanswered {
    /// A write needs a live lease, so its best time is the earliest. A grant needs a free shard, so its best time is the latest.
    pub(super) fn most_favourable(&self, latest: u64) -> Moment {
        let grants = matches!(self.request.mutation, Mutation::Acquire { .. } | Mutation::Claim { .. });
        Moment { now: if grants { latest } else { self.clock.min(latest) }, latest, assume_live: !grants }
    }
}

impl Uncertainty {
    pub(super) fn new<'l>(unanswered: impl Iterator<Item = &'l Unanswered>) -> Self {
        let deletions = unanswered.filter(|open| open.request.mutation == Mutation::DeleteRun && !open.has_succeeded);
        Uncertainty { floor_after: deletions.map(|open| open.after).min(), ..Uncertainty::default() }
    }

    pub(super) fn note_guess(&mut self, service: &Service, run: &Id) {
        self.runs.insert(run.clone());
        if service.run("", run).is_none_or(|run| !run.shards.is_empty()) {
            self.guessed.insert(run.clone());
        }
    }

    /// Accounts for the unanswered calls since the run's previous event, and for the fences that this event reports.
    pub(super) fn advance(&mut self, step: &Step<'_, '_>) {
        self.everything |= self.guessed.iter().any(|run| step.service.run("", run).is_none());
        if !self.runs.contains(step.run) {
            self.add_grants(step);
            if step.pending().any(|open| self.may_change_more_than_a_fence(step, open)) {
                self.runs.insert(step.run.clone());
            }
        }
        for (shard, reported) in step.reported_fences() {
            if step.fence(&shard).is_some_and(|fence| i128::from(reported) <= i128::from(fence)) {
                self.set(step.run, (*shard).into(), false);
            }
        }
        if step.call.f() == "delete-run" && step.event.took_effect() {
            if self.runs.contains(step.run) || self.uncertain_shards(step.run).next().is_some() {
                self.floor_after = Some(self.floor_after.unwrap_or(u64::MAX).min(step.event.index));
            }
            self.shards.remove(step.run);
        }
    }

    fn add_grants(&mut self, step: &Step<'_, '_>) {
        let mut may_claim = false;
        for open in step.pending() {
            match &open.request.mutation {
                Mutation::Acquire { shard, .. } | Mutation::Unpark { shard }
                    if step.accepts(open) || self.may_be_evicted(step, &open.request.op_id) =>
                {
                    self.set(step.run, shard.clone(), true);
                }
                Mutation::Claim { .. } if !may_claim => {
                    may_claim = step.accepts(open) || self.may_be_evicted(step, &open.request.op_id);
                }
                _ => {}
            }
        }
        let at = Moment { now: step.latest, latest: step.latest, assume_live: false };
        for (name, shard) in step.model().filter(|_| may_claim).into_iter().flat_map(|run| &run.shards) {
            if shard.refuses_grant(at).is_none() {
                self.set(step.run, name.clone(), true);
            }
        }
    }

    fn may_change_more_than_a_fence(&self, step: &Step<'_, '_>, open: &Unanswered) -> bool {
        match &open.request.mutation {
            Mutation::Acquire { .. } | Mutation::Claim { .. } | Mutation::Unpark { .. } => false,
            // The write's lease may come from an unanswered grant.
            Mutation::Write(held, _) if step.fence(&held.shard).is_some_and(|fence| fence < held.fence) => {
                self.is_uncertain(step, &held.shard)
            }
            _ => step.accepts(open),
        }
    }

    /// Whether unanswered grants may have evicted a response that the model's op log still has.
    fn may_be_evicted(&self, step: &Step<'_, '_>, op_id: &str) -> bool {
        let Some(log) = step.log.filter(|_| self.uncertain_shards(step.run).next().is_some()) else { return false };
        log.effect_of(op_id, step.event.index).is_some_and(|(index, shard)| {
            self.is_uncertain(step, shard) && log.may_evict(Some(shard), index, step.event)
        })
    }

    /// Whether unanswered calls may be the reason why the response violates invariant `id`. `shard` is the one that it concerns.
    pub(super) fn covers(&self, step: &Step<'_, '_>, id: &str, shard: Option<&str>) -> bool {
        if self.everything || self.runs.contains(step.run) {
            return true;
        }
        let op_id = step.call.op_id().unwrap_or_default();
        if id == "S5" {
            return self.may_be_evicted(step, &op_id);
        }
        let is_refusal = step.event.kind == Kind::Refused;
        let depends_on_all_shards = step.call.f() == "claim"
            || (step.call.f() == "acquire" && step.model().is_some_and(|run| run.limit.is_some()))
            || step.pending().any(|open| *open.request.op_id == *op_id && !open.has_succeeded);
        let mut uncertain = self.uncertain_shards(step.run).peekable();
        if is_refusal && depends_on_all_shards && uncertain.peek().is_some() {
            return true;
        }
        match shard {
            Some(shard) => self.is_uncertain(step, shard),
            None if step.event.is_read() => false,
            // An unpark changes the counts in a response about the run.
            None => uncertain.any(|name| {
                step.model().and_then(|run| run.shards.get(name)).is_some_and(|shard| shard.status == Status::Parked)
            }),
        }
    }

    fn set(&mut self, run: &Id, shard: Id, is_uncertain: bool) {
        self.shards.entry(run.clone()).or_default().insert(shard, is_uncertain);
    }

    fn is_uncertain(&self, step: &Step<'_, '_>, shard: &str) -> bool {
        let known = self.shards.get(step.run).and_then(|shards| shards.get(shard));
        known.copied().unwrap_or(self.floor_after.is_some_and(|index| index < step.event.index))
    }

    fn uncertain_shards(&self, run: &Id) -> impl Iterator<Item = &Id> {
        self.shards.get(run).into_iter().flatten().filter(|(_, is_uncertain)| **is_uncertain).map(|(name, _)| name)
    }
}
