//! Infers the log positions of unanswered calls. Recorders retry, so few calls stay unanswered. Each of these may or may not have
//! taken effect. The replay tries applying them just before the first response that the model cannot explain otherwise.
//!
//! Several calls may explain one response, for example all attempts to acquire a shard. If a later response contradicts the
//! choice, the history is replayed again without it.
//!
//! The search is incomplete, so its failure is no evidence of a violation. Only [`super::uncertainty`] decides that.

use std::collections::BTreeSet;

use super::events::Event;
use super::play::Replayer;
use super::unanswered::Unanswered;
use crate::history::HistoryError;
use crate::service::{Expected, Id, Logged, Moment, Mutation, Service};

/// The maximum number of calls that are tried together.
const DEPTH: usize = 3;
/// The maximum number of trials for a history. Each trial copies the state.
pub(super) const TRIALS: usize = 2_000;
/// The trials that each response gets even if others have used up the maximum.
const RESERVED_TRIALS: usize = 10;

/// An unanswered call that the replay has applied.
#[derive(Clone, Debug)]
pub(super) struct Guess {
    /// The call was applied to explain an event with this log index.
    index: u64,
    run: Id,
    op_id: Id,
    shard: Option<Id>,
}

/// The guess that most likely caused an unexplained response: the last one with its op id, or else on its shard, or else in its run.
pub(super) fn likely_cause(guesses: &[Guess], run: &str, op_id: Option<&str>, shard: Option<&str>) -> Option<Guess> {
    let relevance = |guess: &&Guess| (op_id == Some(&guess.op_id), shard.is_some() && shard == guess.shard.as_deref());
    guesses.iter().filter(|guess| &*guess.run == run).max_by_key(relevance).cloned()
}

/// The guesses that earlier replays contradicted, by log index and op id.
#[derive(Debug, Default)]
pub(super) struct Excluded(BTreeSet<(u64, Id)>);

impl Excluded {
    /// Later guesses are allowed again, because this one may have been the reason for their contradiction.
    pub(super) fn add(&mut self, guess: Guess) {
        self.0.retain(|(index, _)| *index <= guess.index);
        self.0.insert((guess.index, guess.op_id));
    }
}

/// Applies unanswered calls that explain the event, and the event itself. If it finds none, the model stays unchanged.
pub(super) fn explain(
    play: &mut Replayer<'_>,
    event: &Event<'_>,
    unanswered: &[Unanswered],
) -> Result<bool, HistoryError> {
    let is_excluded = |open: &Unanswered| play.excluded.0.contains(&(event.index, open.request.op_id.clone()));
    let fits = |open: &&Unanswered| open.after < event.index && open.sent <= event.to && !is_excluded(open);
    let candidates: Vec<&Unanswered> = unanswered.iter().rev().filter(fits).collect();
    Ok(explain_by_shard(play, event, &candidates)? || search(play, event, &candidates, Goal::Event)?)
}

/// What a search must explain.
#[derive(Clone, Copy)]
enum Goal<'s> {
    /// The whole response. The event is then applied too.
    Event,
    /// The part of the response for this shard.
    Shard(&'s str),
}

