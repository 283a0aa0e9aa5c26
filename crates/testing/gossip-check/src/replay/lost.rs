//! Infers the log positions of unanswered calls. Recorders retry, so few calls stay unanswered. Each of these may or may not have
//! taken effect. The replay tries applying them just before the first response that the model cannot explain otherwise.

use std::collections::{HashMap, HashSet};

use super::events::{Event, Kind};
use super::play::{Replayer, request};
use crate::history::{Call, HistoryError};
use crate::service::{Expected, Logged, Moment, Mutation, Request};

/// The maximum number of calls that are tried together.
const DEPTH: usize = 3;
/// The maximum number of trials for a history. Each trial copies the state.
const TRIALS: usize = 2_000;

/// Identifies a request across its retries.
fn key(call: &Call<'_>) -> Option<(String, String)> {
    let run = call.input("run").map(crate::history::name)?;
    Some((run.into_owned(), call.op_id()?.into_owned()))
}

/// Whether this is a mutation with an unknown outcome.
fn is_open(call: &Call<'_>) -> bool {
    call.open() && !super::events::is_read(call.f()) && super::events::unheard(call).is_none()
}

struct Open {
    request: Request,
    call: usize,
    /// The call can only have taken effect after this entry, and at this lease clock or later.
    behind: u64,
    clock: u64,
    /// Whether a retry was rejected. The lost attempt can then only have arrived after that retry.
    refused: bool,
}

pub(super) struct Lost {
    open: Vec<Open>,
    trials: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Explained {
    Placed,
    /// An unanswered call might explain the response, but that could not be decided.
    Unsure,
    No,
}

impl Lost {
    pub(super) fn new(calls: &[Call<'_>], events: &[Event<'_>]) -> Result<Self, HistoryError> {
        let answered: HashSet<_> = calls.iter().filter(|call| call.ok()).filter_map(key).collect();
        let mut refused: HashMap<(String, String), u64> = HashMap::new();
        for event in events.iter().filter(|event| event.kind == Kind::Refused) {
            if let Some(key) = key(&calls[event.call]) {
                refused.insert(key, event.index);
            }
        }
        // For each completion time, the highest index and lease clock seen until then.
        let mut ends: Vec<(i64, u64, u64)> =
            events.iter().map(|event| (event.to, event.index, event.clock.unwrap_or(0))).collect();
        ends.sort_unstable();
        let mut highest = (0, 0);
        for end in &mut ends {
            highest = (end.1.max(highest.0), end.2.max(highest.1));
            (end.1, end.2) = highest;
        }
        let mut open = Vec::new();
        let mut seen: HashSet<(String, String)> = HashSet::new();
        for (at, call) in calls.iter().enumerate().filter(|(_, call)| is_open(call)) {
            let Some(key) = key(call).filter(|key| !answered.contains(key) && seen.insert(key.clone())) else {
                continue;
            };
            let before = ends.partition_point(|end| end.0 < call.time()).checked_sub(1).map(|at| ends[at]);
            let (_, behind, clock) = before.unwrap_or_default();
            let last = refused.get(&key).copied();
            let behind = behind.max(last.unwrap_or(0));
            open.push(Open { request: request(call)?, call: at, behind, clock, refused: last.is_some() });
        }
        Ok(Lost { open, trials: TRIALS })
    }

    pub(super) fn is_any(&self) -> bool {
        !self.open.is_empty()
    }

    /// Looks for unanswered calls that explain the event at `at`, which violated invariant `id`. If there are none, the model
    /// stays unchanged.
    pub(super) fn explain(
        &mut self,
        play: &mut Replayer<'_>,
        events: &[Event<'_>],
        at: usize,
        run: &str,
        id: &str,
    ) -> Result<Explained, HistoryError> {
        let event = &events[at];
        // New shards start at the highest fence of all deleted runs. An unanswered call may have raised that fence unobserved.
        let is_gone = |open: &Open| play.service.run("", &open.request.run).is_none();
        let misleads = id == "S2" && self.open.iter().any(is_gone);
        let no = if misleads { Explained::Unsure } else { Explained::No };
        let fits = |open: &Open| {
            *open.request.run == *run && open.behind < event.index && play.calls[open.call].time() <= event.to
        };
        let mut candidates: Vec<usize> = (0..self.open.len()).filter(|&open| fits(&self.open[open])).collect();
        if candidates.is_empty() {
            return Ok(no);
        }
        candidates.reverse();
        let mut placed = Vec::new();
        if self.try_with(play, event, &candidates, DEPTH, &mut placed)? {
            placed.sort_unstable();
            placed.into_iter().rev().for_each(|open| drop(self.open.swap_remove(open)));
            return Ok(Explained::Placed);
        }
        let sure = self.trials > 0 && candidates.iter().all(|&open| self.open[open].refused);
        Ok(if sure { no } else { Explained::Unsure })
    }

    fn try_with(
        &mut self,
        play: &mut Replayer<'_>,
        event: &Event<'_>,
        candidates: &[usize],
        depth: usize,
        placed: &mut Vec<usize>,
    ) -> Result<bool, HistoryError> {
        let suspect = play.suspect_shard(event);
        for &open in candidates {
            if self.trials == 0 || placed.contains(&open) {
                continue;
            }
            let Open { request, clock, .. } = &self.open[open];
            let grants = matches!(request.mutation, Mutation::Acquire { .. } | Mutation::Claim { .. });
            // Choose the most favourable time: the earliest for a write, which needs a live lease, and the latest for a
            // grant.
            let earliest = Moment { now: (*clock).min(play.now), latest: play.next, assume_live: !grants };
            let at = if grants { Moment { now: play.next, ..earliest } } else { earliest };
            let mut logged =
                Logged { index: event.index, at, request, claimed: suspect.as_deref(), rotates_claims: None };
            if !matches!(play.service.expected(&logged), Expected::New) {
                continue;
            }
            self.trials -= 1;
            let before = play.service.clone();
            logged.at = earliest;
            play.service.execute(&logged);
            placed.push(open);
            if play.play(event)?.is_ok() {
                return Ok(true);
            }
            if depth > 1 && self.try_with(play, event, candidates, depth - 1, placed)? {
                return Ok(true);
            }
            placed.pop();
            play.service = before;
        }
        Ok(false)
    }
}
