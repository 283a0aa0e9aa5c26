//! The parts of one run that unanswered calls may have changed.

use std::collections::{HashMap, HashSet};

use crate::model::{Id, Mutation, Service};
use crate::replay::possible::{LostGrants, Possible};
use crate::replay::unanswered::{RunLog, Unanswered};

#[derive(Default)]
pub(super) struct Doubts<'a> {
    pub(super) log: Option<&'a RunLog<'a>>,
    /// The unanswered calls that cannot have taken effect yet.
    later: &'a [Unanswered],
    pub(super) shards: HashMap<Id, Possible<'a>>,
    pub(super) claims: LostGrants,
    /// The unanswered calls that change the run's status or its roots.
    pub(super) run_changes: Vec<&'a Unanswered>,
    pub(super) has_lost_limit: bool,
    /// If so, the run may have shards that the model lacks, and the numbers of later children may be higher.
    pub(super) has_lost_split: bool,
    /// The op ids of the unanswered calls, which the op log may contain.
    pub(super) lost_op_ids: HashSet<Id>,
    /// The op ids of the calls that took effect, but whose responses the model could not compute.
    pub(super) unverified: HashSet<Id>,
    /// An upper bound for the run's fences at its deletion, or 0.
    pub(super) highest_deleted_fence: u64,
}

impl<'a> Doubts<'a> {
    pub(super) fn new(log: Option<&'a RunLog<'a>>) -> Self {
        Doubts { log, later: log.map_or(&[], |log| &log.unanswered), ..Doubts::default() }
    }

    pub(super) fn may_be_recreated(&self) -> bool {
        self.log.is_some_and(|log| log.may_be_recreated)
    }

    /// Adds the unanswered calls that can have taken effect up to entry `index`.
    pub(super) fn advance(&mut self, index: u64, service: &Service) {
        let (due, later) = self.later.split_at(self.later.partition_point(|open| open.after < index));
        self.later = later;
        for open in due.iter().filter(|open| !stays_rejected(open, service)) {
            let mutation = &open.request.mutation;
            self.lost_op_ids.insert(open.request.op_id.clone());
            self.has_lost_split |= open.is_split();
            match (mutation, mutation.shard()) {
                (_, Some(shard)) => self.shards.entry(shard.clone()).or_default().add_unanswered(open),
                (Mutation::Claim { worker, lease_ms }, _) => self.claims.add(worker, *lease_ms),
                (Mutation::SetRunLimit { .. }, _) => self.has_lost_limit = true,
                _ => self.run_changes.push(open),
            }
        }
    }
}

/// Whether a write has just been rejected under a fence that the shard has reached. No later state accepts it.
fn stays_rejected(open: &Unanswered, service: &Service) -> bool {
    let Mutation::Write(held, _) = &open.request.mutation else { return false };
    let has_reached_fence =
        service.shard(&open.request.run, &held.shard).is_some_and(|shard| held.fence <= shard.fence);
    open.last_rejection == open.after && has_reached_fence
}
