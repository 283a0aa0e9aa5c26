//! Checks a history whose responses include their log positions.
//!
//! The calls are sorted by log index. If that order is consistent with real time,
//! and the [`model`](crate::model) reproduces every response and rejection in one pass,
//! the order is a linearization. A passing verdict is therefore sound even if the service misreports its positions.
//!
//! If a response differs from the model's, unanswered calls may be the reason. The history then fails if `refutation`
//! shows that they cannot be, passes if `witness` finds those that took effect, and is undecided otherwise. A run's
//! first wrong response determines the violated invariant, and the run's later calls are skipped.

mod events;
mod hints;
mod order;
mod placement;
mod play;
mod possible;
mod refused;
mod refutation;
mod unanswered;
mod witness;

use std::collections::{BTreeMap, HashMap};

use self::events::{Event, Kind};
use crate::evidence::Evidence;
use crate::facts::is_of_service;
use crate::findings::Findings;
use crate::guarantees::Invariant;
use crate::history::{Call, HistoryError, Op, calls};
use crate::model::{Id, Missing};

/// Checks that responses have the required keys. The service always sends them, so a missing one indicates a bug in the
/// recorder.
pub(crate) fn check_answer_keys(call: &Call<'_>) -> Result<(), HistoryError> {
    let Some(op) = call.completion.filter(|op| events::place(op, "index").is_some()) else { return Ok(()) };
    let keys: &[&str] = match call.f() {
        "acquire" | "claim" => &["shard", "fence", "granted", "deadline"],
        "renew" => &["granted", "deadline"],
        "unpark" => &["fence"],
        _ => &[],
    };
    let missing = if call.ok() {
        keys.iter().copied().find(|key| op.value.get(key).is_none())
    } else {
        op.error.is_none().then_some("error")
    };
    missing.map_or(Ok(()), |key| {
        let message = format!("is missing from the response to :{}", call.f());
        Err(HistoryError { line: op.index + 1, index: Some(op.index), message, ..Missing(key).of(call) })
    })
}

/// Replays a history. Returns `None` if it is one without log indexes.
/// A run that cannot be replayed is left out, and listed in [`Findings::unplaced`].
///
/// # Errors
/// The ops are not a valid history, or a call lacks a required key.
pub fn replay(ops: &[Op], rates_are_sane: bool) -> Result<Option<Findings>, HistoryError> {
    let mut calls = calls(ops)?;
    calls.retain(|call| is_of_service(call.f()));
    if !placement::has_indexes(&calls) {
        return Ok(None);
    }
    let unplaced = placement::unplaced_runs(&calls);
    calls.retain(|call| !unplaced.contains_key(&events::run_of(call)));

    calls.iter().try_for_each(check_answer_keys)?;
    let events = events::events(&calls)?;
    let logs = unanswered::by_run(&calls, &events)?;

    let mut found = Findings { count: events.len() as u64, ..Findings::default() };
    found.unplaced = unplaced.values().map(|run| run.cause.clone()).collect();
    found.has_unplaced_shards = unplaced.values().any(|run| run.has_shards);
    found.broken = order::check(&events, rates_are_sane);
    if !found.broken.is_empty() {
        found.rollbacks = order::rollbacks(&events);
        found.broken.splice(..0, found.rollbacks.iter().map(|rollback| rollback.loss.clone()));
    }
    refused::check(&calls, &mut found.broken);

    // With unanswered calls, a failure needs a response that none of their outcomes explains, and a pass needs one
    // choice of outcomes that explains every response.
    let mut stopped = HashMap::new();
    if !witness::needs_no_guess(&events) {
        // The deletion of a run that was left out raises the first fence of later shards by an unknown amount.
        let highest_floor = if unplaced.is_empty() { 0 } else { u64::MAX };
        let refutation = refutation::refute(&events, &logs, highest_floor);
        found.broken.extend(refutation.broken);
        if !found.broken.is_empty() {
            stopped = refutation.stopped;
        } else if let Some((event, why)) = witness::find_unexplained(&events, &logs) {
            found.unsure.push(format!(
                "{} from entry {} on ({}: {})",
                event.run,
                event.index,
                event.call.f(),
                why.what
            ));
            found.suspected = Some(why.id);
        }
    }

    found.counts = count_evidence(&events, &stopped);
    Ok(Some(found))
}

/// Counts the events that could have violated each invariant, up to the position at which the check of their run
/// stopped.
fn count_evidence(events: &[Event<'_>], stopped: &HashMap<Id, usize>) -> BTreeMap<Invariant, u64> {
    let mut evidence = Evidence::default();
    for (at, event) in events.iter().enumerate() {
        match event.kind {
            _ if stopped.get(&event.run).is_some_and(|last| *last < at) => {}
            _ if event.is_repetition() => evidence.add_repetition(),
            // The same call has an event for the run's shards.
            Kind::Status => {}
            _ => evidence.add(event.call),
        }
    }
    evidence.counts
}
