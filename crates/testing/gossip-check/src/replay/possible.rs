//! The states that one shard can have, given the unanswered calls that could have touched it.
//!
//! The set may contain states that no execution reaches, but it lacks none. So a response that fits no state is wrong.

use std::collections::HashSet;

use super::events::Position;
use super::unanswered::Unanswered;
use crate::model::{Id, Lease, Moment, Mutation, Shard, Status};

/// The holder of a lease that any of the unanswered grants may have created.
const UNKNOWN_WORKER: &str = "the worker of an unanswered grant";
/// A shard with more states than this is not checked any further.
const MAX_STATES: usize = 1_024;

/// The states that differ from `shard` only by a higher fence.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) shard: Shard,
    pub(super) highest_fence: u64,
}

impl State {
    /// A new shard starts at the highest fence of all deleted runs, which is at most `highest_floor`.
    pub(super) fn new(shard: Shard, highest_floor: u64) -> Self {
        State { highest_fence: shard.fence.max(highest_floor), shard }
    }

    /// The state after a change that turned `self.shard` into `shard`.
    pub(super) fn changed_to(&self, shard: Shard) -> Self {
        State { highest_fence: self.highest_fence.saturating_add(shard.fence - self.shard.fence), shard }
    }

    pub(super) fn after(&self, change: impl FnOnce(&mut Shard)) -> Self {
        let mut shard = self.shard.clone();
        change(&mut shard);
        self.changed_to(shard)
    }

    /// Of the states that this one stands for, the nearest to a response's fence and holder.
    pub(super) fn nearest(&self, fence: Option<u64>, worker: Option<&str>) -> Self {
        let mut state = self.clone();
        if let Some(fence) = fence {
            state.shard.fence = fence.clamp(self.shard.fence, self.highest_fence);
            state.highest_fence = state.shard.fence;
        }
        if let Some((lease, worker)) = state.shard.lease.as_mut().zip(worker)
            && *lease.worker == *UNKNOWN_WORKER
        {
            lease.worker = worker.into();
        }
        state
    }

    /// Widens this state to include another whose lease has other times. Returns whether the two were similar enough.
    fn include(&mut self, other: &State) -> bool {
        let own = &mut self.shard;
        let Some((lease, other_lease)) = own.lease.as_mut().zip(other.shard.lease.as_ref()) else {
            return self == other;
        };
        let is_similar = lease.worker == other_lease.worker
            && (own.fence == other.shard.fence || *lease.worker == *UNKNOWN_WORKER)
            && own.range == other.shard.range
            && own.cursor == other.shard.cursor;
        if is_similar {
            lease.deadline = lease.deadline.min(other_lease.deadline);
            lease.latest = lease.latest.max(other_lease.latest);
            own.fence = own.fence.min(other.shard.fence);
            self.highest_fence = self.highest_fence.max(other.highest_fence);
        }
        is_similar
    }
}

/// A summary of unanswered grants. An outage leaves hundreds, and each may take effect at any later time.
#[derive(Default)]
pub(super) struct LostGrants {
    pub(super) workers: HashSet<Id>,
    /// The shortest and the longest lease, in milliseconds.
    lease_ms: Option<(u64, u64)>,
}

impl LostGrants {
    pub(super) fn add(&mut self, worker: &Id, lease_ms: u64) {
        self.workers.insert(worker.clone());
        let (shortest, longest) = self.lease_ms.unwrap_or((lease_ms, lease_ms));
        self.lease_ms = Some((shortest.min(lease_ms), longest.max(lease_ms)));
    }
}

/// One shard. It has no states while the model lacks it.
#[derive(Default)]
pub(super) struct Possible<'a> {
    pub(super) states: Vec<State>,
    /// The place in the log up to which the states account for unanswered calls.
    pub(super) position: Position,
    /// Whether an unanswered call may ever have taken effect.
    pub(super) was_uncertain: bool,
    pub(super) acquires: LostGrants,
    /// The other unanswered calls that name the shard.
    changes: Vec<&'a Unanswered>,
}

/// There are too many possibilities to follow.
pub(super) struct TooUncertain;

impl<'a> Possible<'a> {
    pub(super) fn add_unanswered(&mut self, open: &'a Unanswered) {
        match &open.request.mutation {
            Mutation::Acquire { worker, lease_ms, .. } => self.acquires.add(worker, *lease_ms),
            mutation @ (Mutation::Unpark { .. } | Mutation::Skip { .. })
                if self.changes.iter().any(|other| other.request.mutation == *mutation) => {}
            _ => self.changes.push(open),
        }
    }

