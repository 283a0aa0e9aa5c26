//! What later responses suggest about a grant whose response was lost.
//!
//! An outage can leave a hundred such requests, and any of them explains that a shard is leased. The hints only decide
//! which is tried first, so a wrong hint cannot make a history valid.

use std::cmp::Reverse;

use super::events::Event;
use super::unanswered::Unanswered;
use crate::facts::{is_grant, records};
use crate::history::{Call, Name, Value, name};
use crate::service::{Mutation, Shard};

/// The hints about the next grant of one shard.
pub(super) struct Hints<'a> {
    shard: &'a str,
    /// The log index of the response that the grant must explain.
    index: u64,
    /// The lease clock from which the shard is free.
    free_from: u64,
    /// The lease clock of the next grant that has a response.
    granted_again: Option<u64>,
    /// The worker that a read shows under the next fence.
    holder: Option<Name<'a>>,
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
    /// The longest lease explains the most rejections.
    lease_ms: Reverse<u64>,
}

impl<'a> Hints<'a> {
    /// `state` is the shard in the model, and `upcoming` has the events that the model has not applied yet.
    pub(super) fn new(run: &str, shard: &'a str, state: &Shard, upcoming: &[Event<'_>], calls: &[Call<'a>]) -> Self {
        let free_from = state.lease.as_ref().map_or(0, |lease| lease.deadline);
        let next_fence = i64::try_from(state.fence.saturating_add(1)).ok();
        let index = upcoming.first().map_or(0, |event| event.index);
        let mut hints = Hints { shard, index, free_from, granted_again: None, holder: None };
        for event in upcoming {
            let call = &calls[event.call];
            if call.input("run").map(name).as_deref() != Some(run) {
                continue;
            }
            if is_grant(call.f()) && event.took_effect() && call.shard().as_deref() == Some(shard) {
                hints.granted_again = event.clock;
                break;
            }
            if let Some((_, record)) = records(call).find(|(listed, _)| listed == shard)
                && record.get("fence").and_then(Value::as_i64) == next_fence
                && let Some(worker) = record.some("worker")
            {
                hints.holder = Some(name(worker));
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
            lease_ms: Reverse(*lease_ms),
        }
    }
}
