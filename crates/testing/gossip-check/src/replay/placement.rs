//! Finds the runs that cannot be replayed. A replay needs a run's creation, and the log index of each of its responses.

use std::collections::{BTreeMap, HashSet};

use super::events::{place, run_of};
use crate::facts::{made, records, refusal};
use crate::history::Call;
use crate::model::Id;

/// A run that is left out of the replay.
pub(super) struct Unplaced {
    /// Names the first call that cannot be placed, and says why.
    pub(super) cause: String,
    /// Whether the history shows any of its shards. If not, the model has nothing to compare.
    pub(super) has_shards: bool,
}

/// The first release sent no indexes for mutations. A history of its nodes may have some from an upgrade on, but none
/// for the creation of a run or its shards.
pub(super) fn has_indexes(calls: &[Call<'_>]) -> bool {
    let successes = || calls.iter().filter(|call| call.ok());
    let creations = || successes().filter(|call| matches!(call.f(), "create-run" | "register"));
    if creations().next().is_some() { creations().any(has_log_index) } else { successes().any(has_log_index) }
}

fn has_log_index(call: &Call<'_>) -> bool {
    call.completion.is_some_and(|op| place(op, "index").is_some())
}

/// Whether the state machine rejected a call for a reason that presumes its run.
fn shows_existing_run(call: &Call<'_>) -> bool {
    has_log_index(call)
        && refusal(call).is_some_and(|reason| !matches!(&reason[..], "run-not-found" | "op-id-conflict"))
}

pub(super) fn unplaced_runs(calls: &[Call<'_>]) -> BTreeMap<Id, Unplaced> {
    let created: HashSet<Id> = calls.iter().filter(|call| call.f() == "create-run").map(run_of).collect();
    let responses = || calls.iter().filter(|call| call.ok() || shows_existing_run(call));

    let mut unplaced = BTreeMap::new();
    for call in responses() {
        let run = run_of(call);
        let why = match (has_log_index(call), created.contains(&run)) {
            (true, true) => continue,
            (false, _) => "has no log index",
            (true, false) => "is about a run whose creation is not recorded",
        };
        let op = call.completion.unwrap_or(call.invoke).index;
        let cause = format!("{run} (the {} at op {op} {why})", call.f());
        unplaced.entry(run).or_insert(Unplaced { cause, has_shards: false });
    }

    for call in responses() {
        if let Some(run) = unplaced.get_mut(&run_of(call)) {
            run.has_shards |= call.shard().is_some() || made(call).next().is_some() || records(call).next().is_some();
        }
    }
    unplaced
}
