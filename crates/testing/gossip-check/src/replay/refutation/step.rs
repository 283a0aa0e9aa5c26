//! Checks one event against every state that its run can have.

use super::doubts::Doubts;
use crate::facts::{is_grant, made};
use crate::history::{Value, name};
use crate::model::{
    Checked, Expected, Id, Mismatch, Moment, Mutation, Run, Service, Shard, read_bytes, read_cursor, read_range,
};
use crate::replay::events::{Event, Kind, Position, natural};
use crate::replay::play::{check_names, check_record, learn_from_write, listed, mutate, play};
use crate::replay::possible::{Possible, State, TooUncertain};
use crate::replay::unanswered::Unanswered;

/// The rejections of a grant while the run is at its limit.
const AT_LIMIT: [&str; 2] = ["lease-held", "no-shard-free"];

/// Why a run is not checked any further.
pub(super) enum Stop {
    Wrong(Mismatch),
    TooUncertain,
}

impl From<Mismatch> for Stop {
    fn from(why: Mismatch) -> Self {
        Stop::Wrong(why)
    }
}

impl From<TooUncertain> for Stop {
    fn from(_: TooUncertain) -> Self {
        Stop::TooUncertain
    }
}

type Outcome<T = ()> = Result<T, Stop>;

pub(super) struct Step<'s, 'a> {
    /// It has the effects that responses report, and one of the states of each shard.
    pub(super) service: &'s mut Service,
    pub(super) doubts: &'s mut Doubts<'a>,
    pub(super) event: &'a Event<'a>,
    /// An upper bound for the first fence of new shards. The model has a lower bound.
    pub(super) highest_floor: u64,
    /// The shard of which no state fitted the response.
    pub(super) suspect: Option<Id>,
}