/// Explains each shard of a response about a whole run separately, so that [`DEPTH`] limits only the calls on one shard.
fn explain_by_shard(
    play: &mut Replayer<'_>,
    event: &Event<'_>,
    candidates: &[&Unanswered],
) -> Result<bool, HistoryError> {
    let shards = play.differing_shards(event);
    if shards.len() < 2 {
        return Ok(false);
    }
    let before = play.service.clone();
    let guesses = play.guesses.len();
    for shard in &shards {
        // The split that explained another shard may have created this one.
        if !play.differing_shards(event).contains(shard) {
            continue;
        }
        search(play, event, &candidates_for(shard, candidates), Goal::Shard(shard))?;
    }
    let has_progress = play.guesses.len() > guesses;
    if has_progress && (play.play(event)?.is_ok() || search(play, event, candidates, Goal::Event)?) {
        return Ok(true);
    }
    play.service = before;
    play.guesses.truncate(guesses);
    Ok(false)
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

/// Applies as few candidates as possible to reach the goal.
fn search(
    play: &mut Replayer<'_>,
    event: &Event<'_>,
    candidates: &[&Unanswered],
    goal: Goal<'_>,
) -> Result<bool, HistoryError> {
    play.trials = play.trials.max(RESERVED_TRIALS);
    let candidates = likeliest_first(play, event, candidates, goal);
    for depth in 1..=DEPTH {
        if try_with(play, event, &candidates, goal, depth)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn likeliest_first<'u>(
    play: &mut Replayer<'_>,
    event: &Event<'_>,
    candidates: &[&'u Unanswered],
    goal: Goal<'_>,
) -> Vec<&'u Unanswered> {
    let shard = match goal {
        Goal::Event => play.suspect_shard(event).or_else(|| play.differing_shards(event).into_iter().next()),
        Goal::Shard(shard) => Some(shard.to_owned()),
    };
    let mut sorted = candidates.to_vec();
    if let Some(hints) = shard.as_deref().and_then(|shard| play.hints(event, shard)) {
        sorted.sort_by_key(|open| hints.rank(open));
    }
    sorted
}

fn try_with(
    play: &mut Replayer<'_>,
    event: &Event<'_>,
    candidates: &[&Unanswered],
    goal: Goal<'_>,
    depth: usize,
) -> Result<bool, HistoryError> {
    let suspect = match goal {
        Goal::Event => play.suspect_shard(event),
        Goal::Shard(shard) => Some(shard.to_owned()),
    };
    for open in candidates {
        let at = open.most_favourable(play.next);
        let shard = granted_shard(&play.service, open, suspect.as_deref(), at);
        if matches!(goal, Goal::Shard(_)) && shard.is_some() && shard.as_deref() != suspect.as_deref() {
            continue;
        }
        let request = &open.request;
        let mut logged = Logged { index: event.index, at, request, claimed: shard.as_deref(), rotates_claims: None };
        if play.trials == 0 || !matches!(play.service.expected(&logged), Expected::New) {
            continue;
        }
        if let Some(shard) = &shard {
            // The grant happened at some time after the previous lease expired.
            let previous = play.service.run("", &request.run).and_then(|run| run.shards.get(shard)?.lease.as_ref());
            logged.at.now = open.clock.max(previous.map_or(0, |lease| lease.deadline)).min(at.latest);
        }
        play.trials -= 1;
        play.trials_used += 1;
        let before = play.service.clone();
        play.service.execute(&logged);
        let is_reached = match goal {
            Goal::Event => play.play(event)?.is_ok(),
            Goal::Shard(shard) => play.differing_shards(event).iter().all(|other| other != shard),
        };
        if is_reached || (depth > 1 && try_with(play, event, candidates, goal, depth - 1)?) {
            let shard = shard.or_else(|| request.mutation.shard().cloned());
            play.guesses.push(Guess {
                index: event.index,
                run: request.run.clone(),
                op_id: request.op_id.clone(),
                shard,
            });
            return Ok(true);
        }
        play.service = before;
    }
    Ok(false)
}

/// The shard that a grant would get. A claim gets the shard of the unexplained response, or else any free one.
fn granted_shard(service: &Service, open: &Unanswered, suspect: Option<&str>, at: Moment) -> Option<Id> {
    match &open.request.mutation {
        Mutation::Acquire { shard, .. } => Some(shard.clone()),
        Mutation::Claim { .. } => {
            let shards = service.run("", &open.request.run)?.shards.iter();
            let free = shards.filter(|(_, shard)| shard.refuses_grant(at).is_none()).map(|(name, _)| name);
            free.min_by_key(|name| Some(&name[..]) != suspect).cloned()
        }
        _ => None,
    }
}
