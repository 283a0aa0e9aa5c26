//! Checks a history whose responses include their log positions.
//!
//! The calls are sorted by log index. If that order is consistent with real time, and the [`service`](crate::service) model
//! reproduces every response and rejection in one pass, the order is a linearization. A passing verdict is therefore sound even
//! if the service misreports its positions. A run's first wrong response determines the violated invariant, and the run's later
//! calls are skipped.

mod events;
mod hints;
mod lost;
mod play;
mod refused;
mod unanswered;
mod uncertainty;

use crate::facts::is_of_service;
use crate::findings::{Broken, Findings, Validity};
use crate::history::{Call, HistoryError, Op, calls};
use crate::service::{Mismatch, Missing};
use lost::Excluded;
use play::Replayer;

/// The limits for all replays of one history. It is replayed again only if a guess about an unanswered call was contradicted.
const MAX_REPLAYS: usize = 200;
const MAX_TRIALS: usize = 10 * lost::TRIALS;

struct Found<'a> {
    calls: &'a [Call<'a>],
    broken: Vec<Broken>,
}

impl Found<'_> {
    /// Adds a response that contradicts a call which is `earlier` in the log.
    fn add_conflict(&mut self, Mismatch { id, what }: Mismatch, earlier: Option<usize>, offending: usize) {
        let mut broken = Broken::new(id, what, [&self.calls[offending]]);
        // The offending op must stay the last. If the earlier call's response arrived after it, its invocation stands for it.
        let ops = earlier
            .into_iter()
            .flat_map(|call| self.calls[call].completion.into_iter().chain([self.calls[call].invoke]));
        let before = ops.map(|op| op.index).find(|index| *index < broken.ops[0]);
        broken.ops.splice(..0, before);
        self.broken.push(broken);
    }

    fn add(&mut self, Mismatch { id, what: message }: Mismatch, calls: impl IntoIterator<Item = usize>) {
        self.broken.push(Broken::new(id, message, calls.into_iter().map(|call| &self.calls[call])));
    }
}

/// Checks that responses have the required keys. The service always sends them, so a missing one indicates a bug in the
/// recorder.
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
        let message = format!("is missing from the response to :{}", call.f());
        Err(HistoryError { line: op.index + 1, index: Some(op.index), message, ..Missing(key).of(call) })
    })
}

/// Replays a history. Returns `None` if a response lacks its log index, or a run's creation is not recorded.
///
/// # Errors
/// The ops are not a valid history, or a call lacks a required key.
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
    refused::check(&calls, &mut found);
    let unanswered = unanswered::by_run(&calls, &events)?;
    let mut excluded = Excluded::default();
    let (mut first, mut trials) = (None, 0);
    for _ in 0..MAX_REPLAYS {
        let mut play = Replayer::new(&calls, &excluded);
        let unsure = play.all(&events, &unanswered, &mut found)?;
        let Replayer { evidence, trials_used, wrong_guess, .. } = play;
        let broken = std::mem::take(&mut found.broken);
        let findings = Findings { broken, unsure, count: events.len() as u64, counts: evidence.counts };
        if findings.validity() != Validity::Unknown {
            return Ok(Some(findings));
        }
        first.get_or_insert(findings);
        trials += trials_used;
        let Some(guess) = wrong_guess.filter(|_| trials < MAX_TRIALS) else { break };
        excluded.add(guess);
    }
    Ok(first)
}
