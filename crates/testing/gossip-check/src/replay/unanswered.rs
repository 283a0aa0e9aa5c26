//! The mutations with an unknown outcome, and the earliest log position at which each can have taken effect.

use std::collections::{HashMap, HashSet};

use super::events::{self, Event, Kind};
use super::play::request;
use crate::history::{Call, HistoryError, Name, name};
use crate::service::{ANSWER_BYTES, ANSWERS, Mutation, Request};

/// A request with at least one unanswered attempt.
pub(super) struct Unanswered {
    pub(super) request: Request,
    /// The time of the first such attempt.
    pub(super) sent: i64,
    /// It can only have taken effect after this entry, and at this lease clock or later.
    pub(super) after: u64,
    pub(super) clock: u64,
    /// Whether another attempt was reported as successful.
    pub(super) has_succeeded: bool,
    /// The last entry that rejected another attempt, or 0.
    pub(super) last_rejection: u64,
}

/// The mutations of one run.
#[derive(Default)]
pub(super) struct RunLog<'a> {
    pub(super) unanswered: Vec<Unanswered>,
    /// The known effects in log order, each with its shard and op id.
    effects: Vec<(u64, Option<Name<'a>>, Option<Name<'a>>)>,
    /// The shard of each request that never got a response.
    without_response: Vec<Option<Name<'a>>>,
    /// When the first deletion was sent that may have taken effect.
    deletion: Option<i64>,
    /// An upper bound for the bytes of one response in the op log.
    largest: usize,
}

impl RunLog<'_> {
    /// Whether the op log of `shard`, or of any shard, may have evicted a response between entry `from` and `event`. Half of
    /// its capacity is reserved for attempts that took effect although another attempt got a response.
    pub(super) fn may_evict(&self, shard: Option<&str>, from: u64, event: &Event<'_>) -> bool {
        let later = &self.effects[self.effects.partition_point(|(index, ..)| *index <= from)..];
        let known = later.iter().take_while(|(index, ..)| *index < event.index).map(|(_, shard, _)| shard);
        let may_match = |other: &&Option<Name<'_>>| shard.zip(other.as_deref()).is_none_or(|(a, b)| a == b);
        let capacity = ANSWERS.min(ANSWER_BYTES / self.largest.max(1));
        known.chain(&self.without_response).filter(may_match).count() >= capacity / 2
    }

    /// The entry and shard of the last effect with this op id before entry `before`.
    pub(super) fn effect_of(&self, op_id: &str, before: u64) -> Option<(u64, &str)> {
        let mut earlier = self.effects.iter().filter(|(index, ..)| *index < before);
        let (index, shard, _) = earlier.rfind(|(.., id)| id.as_deref() == Some(op_id))?;
        Some((*index, shard.as_deref()?))
    }

    /// A response to a retry would reveal an earlier effect, as long as the op log has it.
    fn rules_out_earlier_effect(&self, open: &Unanswered, response: &Event<'_>) -> bool {
        let mutation = &open.request.mutation;
        let is_deleted = *mutation != Mutation::DeleteRun && self.deletion.is_some_and(|sent| sent <= response.to);
        let shard = mutation.shard().map(|shard| &shard[..]);
        let is_evicted = mutation.can_be_forgotten() && self.may_evict(shard, open.after, response);
        response.kind != Kind::Answered(0) && !is_deleted && !is_evicted
    }
}

/// The runs that have unanswered mutations.
pub(super) fn by_run<'a>(
    calls: &[Call<'a>],
    events: &[Event<'a>],
) -> Result<HashMap<Name<'a>, RunLog<'a>>, HistoryError> {
    let run_of = |call: &Call<'a>| call.input("run").map(name).unwrap_or_default();
    let is_open = |call: &&Call<'_>| call.open() && !events::is_read(call.f()) && events::unheard(call).is_none();
    let mut runs: HashMap<Name<'a>, RunLog<'a>> =
        calls.iter().filter(is_open).map(|call| (run_of(call), RunLog::default())).collect();
    let mut responses: HashMap<_, Vec<&Event<'a>>> = HashMap::new();
    for event in events.iter().filter(|event| !event.is_read()) {
        let call = &calls[event.call];
        let Some(run) = runs.get_mut(&run_of(call)) else { continue };
        responses.entry((run_of(call), call.op_id())).or_default().push(event);
        if event.took_effect() {
            run.effects.push((event.index, call.shard(), call.op_id()));
        }
    }
    let mut counted = HashSet::new();
    for call in calls.iter().filter(|call| !call.failed()) {
        let Some(run) = runs.get_mut(&run_of(call)) else { continue };
        let sizes = ["cursor", "start", "end"].map(|key| call.output(key).map_or(0, |value| value.to_string().len()));
        run.largest = run.largest.max(sizes.iter().sum());
        run.deletion = run.deletion.or((call.f() == "delete-run").then(|| call.time()));
        let key = (run_of(call), call.op_id());
        if is_open(&call) && !responses.contains_key(&key) && counted.insert(key) {
            run.without_response.push(call.shard());
        }
    }
    let completed = completed(events);
    for call in calls.iter().filter(is_open).filter(|call| call.op_id().is_some()) {
        let Some(run) = runs.get_mut(&run_of(call)) else { continue };
        let request = request(call)?;
        if run.unanswered.iter().any(|open| open.request == request) {
            continue;
        }
        let before = completed.partition_point(|(time, ..)| *time < call.time()).checked_sub(1);
        let (_, after, clock) = before.map(|at| completed[at]).unwrap_or_default();
        let mut open = Unanswered { request, sent: call.time(), after, clock, has_succeeded: false, last_rejection: 0 };
        for response in responses.get(&(run_of(call), call.op_id())).into_iter().flatten() {
            if super::play::request(&calls[response.call])? != open.request {
                continue;
            }
            open.has_succeeded |= response.took_effect();
            if response.kind == Kind::Refused {
                open.last_rejection = response.index;
            }
            if open.after < response.index && run.rules_out_earlier_effect(&open, response) {
                open.after = response.index;
                open.clock = open.clock.max(response.clock.unwrap_or(0));
            }
        }
        run.unanswered.push(open);
    }
    Ok(runs)
}

/// For each completion time, the highest index and lease clock seen until then.
fn completed(events: &[Event<'_>]) -> Vec<(i64, u64, u64)> {
    let mut ends: Vec<_> = events.iter().map(|event| (event.to, event.index, event.clock.unwrap_or(0))).collect();
    ends.sort_unstable();
    let mut highest = (0, 0);
    for end in &mut ends {
        highest = (end.1.max(highest.0), end.2.max(highest.1));
        (end.1, end.2) = highest;
    }
    ends
}