    pub(super) fn set_states(&mut self, states: impl IntoIterator<Item = State>) {
        self.states.clear();
        for state in states {
            if !self.states.iter_mut().any(|known| known.include(&state)) {
                self.states.push(state);
            }
        }
    }

    /// The state that stands for the shard in the model. It gives lower bounds for the run's progress and for its
    /// fences.
    pub(super) fn representative(&self) -> Option<&Shard> {
        self.states.iter().map(|state| &state.shard).min_by_key(|shard| (shard.status.is_over(), shard.fence))
    }

    /// Adds the states to which unanswered calls can lead until `to`.
    pub(super) fn advance(&mut self, to: Position, claims: &LostGrants) -> Result<(), TooUncertain> {
        let from = std::mem::replace(&mut self.position, to);
        let entries = to.unseen_entries.saturating_sub(from.unseen_entries);
        let lowest_fence = self.states.iter().map(|state| state.shard.fence).min().unwrap_or(0);
        let is_outdated =
            |mutation: &Mutation| matches!(mutation, Mutation::Write(held, _) if held.fence < lowest_fence);
        self.changes.retain(|open| !is_outdated(&open.request.mutation));

        let lease_ms = self.acquires.lease_ms.into_iter().chain(claims.lease_ms);
        let lease_ms = lease_ms.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
        if entries == 0 || (self.changes.is_empty() && lease_ms.is_none()) {
            return Ok(());
        }

        let window = Window { earliest: from.earliest, latest: to.latest, entries };
        // The result of `after_grants` covers any number of grants, so they need not be applied to it again.
        let mut reached: Vec<(State, bool)> = self.states.iter().map(|state| (state.clone(), true)).collect();
        let mut known: HashSet<State> = self.states.iter().cloned().collect();
        let mut next = 0;
        while let Some((state, needs_grants)) = reached.get(next).cloned() {
            let granted = lease_ms.filter(|_| needs_grants).and_then(|lease_ms| window.after_grants(&state, lease_ms));
            let changed = self.changes.iter().filter_map(|open| window.after_change(&state, open));
            for successor in granted.map(|state| (state, false)).into_iter().chain(changed.map(|state| (state, true))) {
                self.was_uncertain = true;
                if known.insert(successor.0.clone()) {
                    reached.push(successor);
                }
            }
            if reached.len() > MAX_STATES {
                return Err(TooUncertain);
            }
            next += 1;
        }

        self.set_states(reached.into_iter().map(|(state, _)| state));
        Ok(())
    }
}

/// A part of the log in which no response concerns the shard.
struct Window {
    /// The bounds of the lease clock.
    earliest: u64,
    latest: u64,
    /// The number of entries that can hold unanswered calls.
    entries: u64,
}

impl Window {
    /// The states after one or more grants, each of which waited for the previous lease to expire.
    fn after_grants(&self, state: &State, (shortest, longest): (u64, u64)) -> Option<State> {
        let granted = state.shard.lease.as_ref().map_or(0, |lease| lease.deadline).max(self.earliest);
        let free_for = self.latest.checked_sub(granted).filter(|_| state.shard.status == Status::Active)?;
        let most_grants = self.entries.min(1 + free_for / shortest);
        let worker = UNKNOWN_WORKER.into();
        let lease = Lease { worker, granted, deadline: granted + shortest, latest: self.latest + longest };
        Some(State {
            shard: Shard { fence: state.shard.fence + 1, lease: Some(lease), ..state.shard.clone() },
            highest_fence: state.highest_fence.saturating_add(most_grants),
        })
    }

    fn after_change(&self, state: &State, open: &Unanswered) -> Option<State> {
        let is_parked = state.shard.refuses_unless_parked().is_none();
        match &open.request.mutation {
            Mutation::Unpark { .. } if is_parked => Some(state.after(|shard| _ = shard.unpark())),
            Mutation::Skip { .. } if is_parked => Some(state.after(Shard::skip)),
            Mutation::Write(held, write) => {
                let mut state = state.nearest(Some(held.fence), Some(&held.worker));
                let now = open.clock.max(self.earliest).min(self.latest);
                let at = Moment { now, latest: self.latest, assume_live: true };
                if state.shard.refuses_write(at, held).is_some() || !state.shard.refuses_content(write).is_empty() {
                    return None;
                }
                state.shard.write(at, write);
                Some(state)
            }
            _ => None,
        }
    }
}
