//! The mutations with an unknown outcome, and the earliest log position at which each can have taken effect.
//!
//! Recorders retry, and the response to a retry settles most of them: the op log reveals an earlier effect, and
//! prevents a later one.

use std::collections::{HashMap, HashSet};

use super::events::{self, Event, Kind, request, run_of};
use crate::facts::is_run_end;
use crate::history::{Call, HistoryError, Name, Value};
use crate::model::{ANSWER_BYTES, ANSWERS, Id, Logged, Moment, Mutation, Request};

/// A log index that is never reached.
const NEVER: u64 = u64::MAX;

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
    /// The last entry that rejected another attempt because of the state of its run or shard, or 0.
    pub(super) last_rejection: u64,
}

impl Unanswered {
    /// The request as an entry before this event. A write needs a live lease, so it gets the earliest time. A grant
    /// needs a free shard, so it gets the latest.
    pub(super) fn just_before(&self, event: &Event<'_>) -> Logged<'_> {
        let latest = event.position.latest;
        let grants = matches!(self.request.mutation, Mutation::Acquire { .. } | Mutation::Claim { .. });
        let at = Moment { now: if grants { latest } else { self.clock.min(latest) }, latest, assume_live: !grants };
        Logged { index: event.index, at, request: &self.request, claimed: None, rotates_claims: None }
    }

    pub(super) fn is_split(&self) -> bool {
        matches!(&self.request.mutation, Mutation::Write(_, write) if !write.cuts().is_empty())
    }
}

/// The mutations of one run.
#[derive(Default)]
pub(super) struct RunLog<'a> {
    /// The requests that no response has settled, sorted by [`Unanswered::after`].
    pub(super) unanswered: Vec<Unanswered>,
    /// Whether the name may belong to several runs, one after another.
    pub(super) may_be_recreated: bool,
    /// The known effects on shards, in log order.
    effects: Vec<(u64, Name<'a>)>,
    effects_by_shard: HashMap<Name<'a>, Vec<u64>>,
    /// The number of requests that never got a response, for each shard.
    lost_requests: HashMap<Name<'a>, usize>,
    lost_claims: usize,
    /// The run was not deleted up to this entry.
    kept_until: u64,
    /// The run had not ended before this entry, unless it was recreated.
    active_until: u64,
    /// An upper bound for the bytes of one response in the op log.
    largest: usize,
}

impl<'a> RunLog<'a> {
    /// The entry up to which a shard's op log certainly keeps a response from entry `from` or later. Half of its
    /// capacity is reserved for attempts that took effect although another attempt got a response.
    pub(super) fn remembers_until(&self, shard: &str, from: u64) -> u64 {
        let capacity = ANSWERS.min(ANSWER_BYTES / self.largest.max(1));
        let lost = self.lost_claims + self.lost_requests.get(shard).copied().unwrap_or(0);
        let Some(room) = (capacity / 2).checked_sub(lost + 1) else { return from };
        let effects = self.effects_by_shard.get(shard).map_or(&[][..], Vec::as_slice);
        effects.get(effects.partition_point(|index| *index <= from) + room).copied().unwrap_or(NEVER)
    }

    /// Whether the op log may have evicted an effect of this request before entry `index`.
    fn may_have_evicted(&self, open: &Unanswered, index: u64) -> bool {
        let evicts = |shard: &str| self.remembers_until(shard, open.after) < index;
        match open.request.mutation.shard() {
            _ if !open.request.mutation.can_be_forgotten() => false,
            Some(shard) => evicts(shard),
            None => {
                let later = &self.effects[self.effects.partition_point(|(effect, _)| *effect <= open.after)..];
                let changed = later.iter().take_while(|(effect, _)| *effect < index).map(|(_, shard)| shard);
                // The empty name stands for the shards on which nothing else happened.
                evicts("") || changed.chain(self.lost_requests.keys()).any(|shard| evicts(shard))
            }
        }
    }

    /// Narrows when a request can have taken effect, by a response to another attempt.
    fn settle(&self, open: &mut Unanswered, response: &Event<'_>) {
        open.has_succeeded |= response.took_effect();
        if response.kind == Kind::Refused && !response.is_rejected_with(&["op-id-conflict", "limit-exceeded"]) {
            open.last_rejection = response.index;
        }
        // Only the op ids of deletions outlive their run.
        let ends_with_run = open.request.mutation != Mutation::DeleteRun
            && (self.may_be_recreated || response.is_rejected_with(&["run-not-found"]));
        let kept_until = if ends_with_run { self.kept_until } else { NEVER };
        if open.after < response.index {
            let is_conclusive = response.kind != Kind::Answered(0) && response.index <= kept_until;
            if !is_conclusive || self.may_have_evicted(open, response.index) {
                return;
            }
            open.after = response.index;
            open.clock = open.clock.max(response.clock.unwrap_or(0));
        }
        if response.took_effect() {
            let shard = response.shard().filter(|_| open.request.mutation.can_be_forgotten());
            let remembered_until = shard.map_or(NEVER, |shard| self.remembers_until(&shard, response.index));
            open.after = open.after.max(remembered_until.min(kept_until));
        }
    }

