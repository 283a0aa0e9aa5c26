//! Looks for one execution that gives every response. Only such an execution lets a history pass.
//!
//! Unanswered calls are applied just before the first response that the model cannot explain otherwise. Several calls
//! may explain one response, for example all attempts to acquire a shard. If a later response contradicts the choice,
//! the model returns to it and chooses again.
//!
//! The search is incomplete, so its failure is no evidence of a violation. Only [`super::refutation`] finds those.

use std::collections::{BTreeSet, HashMap};

use super::events::{Event, Kind};
use super::hints::{Hints, SeenCheckpoints};
use super::play::{check_record, listed, play};
use super::unanswered::{RunLog, Unanswered};
use crate::model::{Expected, Id, Logged, Mismatch, Moment, Mutation, Service};
use crate::progress::Progress;

/// The maximum number of calls that are tried together.
const DEPTH: usize = 3;
/// The maximum number of calls that one search tries.
const TRIALS: usize = 2_000;
/// How often guesses are withdrawn because of one response.
const WITHDRAWALS: usize = 200;
/// The limit for all trials and repeated events. It keeps the time linear in the length of the history.
const BASE_STEPS: usize = 200_000;
const STEPS_PER_EVENT: usize = 20;

/// An unanswered call that was applied.
struct Guess {
    /// The position of the event that it explains, and the model's mark before that event.
    at: usize,
    mark: usize,
    op_id: Id,
    shard: Option<Id>,
}

/// The target of a search.
#[derive(Clone, Copy)]
enum Goal<'s> {
    /// The whole response. The event is then applied too.
    Event,
    /// The part of the response for this shard.
    Shard(&'s str),
}

/// Whether the model gives every response without any unanswered call.
pub(super) fn needs_no_guess(events: &[Event<'_>]) -> bool {
    Witness::new(events, SeenCheckpoints::default()).next_mismatch().is_none()
}

/// If no choice of unanswered calls gives every response, returns the furthest one that was reached.
pub(super) fn find_unexplained<'a>(
    events: &'a [Event<'a>],
    logs: &'a HashMap<Id, RunLog<'_>>,
) -> Option<(&'a Event<'a>, Mismatch)> {
    Witness::new(events, SeenCheckpoints::new(events, logs)).run(logs)
}

struct Witness<'a> {
    events: &'a [Event<'a>],
    checkpoints: SeenCheckpoints<'a>,
    service: Service,
    /// The position of the next event, and the model's mark before it.
    at: usize,
    mark: usize,
    guesses: Vec<Guess>,
    /// The guesses that were contradicted, by position and op id.
    excluded: BTreeSet<(usize, Id)>,
    trials_left: usize,
    steps_left: usize,
    progress: Progress,
}