impl<'a> Step<'_, 'a> {
    pub(super) fn check(&mut self) -> Outcome {
        self.doubts.advance(self.event.index, self.service);
        let mut first = None;
        loop {
            let why = match self.attempt() {
                Err(Stop::Wrong(why)) => first.get_or_insert(why),
                other => return other,
            };
            if self.may_depend_on_unknown_state()? {
                return Ok(());
            }
            if !self.evict_response()? && !self.apply_lost_run_change()? {
                return Err(Stop::Wrong(why.clone()));
            }
        }
    }

    fn run(&self) -> Option<&Run> {
        self.service.run("", &self.event.run)
    }

    fn attempt(&mut self) -> Outcome {
        let event = self.event;
        if event.is_repetition() || event.kind == Kind::Status || self.run().is_none() {
            return Ok(play(self.service, event)?);
        }
        if event.kind == Kind::Shards {
            return self.check_listing();
        }
        if let Some(name) = event.shard() {
            return self.check_shard(&name.into());
        }
        if let Some(mutation) = event.mutation().filter(|_| event.took_effect()) {
            let are_counts_known = self.before_run_change(mutation)?;
            if are_counts_known {
                play(self.service, event)?;
            } else {
                mutate(self.service, event, false)?;
                self.doubts.unverified.extend(event.op_id().cloned());
            }
            self.after_run_change(mutation, Some(event.position));
            return Ok(());
        }
        if event.is_rejected_with(&["no-shard-free"]) && self.rejection_is_due_to_shards() {
            let now = event.position.earliest;
            self.keep_states(|shard| shard.refuses_grant(Moment { now, latest: now, assume_live: true }).is_some())?;
        }
        Ok(play(self.service, event)?)
    }

    fn check_listing(&mut self) -> Outcome {
        let event = self.event;
        self.run().map_or(Ok(()), |run| check_names(run, event))?;
        for (name, record) in listed(event).map(|(name, record)| (Id::from(name), record)) {
            if !self.may_be_lost_child(&name) {
                self.narrow(&name, record, |service| check_record(service, &event.run, &name, record))?;
            }
        }
        Ok(())
    }

    fn check_shard(&mut self, name: &Id) -> Outcome {
        let event = self.event;
        let grants = event.took_effect() && is_grant(event.call.f());
        if self.may_be_lost_child(name) {
            if !grants {
                self.doubts.unverified.extend(event.op_id().filter(|_| event.took_effect()).cloned());
                return Ok(());
            }
            self.add_shard(name, vec![State::new(granted_shard(event.answer()), u64::MAX)], event.position);
            self.possible(name)?.was_uncertain = true;
        }
        let ignores_limit = grants && self.may_have_limit() && !self.are_leases_known()?;
        let Some(run) = self.service.run_mut("", &event.run) else { return Ok(()) };
        if let Some(number) = first_child_number(event).filter(|_| self.doubts.has_lost_split) {
            run.children = run.children.max(number);
        }
        let limit = run.limit;
        run.limit = limit.filter(|_| !ignores_limit);
        let outcome = self.narrow(name, event.answer(), |service| play(service, event));
        if let Some(run) = self.service.run_mut("", &event.run) {
            run.limit = limit;
        }
        outcome
    }

    /// Keeps the states of a shard for which `check` succeeds, as it changes them. `seen` has the fence and the holder
    /// that the response shows.
    fn narrow(&mut self, name: &Id, seen: &Value, check: impl Fn(&mut Service) -> Checked) -> Outcome {
        let event = self.event;
        let run = &event.run;
        if self.service.shard(run, name).is_none() {
            return Ok(check(self.service)?);
        }

        let states = self.possible(name)?.states.clone();
        let (fence, worker) = self.shown_lease(name, seen);
        let is_rejection = event.kind == Kind::Refused;
        let mut children: Vec<(Id, Vec<State>)> = made(event.call).map(|(name, _)| (name.into(), Vec::new())).collect();
        let mut results = Vec::new();
        let mut fitting = None;
        let mut mismatches = Vec::new();

        for state in states {
            let mut variants = vec![state.nearest(fence, worker.as_deref())];
            if is_rejection {
                // Another fence or another holder may be the reason.
                variants.extend([fence, Some(0), Some(i64::MAX as u64)].map(|fence| state.nearest(fence, None)));
                variants.dedup();
            }
            for variant in variants {
                let mark = self.service.mark();
                self.service.set_shard(run, name, variant.shard.clone());
                match check(self.service) {
                    Err(why) => mismatches.push((Some(variant.shard.fence) != fence, why)),
                    Ok(()) if is_rejection => results.push(state.after(|shard| learn_from_write(shard, event))),
                    Ok(()) => {
                        let result = |name: &Id| self.service.shard(run, name).cloned();
                        results.extend(result(name).map(|shard| variant.changed_to(shard)));
                        for (child, states) in &mut children {
                            states.extend(result(child).map(|shard| State::new(shard, self.highest_floor)));
                        }
                        fitting = Some(variant.shard);
                    }
                }
                self.service.roll_back(mark);
            }
        }

        let nearest = mismatches.into_iter().min_by_key(|(has_other_fence, _)| *has_other_fence);
        if let Some((_, why)) = nearest.filter(|_| results.is_empty()) {
            self.suspect = Some(name.clone());
            return Err(why.into());
        }

        // Every trial was rolled back, so apply the mutation once more to keep its effect.
        if let Some(shard) = fitting.filter(|_| event.took_effect()) {
            self.service.set_shard(run, name, shard);
            check(self.service)?;
        }

        if !is_rejection || self.rejection_is_due_to_shards() {
            self.set_states(name, results);
        }
        for (child, states) in children {
            self.add_shard(&child, states, event.position);
        }
        Ok(())
    }

    /// The shard's fence before the event, according to the response. Also its holder, if that has an unanswered grant.
    fn shown_lease(&self, shard: &Id, seen: &Value) -> (Option<u64>, Option<Id>) {
        let reported = natural(seen.get("fence"));
        let (fence, worker) = match self.event.mutation() {
            None => (reported, seen.some("worker").map(|worker| name(worker).into())),
            Some(Mutation::Write(held, _)) => (Some(held.fence), Some(held.worker.clone())),
            Some(_) => (reported.filter(|_| self.event.unheard.is_none()).map(|fence| fence.saturating_sub(1)), None),
        };
        let grants = [&self.doubts.claims, &self.doubts.shards[shard].acquires];
        (fence, worker.filter(|worker| grants.iter().any(|grants| grants.workers.contains(worker))))
    }

    /// A shard of the model, with the states that it can have just before the event.
    fn possible(&mut self, name: &Id) -> Outcome<&mut Possible<'a>> {
        let possible = self.doubts.shards.entry(name.clone()).or_default();
        if possible.states.is_empty() {
            let shard = self.service.shard(&self.event.run, name);
            possible.set_states(shard.map(|shard| State::new(shard.clone(), self.highest_floor)));
        }
        possible.advance(self.event.position, &self.doubts.claims)?;
        Ok(possible)
    }

    fn set_states(&mut self, name: &Id, states: Vec<State>) {
        let possible = self.doubts.shards.entry(name.clone()).or_default();
        possible.set_states(states);
        if let Some(shard) = possible.representative() {
            self.service.set_shard(&self.event.run, name, shard.clone());
        }
    }

    fn add_shard(&mut self, name: &Id, states: Vec<State>, created: Position) {
        self.doubts.shards.entry(name.clone()).or_default().position = created;
        self.set_states(name, states);
    }

    fn unfinished(&self) -> Vec<Id> {
        self.run().into_iter().flat_map(Run::unfinished).map(|(name, _)| name.clone()).collect()
    }

    /// Keeps the states of all shards that fit a response about the run. A shard without one is left for the model to
    /// reject.
    fn keep_states(&mut self, fits: impl Fn(&Shard) -> bool) -> Outcome {
        for name in self.unfinished() {
            let mut states = self.possible(&name)?.states.clone();
            states.retain(|state| fits(&state.shard));
            if !states.is_empty() {
                self.set_states(&name, states);
            }
        }
        Ok(())
    }

    /// Whether each unfinished shard's states meet a condition.
    fn holds_for_unfinished(&mut self, condition: impl Fn(&[State]) -> bool) -> Outcome<bool> {
        for name in self.unfinished() {
            if !condition(&self.possible(&name)?.states) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether the number of shards with each status is known.
    fn before_run_change(&mut self, mutation: &Mutation) -> Outcome<bool> {
        self.keep_states(|shard| *mutation != Mutation::CompleteRun || shard.status.is_over())?;
        let has_one_status =
            |shard: &Possible<'_>| shard.states.windows(2).all(|pair| pair[0].shard.status == pair[1].shard.status);
        Ok(!self.doubts.has_lost_split && self.doubts.shards.values().all(has_one_status))
    }

    /// Applies a change of the run to the states of its shards. Its `position` is unknown if it was unanswered.
    fn after_run_change(&mut self, mutation: &Mutation, position: Option<Position>) {
        match mutation {
            Mutation::Register { shards, .. } => {
                for root in shards {
                    let Some(shard) = self.service.shard(&self.event.run, &root.shard) else { continue };
                    let mut state = State::new(shard.clone(), self.highest_floor);
                    if position.is_none() {
                        // It may have preceded the deletions that raised the first fence.
                        state.shard.fence = 0;
                    }
                    self.add_shard(&root.shard, vec![state], position.unwrap_or_default());
                }
            }
            Mutation::CancelRun { .. } | Mutation::FailRun { .. } => {
                for name in Vec::from_iter(self.doubts.shards.keys().cloned()) {
                    let cancelled = self.doubts.shards[&name].states.iter().map(|state| state.after(Shard::cancel));
                    self.set_states(&name, cancelled.collect());
                }
            }
            Mutation::DeleteRun => {
                let states = self.doubts.shards.values_mut().flat_map(|shard| shard.states.drain(..));
                let highest = states.map(|state| state.highest_fence).max().unwrap_or(0);
                self.doubts.highest_deleted_fence = if self.doubts.has_lost_split { u64::MAX } else { highest };
            }
            _ => {}
        }
    }

    fn may_be_lost_child(&self, name: &str) -> bool {
        self.doubts.has_lost_split && name.contains('~') && self.service.shard(&self.event.run, name).is_none()
    }

    fn may_have_limit(&self) -> bool {
        self.doubts.has_lost_limit || self.run().is_some_and(|run| run.limit.is_some())
    }

    /// Whether the model has the run's limit, and all of its leases.
    fn are_leases_known(&mut self) -> Outcome<bool> {
        let has_all_shards = !self.doubts.has_lost_split;
        Ok(has_all_shards && !self.doubts.has_lost_limit && self.holds_for_unfinished(|states| states.len() == 1)?)
    }

    /// Whether a rejection shows the state of shards. The run's limit, or its unanswered end, can have the same result.
    fn rejection_is_due_to_shards(&self) -> bool {
        if self.event.is_rejected_with(&AT_LIMIT) {
            return !self.may_have_limit();
        }
        !self.event.is_rejected_with(&["shard-terminal"]) || self.doubts.run_changes.is_empty()
    }

    /// Whether a response that changes nothing may follow from state that the model does not have.
    fn may_depend_on_unknown_state(&mut self) -> Outcome<bool> {
        let event = self.event;
        let Some(op_id) = event.op_id().filter(|_| !event.took_effect()) else { return Ok(false) };
        let is_unverified = self.doubts.unverified.contains(op_id);
        if event.kind == Kind::Answered(0) || event.is_rejected_with(&["op-id-conflict"]) {
            return Ok(is_unverified || self.doubts.lost_op_ids.contains(op_id));
        }
        Ok(match event.call.f() {
            _ if event.is_repetition() => is_unverified,
            "complete-run" => event.is_rejected_with(&["run-unfinished"]) && self.doubts.has_lost_split,
            f => {
                is_grant(f) && event.is_rejected_with(&AT_LIMIT) && self.may_have_limit() && !self.are_leases_known()?
            }
        })
    }

    /// Evicts the earlier response with the event's op id, if unanswered calls may have done so. Returns whether it
    /// did.
    fn evict_response(&mut self) -> Outcome<bool> {
        let event = self.event;
        let Some((op_id, log)) = event.op_id().zip(self.doubts.log) else { return Ok(false) };
        let Some((shard, index)) = self.run().and_then(|run| run.evictable(op_id)) else { return Ok(false) };
        let may_be_evicted = log.remembers_until(&shard, index) < event.index && self.possible(&shard)?.was_uncertain;
        if let Some(run) = self.service.run_mut("", &event.run).filter(|_| may_be_evicted) {
            run.evict(op_id, &shard);
        }
        Ok(may_be_evicted)
    }

    /// Nothing but an unanswered change of the run can still explain the event. If the run accepts exactly one, that
    /// one must have taken effect. Returns whether there was one.
    fn apply_lost_run_change(&mut self) -> Outcome<bool> {
        let is_deletion = |open: &&Unanswered| open.request.mutation == Mutation::DeleteRun;
        if self.doubts.may_be_recreated() && self.doubts.run_changes.iter().any(is_deletion) {
            return Err(Stop::TooUncertain);
        }
        let event = self.event;
        let may_be_finished = self.holds_for_unfinished(|states| states.iter().any(|it| it.shard.status.is_over()))?;
        let is_accepted = |open: &&'a Unanswered| match self.service.expected(&open.just_before(event)) {
            Expected::New => true,
            Expected::Refused(reasons) => reasons == ["run-unfinished"] && may_be_finished,
            Expected::Repeated(..) => false,
        };
        let open = match Vec::from_iter(self.doubts.run_changes.iter().copied().filter(is_accepted))[..] {
            [] => return Ok(false),
            [only] => only,
            _ => return Err(Stop::TooUncertain),
        };
        if !self.doubts.may_be_recreated() {
            self.doubts.run_changes.retain(|other| other.request != open.request);
        }
        self.doubts.unverified.insert(open.request.op_id.clone());
        self.before_run_change(&open.request.mutation)?;
        self.service.execute(&open.just_before(event));
        self.after_run_change(&open.request.mutation, None);
        Ok(true)
    }
}

/// The free shard that a grant's response describes, without its fence.
fn granted_shard(grant: &Value) -> Shard {
    Shard { cursor: read_cursor(grant), ..Shard::new(read_range(grant), 0, read_bytes(grant.get("metadata"))) }
}

fn first_child_number(split: &Event<'_>) -> Option<u64> {
    let (name, _) = made(split.call).next()?;
    name.rsplit_once('~')?.1.parse::<u32>().ok().map(u64::from)
}