    fn add_event(&mut self, event: &Event<'a>) {
        let shows_active_run = match event.kind {
            Kind::Status => event.answer().get("status").and_then(Value::name) == Some("active"),
            _ => event.took_effect() && event.call.f() != "delete-run",
        };
        if shows_active_run {
            self.active_until = event.index;
        }
        if let Some(shard) = event.shard().filter(|_| event.took_effect()) {
            self.effects.push((event.index, shard.clone()));
            self.effects_by_shard.entry(shard).or_default().push(event.index);
        }
    }
}

/// The runs that have unanswered mutations.
pub(super) fn by_run<'a>(calls: &[Call<'a>], events: &[Event<'a>]) -> Result<HashMap<Id, RunLog<'a>>, HistoryError> {
    let is_open = |call: &&Call<'_>| call.open() && !events::is_read(call.f()) && events::unheard(call).is_none();
    let completed = Completed::new(events);
    let mut runs: HashMap<Id, RunLog<'a>> = HashMap::new();
    let mut requests = Vec::new();
    let mut responses: HashMap<Request, Vec<&Event<'a>>> = HashMap::new();

    for call in calls.iter().filter(is_open).filter(|call| call.op_id().is_some()) {
        let request = request(call)?;
        runs.entry(request.run.clone()).or_insert_with(|| RunLog { kept_until: NEVER, ..RunLog::default() });
        if responses.insert(request.clone(), Vec::new()).is_none() {
            requests.push((call, request));
        }
    }

    for event in events {
        let Some(run) = runs.get_mut(&event.run) else { continue };
        run.add_event(event);
        if let Some(responses) = event.request.as_deref().and_then(|request| responses.get_mut(request)) {
            responses.push(event);
        }
    }
    add_calls(&mut runs, calls, &completed);

    for (call, request) in requests.iter().filter(|(_, request)| responses[request].is_empty()) {
        let Some(run) = runs.get_mut(&request.run) else { continue };
        match call.shard() {
            Some(shard) => *run.lost_requests.entry(shard).or_default() += 1,
            None => run.lost_claims += usize::from(call.f() == "claim"),
        }
    }

    for (call, request) in requests {
        let Some(run) = runs.get_mut(&request.run) else { continue };
        let (mut after, clock) = completed.before(call.time());
        if (is_run_end(call.f()) || request.mutation == Mutation::DeleteRun) && !run.may_be_recreated {
            after = after.max(run.active_until);
        }
        let responses = &responses[&request];
        let mut open = Unanswered { request, sent: call.time(), after, clock, has_succeeded: false, last_rejection: 0 };
        responses.iter().for_each(|response| run.settle(&mut open, response));
        if open.after != NEVER && open.request.malformed().is_empty() {
            run.unanswered.push(open);
        }
    }

    runs.values_mut().for_each(|run| run.unanswered.sort_by_key(|open| open.after));
    Ok(runs)
}

/// Notes each run's largest response, and when it may have been deleted and created again.
fn add_calls(runs: &mut HashMap<Id, RunLog<'_>>, calls: &[Call<'_>], completed: &Completed) {
    let mut created = HashSet::new();
    for call in calls.iter().filter(|call| !call.failed()) {
        let name = run_of(call);
        let Some(run) = runs.get_mut(&name) else { continue };
        let sizes =
            ["cursor", "ids", "start", "end"].map(|key| call.output(key).map_or(0, |value| value.to_string().len()));
        run.largest = run.largest.max(sizes.iter().sum());
        match call.f() {
            "delete-run" => run.kept_until = run.kept_until.min(completed.before(call.time()).0),
            // One unanswered call may stand for several attempts.
            "create-run" => run.may_be_recreated |= !created.insert(name) || call.open(),
            _ => {}
        }
    }
    for run in runs.values_mut() {
        run.may_be_recreated &= run.kept_until != NEVER;
    }
}

/// For each completion time, the highest index and lease clock seen until then.
struct Completed(Vec<(i64, u64, u64)>);

impl Completed {
    fn new(events: &[Event<'_>]) -> Self {
        let mut ends: Vec<_> = events.iter().map(|event| (event.to, event.index, event.clock.unwrap_or(0))).collect();
        ends.sort_unstable();
        let mut highest = (0, 0);
        for end in &mut ends {
            highest = (end.1.max(highest.0), end.2.max(highest.1));
            (end.1, end.2) = highest;
        }
        Completed(ends)
    }

    fn before(&self, time: i64) -> (u64, u64) {
        let earlier = &self.0[..self.0.partition_point(|(end, ..)| *end < time)];
        earlier.last().map_or((0, 0), |&(_, index, clock)| (index, clock))
    }
}