impl<'a> Witness<'a> {
    fn new(events: &'a [Event<'a>], checkpoints: SeenCheckpoints<'a>) -> Self {
        Witness {
            events,
            checkpoints,
            service: Service::default(),
            at: 0,
            mark: 0,
            guesses: Vec::new(),
            excluded: BTreeSet::new(),
            trials_left: 0,
            steps_left: BASE_STEPS + STEPS_PER_EVENT * events.len(),
            progress: Progress::start("responses replayed", Some(events.len())),
        }
    }

    /// Applies events up to the first that the model does not give by itself.
    fn next_mismatch(&mut self) -> Option<Mismatch> {
        loop {
            if self.guesses.is_empty() {
                self.service.commit();
            }
            self.mark = self.service.mark();
            let event = self.events.get(self.at)?;
            self.apply_seen_checkpoints();
            if let Err(why) = play(&mut self.service, event) {
                return Some(why);
            }
            self.at += 1;
            self.progress.update(self.at);
        }
    }

    fn apply_seen_checkpoints(&mut self) {
        let event = self.event();
        for open in self.checkpoints.ended_by(event) {
            let logged = open.just_before(event);
            if self.is_candidate(open) && matches!(self.service.expected(&logged), Expected::New) {
                self.service.execute(&logged);
                self.note_guess(open, None);
            }
        }
    }

    fn is_candidate(&self, open: &Unanswered) -> bool {
        let is_in_time = open.after < self.event().index && open.sent <= self.event().to;
        is_in_time && !self.excluded.contains(&(self.at, open.request.op_id.clone()))
    }

    fn note_guess(&mut self, open: &Unanswered, granted: Option<Id>) {
        let shard = granted.or_else(|| open.request.mutation.shard().cloned());
        self.guesses.push(Guess { at: self.at, mark: self.mark, op_id: open.request.op_id.clone(), shard });
    }

    fn run(mut self, logs: &HashMap<Id, RunLog<'_>>) -> Option<(&'a Event<'a>, Mismatch)> {
        let mut furthest = None;
        let mut withdrawals = 0;
        while let Some(why) = self.next_mismatch() {
            if self.explain(logs) {
                self.at += 1;
                continue;
            }
            if furthest.as_ref().is_none_or(|(at, _)| *at < self.at) {
                furthest = Some((self.at, why));
                withdrawals = 0;
            }
            withdrawals += 1;
            if withdrawals > WITHDRAWALS || self.steps_left == 0 || !self.withdraw_guess() {
                return furthest.map(|(at, why)| (&self.events[at], why));
            }
        }
        None
    }

    fn event(&self) -> &'a Event<'a> {
        &self.events[self.at]
    }

    /// Returns to the guess that most likely caused the mismatch: the last one with its op id, or else on its shard, or
    /// else in its run.
    fn withdraw_guess(&mut self) -> bool {
        let event = self.event();
        let shard = self.suspect_shard();
        let relevance = |guess: &&Guess| (event.op_id() == Some(&guess.op_id), shard.is_some() && shard == guess.shard);
        let in_run = self.guesses.iter().filter(|guess| self.events[guess.at].run == event.run);
        let Some(guess) = in_run.max_by_key(relevance) else { return false };
        // Later guesses are allowed again, because this one may have been the reason for their contradiction.
        self.excluded.split_off(&(guess.at + 1, Id::default()));
        self.excluded.insert((guess.at, guess.op_id.clone()));
        self.service.roll_back(guess.mark);
        self.steps_left = self.steps_left.saturating_sub(self.at - guess.at);
        self.at = guess.at;
        self.guesses.truncate(self.guesses.partition_point(|guess| guess.at < self.at));
        true
    }

    /// Applies unanswered calls that explain the event, and the event itself. If it finds none, the model stays
    /// unchanged.
    fn explain(&mut self, logs: &HashMap<Id, RunLog<'_>>) -> bool {
        let event = self.event();
        let Some(log) = logs.get(&event.run) else { return false };
        let candidates: Vec<_> = log.unanswered.iter().rev().filter(|open| self.is_candidate(open)).collect();
        let is_explained = match event.shard() {
            Some(shard) => self.search(&candidates_for(&shard, &candidates), Goal::Event),
            None => self.explain_by_shard(&candidates),
        };
        is_explained || self.search(&candidates, Goal::Event)
    }

    /// Explains each shard of a response about a whole run separately, so that [`DEPTH`] limits only the calls on one
    /// shard.
    fn explain_by_shard(&mut self, candidates: &[&Unanswered]) -> bool {
        let event = self.event();
        let guesses = self.guesses.len();
        let before = self.service.mark();
        for shard in self.differing_shards(None) {
            // The split that explained another shard may have created this one.
            if !self.is_reached(Goal::Shard(&shard)) {
                self.search(&candidates_for(&shard, candidates), Goal::Shard(&shard));
            }
        }
        let has_progress = self.guesses.len() > guesses;
        if has_progress && (play(&mut self.service, event).is_ok() || self.search(candidates, Goal::Event)) {
            return true;
        }
        self.service.roll_back(before);
        self.guesses.truncate(guesses);
        false
    }

    /// Applies as few candidates as possible to reach the goal.
    fn search(&mut self, candidates: &[&Unanswered], goal: Goal<'_>) -> bool {
        let suspect = match goal {
            Goal::Event => self.suspect_shard(),
            Goal::Shard(shard) => Some(shard.into()),
        };
        let run = &self.event().run;
        let mut candidates = candidates.to_vec();
        if let Some(name) = &suspect
            && let Some(shard) = self.service.shard(run, name)
        {
            let hints = Hints::new(run, name, shard, &self.events[self.at..]);
            candidates.sort_by_key(|open| hints.rank(open));
        }
        self.trials_left = TRIALS.min(self.steps_left);
        (1..=DEPTH).any(|depth| self.try_with(&candidates, suspect.as_ref(), goal, depth))
    }

    fn try_with(&mut self, candidates: &[&Unanswered], suspect: Option<&Id>, goal: Goal<'_>, depth: usize) -> bool {
        let event = self.event();
        for open in candidates {
            if self.trials_left == 0 {
                break;
            }

            let at = open.just_before(event).at;
            let shard = self.granted_shard(open, suspect, at);
            if matches!(goal, Goal::Shard(_)) && shard.is_some() && shard.as_ref() != suspect {
                continue;
            }

            let mut logged = Logged { claimed: shard.as_deref(), ..open.just_before(event) };
            if !matches!(self.service.expected(&logged), Expected::New) {
                continue;
            }
            if let Some(shard) = &shard {
                // The grant happened at some time after the previous lease expired.
                let previous = self.service.shard(&event.run, shard).and_then(|shard| shard.lease.as_ref());
                logged.at.now = open.clock.max(previous.map_or(0, |lease| lease.deadline)).min(at.latest);
            }

            self.trials_left -= 1;
            self.steps_left -= 1;
            let before = self.service.mark();
            self.service.execute(&logged);
            if self.is_reached(goal) || (depth > 1 && self.try_with(candidates, suspect, goal, depth - 1)) {
                self.note_guess(open, shard);
                return true;
            }
            self.service.roll_back(before);
        }
        false
    }

    fn is_reached(&mut self, goal: Goal<'_>) -> bool {
        let event = self.event();
        match goal {
            Goal::Event => play(&mut self.service, event).is_ok(),
            Goal::Shard(shard) => self.differing_shards(Some(shard)).is_empty(),
        }
    }

    /// The shard that a grant would get. A claim gets the shard of the unexplained response, or else any free one.
    fn granted_shard(&self, open: &Unanswered, suspect: Option<&Id>, at: Moment) -> Option<Id> {
        match &open.request.mutation {
            Mutation::Acquire { shard, .. } => Some(shard.clone()),
            Mutation::Claim { .. } => {
                let run = self.service.run("", &open.request.run)?;
                let suspect = suspect.and_then(|name| run.shards.get_key_value(name));
                let mut shards = suspect.into_iter().chain(run.unfinished());
                shards.find(|(_, shard)| shard.refuses_grant(at).is_none()).map(|(name, _)| name.clone())
            }
            _ => None,
        }
    }

    /// The event's shard. For a response about a whole run, the first shard that contradicts it.
    fn suspect_shard(&mut self) -> Option<Id> {
        self.event().shard().map(Id::from).or_else(|| self.differing_shards(None).into_iter().next())
    }

    /// The shards whose state in the model contradicts a response about a whole run. `only` selects one.
    fn differing_shards(&mut self, only: Option<&str>) -> Vec<Id> {
        let event = self.event();
        let is_selected = |name: &str| only.is_none_or(|only| only == name);
        if event.kind == Kind::Shards {
            let before = self.service.mark();
            let differing = listed(event)
                .filter(|(name, _)| is_selected(name))
                .filter(|(name, record)| check_record(&mut self.service, &event.run, name, record).is_err());
            let names = differing.map(|(name, _)| name.into()).collect();
            self.service.roll_back(before);
            return names;
        }
        let Some(run) = self.service.run("", &event.run) else { return Vec::new() };
        let now = event.position.earliest;
        let at = Moment { now, latest: now, assume_live: true };
        let none_is_free = event.is_rejected_with(&["no-shard-free"]);
        let all_have_ended = event.call.f() == "complete-run" && event.call.ok();
        let differing = run
            .unfinished()
            .filter(|(name, _)| is_selected(name))
            .filter(|(_, shard)| all_have_ended || (none_is_free && shard.refuses_grant(at).is_none()));
        differing.map(|(name, _)| name.clone()).collect()
    }
}

/// The calls that can have changed this shard: first those that name it, then the claims.
fn candidates_for<'u>(shard: &str, candidates: &[&'u Unanswered]) -> Vec<&'u Unanswered> {
    let rank = |open: &&Unanswered| match &open.request.mutation {
        Mutation::Claim { .. } => Some(1),
        other => other.shard().is_some_and(|named| &named[..] == shard).then_some(0),
    };
    let mut relevant: Vec<&Unanswered> = candidates.iter().copied().filter(|open| rank(open).is_some()).collect();
    relevant.sort_by_key(rank);
    relevant
}
