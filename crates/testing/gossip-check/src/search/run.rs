//! The model of a run's status, for the search.

use std::collections::BTreeMap;

use super::observed::status;
use super::operations::{Operation, Recorded};
use super::part::{ExplainMismatch, Partition};
use crate::facts::{is_fresh, is_run_maker, refusal};
use crate::findings::Findings;
use crate::guarantees::Invariant::{S3, S8};
use crate::history::Call;
use crate::model::{Mismatch, Mutation, Status};
use crate::wgl::Model;

/// The statuses that a run may have at one moment. `None`: it does not exist.
type PossibleStatuses = Vec<Option<Status>>;

fn possible(fits: impl Fn(Option<Status>) -> bool) -> PossibleStatuses {
    let there = [Status::Open, Status::Active, Status::Done, Status::Failed, Status::Cancelled].map(Some);
    there.into_iter().chain([None]).filter(|status| fits(*status)).collect()
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    /// One of these mutations takes effect.
    Change(Vec<Mutation>),
    /// A response shows that the status is one of these.
    Is(PossibleStatuses),
    /// An unrecorded client creates the run again, and may leave it in any status.
    Recreate,
}

#[derive(Debug)]
pub(super) struct RunModel {
    /// Whether the run may predate the history.
    is_older: bool,
}

/// The run's status after a mutation, unless the mutation is rejected.
fn after(before: Option<Status>, mutation: &Mutation) -> Option<Option<Status>> {
    match before {
        None => matches!(mutation, Mutation::CreateRun { .. }).then_some(Some(Status::Open)),
        Some(status) => status
            .refuses(mutation)
            .is_none()
            .then(|| (*mutation != Mutation::DeleteRun).then(|| status.after(mutation))),
    }
}

impl Model for RunModel {
    type State = PossibleStatuses;
    type Input = Step;
    type Output = ();

    fn init(&self) -> PossibleStatuses {
        possible(|status| self.is_older || status.is_none())
    }

    fn step(&self, state: &PossibleStatuses, step: &Step, _: Option<&()>) -> Option<PossibleStatuses> {
        let next = possible(|next| match step {
            Step::Recreate => state.contains(&None),
            Step::Is(observed) => state.contains(&next) && observed.contains(&next),
            Step::Change(mutations) => {
                state.iter().any(|&before| mutations.iter().any(|mutation| after(before, mutation) == Some(next)))
            }
        });
        (!next.is_empty()).then_some(next)
    }

    fn is_read(&self, step: &Step) -> bool {
        matches!(step, Step::Is(_))
    }
}

impl ExplainMismatch for RunModel {
    fn why_not(&self, state: &PossibleStatuses, step: &Step, _: Option<&()>) -> Option<Mismatch> {
        let words: Vec<&str> = state.iter().map(|status| status.map_or("absent", Status::name)).collect();
        let id = if *step == Step::Is(vec![None]) { S8 } else { S3 };
        self.step(state, step, None)
            .is_none()
            .then(|| Mismatch { id, what: format!("the run was {}", words.join(" or ")) })
    }
}

/// The responses that imply the same statuses. A run never returns to an earlier status, so the first and last are
/// enough.
struct Observations<'c, 'a> {
    observed: PossibleStatuses,
    ends: [(usize, &'c Call<'a>); 2],
}

pub(super) fn part<'a>(recorded: &Recorded<'a>, found: &mut Findings) -> Partition<'a, RunModel> {
    let Recorded { run, operations, .. } = recorded;
    let is_created = operations.iter().any(|operation| is_run_maker(operation.call.f()));
    let is_older = !is_created || operations.first().is_some_and(|first| first.mutation == Mutation::DeleteRun);
    let mut part = Partition::new(format!("run {run}"), RunModel { is_older });

    add_unrecorded_creations(&mut part, recorded);
    add_responses(&mut part, recorded, found);
    part
}

/// Adds the creations of the run that may have happened without a response that shows them.
fn add_unrecorded_creations<'a>(part: &mut Partition<'a, RunModel>, recorded: &Recorded<'a>) {
    let Recorded { calls, operations, .. } = recorded;
    let makers = || operations.iter().filter(|operation| is_run_maker(operation.call.f()));
    let create = || Step::Change(vec![Mutation::CreateRun { metadata: [].into() }]);

    if makers().next().is_none() {
        for deletion in operations.iter().filter(|operation| operation.mutation == Mutation::DeleteRun) {
            part.add(deletion.from, None, Step::Recreate, None);
        }
    } else if makers().all(|maker| maker.call.f() == "register") {
        // Older histories do not record the run's creation.
        part.add(0, None, create(), None);
    }

    // Deleting a run deletes its op log, so a delayed duplicate request can create the run again.
    // So can the unrecorded create request that precedes a rejected registration.
    for late in calls.iter().filter(|call| !call.ok() && is_run_maker(call.f())) {
        part.add(late.at, Some(late), create(), None);
    }
}

/// Adds the changes of the run's status, and what the other responses imply about it.
fn add_responses<'a>(part: &mut Partition<'a, RunModel>, recorded: &Recorded<'a>, found: &mut Findings) {
    let Recorded { calls, operations, .. } = recorded;
    let mut seen: BTreeMap<&str, Observations<'_, 'a>> = BTreeMap::new();
    let mut see = |what, from: usize, call, fits: &dyn Fn(Option<Status>) -> bool| {
        let known =
            seen.entry(what).or_insert_with(|| Observations { observed: possible(fits), ends: [(from, call); 2] });
        let [first, last] = &mut known.ends;
        *first = std::cmp::min_by_key(*first, (from, call), |(_, call)| call.end());
        *last = std::cmp::max_by_key(*last, (from, call), |(from, _)| *from);
    };

    for operation @ Operation { mutation, from, call, is_answered } in operations {
        if mutation.shard().is_none() && !matches!(mutation, Mutation::Claim { .. }) {
            part.add(*from, Some(call), change(operation), is_answered.then_some(()));
            if *is_answered && !is_run_maker(call.f()) {
                found.count += 1;
            }
        } else if *is_answered {
            see("worked on", *from, call, &|status| after(status, mutation).is_some());
        }
    }

    for call in calls {
        // A stale read may reflect any moment before its response.
        let from = if is_fresh(call) { call.at } else { 0 };
        match (refusal(call).as_deref(), call.f()) {
            (Some("run-not-found"), _) if is_fresh(call) => part.add(from, Some(call), Step::Is(vec![None]), Some(())),
            // A deletion's op id is retained after the run is deleted.
            (Some("run-not-found" | "shard-not-found"), _) | (Some("op-id-conflict") | None, "delete-run") => {}
            (None, _) if !call.ok() => {}
            (None, "read-run") if call.output("status").is_some() => {
                let observed = call.output("status").and_then(status);
                see(observed.map_or("", Status::name), from, call, &|status| status.is_some() && status == observed);
                if !operations.is_empty() {
                    found.count += 1;
                }
            }
            _ => see("there", from, call, &|status| status.is_some()),
        }
    }

    for Observations { observed, ends } in seen.into_values() {
        for (from, call) in ends {
            part.add(from, Some(call), Step::Is(observed.clone()), Some(()));
        }
    }
}

fn change(operation: &Operation<'_>) -> Step {
    let register = |start| Mutation::Register { shards: Vec::new(), start };
    Step::Change(match &operation.mutation {
        // Older histories omit whether the registration starts the run.
        Mutation::Register { .. } if operation.call.input("start?").is_none() => vec![register(false), register(true)],
        mutation => vec![mutation.clone()],
    })
}
