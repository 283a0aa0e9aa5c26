//! Search heuristics for unanswered grants and checkpoints, derived from later responses.
//!
//! An outage can leave a hundred requests for a grant, and any of them explains that a shard is leased. The hints only
//! decide which is tried first, so a wrong hint cannot make a history valid.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};

use super::events::{Event, natural};
use super::unanswered::{RunLog, Unanswered};
use crate::facts::{is_grant, is_lease_end, is_run_end, records};
use crate::history::{Name, Value, name};
use crate::model::{Id, Mutation, Shard, Write, read_cursor};

/// The number of events that are searched for hints.
const LOOKAHEAD: usize = 10_000;

/// The hints about the next grant of one shard.
pub(super) struct Hints<'a> {
    shard: &'a str,
    /// The log index of the response that the grant must explain.
    index: u64,
    /// The lease clock from which the shard is free.
    free_from: u64,
    /// The lease clock of the next grant that has a response.
    granted_again: Option<u64>,
    /// The worker that a read or a write shows under the next fence.
    holder: Option<Name<'a>>,
    /// The shortest lease that reaches the deadline which a read shows under the next fence.
    min_lease_ms: Option<u64>,
}

/// Sorts the likeliest call first. Calls that are no grants have the lowest rank.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    is_grant: bool,
    is_for_other_shard: bool,
    is_of_other_worker: bool,
    /// After a grant, a retry is rejected only if the op log has evicted the response.
    is_rejected_later: bool,
    outlasts_next_grant: bool,
    has_succeeded: bool,
    /// By how much the lease is longer than a read requires. Another shard may need the longer leases of the same
    /// worker.
    excess_ms: u64,
    /// The longest lease explains the most rejections.
    lease_ms: Reverse<u64>,
}

impl<'a> Hints<'a> {
    /// `state` is the shard in the model, and `upcoming` has the events that the model has not applied yet.
    pub(super) fn new(run: &str, shard: &'a str, state: &Shard, upcoming: &[Event<'a>]) -> Self {
        let free_from = state.lease.as_ref().map_or(0, |lease| lease.deadline);
        let next_fence = i64::try_from(state.fence.saturating_add(1)).ok();
        let index = upcoming.first().map_or(0, |event| event.index);
        let latest = upcoming.first().map_or(0, |event| event.position.latest);
        let mut hints = Hints { shard, index, free_from, granted_again: None, holder: None, min_lease_ms: None };
        for event in upcoming.iter().take(LOOKAHEAD).filter(|event| *event.run == *run) {
            let call = event.call;
            if is_grant(call.f()) && event.took_effect() && call.shard().as_deref() == Some(shard) {
                hints.granted_again = event.clock;
                break;
            }
            if let Some((_, record)) = records(call).find(|(listed, _)| listed == shard)
                && record.get("fence").and_then(Value::as_i64) == next_fence
                && let Some(worker) = record.some("worker")
            {
                hints.holder = Some(name(worker));
                let min_lease_ms = natural(record.get("deadline")).map(|deadline| deadline.saturating_sub(latest));
                hints.min_lease_ms = hints.min_lease_ms.or(min_lease_ms);
            }
            if event.took_effect() && call.input_int("fence") == next_fence && call.shard().as_deref() == Some(shard) {
                hints.holder = call.input("worker").map(name);
            }
        }
        hints
    }

    pub(super) fn rank(&self, open: &Unanswered) -> Rank {
        let mutation = &open.request.mutation;
        let (Mutation::Acquire { worker, lease_ms, .. } | Mutation::Claim { worker, lease_ms }) = mutation else {
            return Rank::default();
        };
        let earliest_deadline = open.clock.max(self.free_from).saturating_add(*lease_ms);
        Rank {
            is_grant: true,
            is_for_other_shard: mutation.shard().is_some_and(|named| **named != *self.shard),
            is_of_other_worker: self.holder.as_deref().is_some_and(|holder| *holder != **worker),
            is_rejected_later: open.last_rejection >= self.index,
            outlasts_next_grant: self.granted_again.is_some_and(|granted| granted < earliest_deadline),
            has_succeeded: open.has_succeeded,
            excess_ms: self.min_lease_ms.and_then(|min| lease_ms.checked_sub(min)).unwrap_or(u64::MAX),
            lease_ms: Reverse(*lease_ms),
        }
    }
}

/// The unanswered checkpoints whose cursors some response shows, by run, shard and fence. By the time of that response,
/// their leases may have ended.
#[derive(Default)]
pub(super) struct SeenCheckpoints<'a>(HashMap<&'a Id, BTreeMap<(&'a Id, u64), Vec<&'a Unanswered>>>);

impl<'a> SeenCheckpoints<'a> {
    pub(super) fn new(events: &[Event<'_>], logs: &'a HashMap<Id, RunLog<'_>>) -> Self {
        let mut seen = HashSet::new();
        for event in events.iter().filter(|event| logs.contains_key(&event.run)) {
            let grant = is_grant(event.call.f()).then(|| event.answer());
            let shown = records(event.call).map(|(_, record)| record).chain(grant);
            seen.extend(shown.filter_map(|value| Some((&event.run, read_cursor(value)?))));
        }
        let mut checkpoints = SeenCheckpoints::default();
        for open in logs.values().flat_map(|log| &log.unanswered).filter(|open| !open.has_succeeded) {
            let run = &open.request.run;
            if let Mutation::Write(held, Write::Checkpoint(cursor)) = &open.request.mutation
                && seen.contains(&(run, cursor.clone()))
            {
                checkpoints.0.entry(run).or_default().entry((&held.shard, held.fence)).or_default().push(open);
            }
        }
        checkpoints
    }

    /// Those whose leases this event ends.
    pub(super) fn ended_by(&self, event: &'a Event<'_>) -> Vec<&'a Unanswered> {
        let Some(of_run) = self.0.get(&event.run).filter(|_| event.took_effect()) else { return Vec::new() };
        match event.mutation() {
            Some(Mutation::Write(held, _)) if is_lease_end(event.call.f()) => {
                of_run.get(&(&held.shard, held.fence)).cloned().unwrap_or_default()
            }
            _ if is_run_end(event.call.f()) => of_run.values().flatten().copied().collect(),
            _ => Vec::new(),
        }
    }
}
