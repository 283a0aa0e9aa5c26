//! Judges a recording whose answers say where in the log they were decided.
//!
//! The calls are sorted by their entries. If that order fits real time, and one pass through the model of the [`service`](crate::service)
//! gives each answer as it was recorded, refusals included, it *is* a linearization: a pass cannot be wrong, whatever the service says of
//! its log. The first wrong answer of a run names the promise that it breaks. What follows in that run is left out.

mod events;
mod lost;
mod play;

use crate::facts::is_of_service;
use crate::findings::{Broken, Findings};
use crate::history::{Call, HistoryError, Op, calls};
use crate::service::{Missing, Wrong};
use lost::Lost;
use play::Play;

struct Found<'a> {
    calls: &'a [Call<'a>],
    broken: Vec<Broken>,
}

impl Found<'_> {
    fn add(&mut self, Wrong { id, what: message }: Wrong, calls: impl IntoIterator<Item = usize>) {
        self.broken.push(Broken::new(id, message, calls.into_iter().map(|call| &self.calls[call])));
    }
}

/// The service always sends these keys, so a missing one is the recorder's fault.
fn check_answer_keys(call: &Call<'_>) -> Result<(), HistoryError> {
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
        let message = format!("is missing in the answer to :{}", call.f());
        Err(HistoryError { line: op.index + 1, index: Some(op.index), message, ..Missing(key).of(call) })
    })
}

/// Replays a history. Returns `None` if an answer lacks its log index, or a run's creation is not recorded.
///
/// # Errors
/// Ops that are no history, or a call without a key that it must have.
pub fn replay(ops: &[Op], rates_are_sane: bool) -> Result<Option<Findings>, HistoryError> {
    let mut calls = calls(ops)?;
    calls.retain(|call| is_of_service(call.f()));
    if !events::is_complete(&calls) {
        return Ok(None);
    }
    calls.iter().try_for_each(check_answer_keys)?;
    let events = events::events(&calls);
    let mut found = Found { calls: &calls, broken: Vec::new() };
    events::order(&events, &calls, rates_are_sane, &mut found);
    let lost = Lost::new(&calls, &events)?;
    let mut play = Play::new(&calls);
    let unsure = play.all(&events, lost, &mut found)?;
    Ok(Some(Findings { broken: found.broken, unsure, count: events.len() as u64, counts: play.counts }))
}
