//! One pass through the model. It compares each response with the expected one, and identifies the invariant that a difference
//! violates.

use std::collections::{HashMap, HashSet};

use super::Found;
use super::events::{Event, Kind};
use super::hints::Hints;
use super::lost::{self, Excluded, Guess};
use super::unanswered::RunLog;
use super::uncertainty::{Step, Uncertainty};
use crate::evidence::Evidence;
use crate::facts::{is_run_end, is_terminal};
use crate::history::{Call, HistoryError, Name, Value};
use crate::service::{
    Checked, Id, Logged, Mismatch, Missing, Moment, Request, Response, Run, Service, record, same, wrong,
};

/// A duration that exceeds any lease, in milliseconds.
const LONG: u64 = 100_000_000;

pub(super) struct Replayer<'a> {
    pub(super) calls: &'a [Call<'a>],
    /// The current event, and all later ones.
    upcoming: &'a [Event<'a>],
    pub(super) service: Service,
    /// The last known lease clock.
    now: u64,
    /// The next known lease clock.
    pub(super) next: u64,
    /// Runs with a wrong or undecided response. Their later calls are skipped.
    left: HashSet<Id>,
    /// The last call that changed each shard and each run.
    changed: HashMap<(Id, Option<Id>), usize>,
    pub(super) evidence: Evidence<'a>,
    /// Whether there are unanswered calls. If so, a wrong response must be undone and checked again with those calls applied.
    has_open_calls: bool,
    /// The remaining number of attempts to apply unanswered calls.
    pub(super) trials: usize,
    pub(super) trials_used: usize,
    pub(super) guesses: Vec<Guess>,
    pub(super) excluded: &'a Excluded,
    /// The guess that most likely caused the first unexplained response.
    pub(super) wrong_guess: Option<Guess>,
}

impl<'a> Replayer<'a> {
    pub(super) fn new(calls: &'a [Call<'a>], excluded: &'a Excluded) -> Self {
        Replayer {
            calls,
            upcoming: &[],
            service: Service::default(),
            now: 0,
            next: 0,
            left: HashSet::new(),
            changed: HashMap::new(),
            evidence: Evidence::default(),
            has_open_calls: false,
            trials: lost::TRIALS,
            trials_used: 0,
            guesses: Vec::new(),
            excluded,
            wrong_guess: None,
        }
    }

    /// Replays all events. Returns the runs that could not be fully checked because of unanswered calls.
    pub(super) fn all(
        &mut self,
        events: &'a [Event<'a>],
        unanswered: &HashMap<Name<'a>, RunLog<'a>>,
        found: &mut Found<'_>,
    ) -> Result<Vec<String>, HistoryError> {
        let mut unsure = Vec::new();
        self.has_open_calls = !unanswered.is_empty();
        let mut uncertainty = Uncertainty::new(unanswered.values().flat_map(|log| &log.unanswered));
        for (at, event) in events.iter().enumerate() {
            let calls = self.calls;
            let call = &calls[event.call];
            let run = call.input("run").map(crate::history::name).unwrap_or_default();
            let run: Id = (&*run).into();
            if self.left.contains(&run) {
                if call.f() == "delete-run" && call.ok() {
                    // The deleted run's highest fence is unknown, so the fences of all later shards are unknown too.
                    unsure.push(format!("all entries after the deletion of {run}"));
                    break;
                }
                continue;
            }
            self.now = event.clock.filter(|_| !event.is_read()).unwrap_or(self.now).max(self.now);
            self.upcoming = &events[at..];
            self.count(event, call);
            let next = events[at..].iter().find_map(|event| event.clock.filter(|_| !event.is_read()));
            self.next = next.unwrap_or(self.now + LONG).max(self.now);
            let (log, latest) = (unanswered.get(&run[..]), self.next);
            if self.has_open_calls {
                uncertainty.advance(&Step { service: &self.service, run: &run, log, event, call, latest });
            }
            let Err(why) = self.play(event)? else {
                self.note_change(event, &run);
                continue;
            };
            let shard = self.suspect_shard(event).map(Id::from);
            let step = Step { service: &self.service, run: &run, log, event, call, latest };
            if !uncertainty.covers(&step, why.id, shard.as_deref()) {
                let what = format!("entry {}, {} in {run}: {}", event.index, call.f(), why.what);
                let earlier = self.conflicting_change(&run, shard, why.id);
                found.add_conflict(Mismatch { what, ..why }, earlier, event.call);
            } else if lost::explain(self, event, log.map_or(&[], |log| &log.unanswered))? {
                uncertainty.note_guess(&self.service, &run);
                continue;
            } else {
                if unsure.is_empty() {
                    self.wrong_guess =
                        lost::likely_cause(&self.guesses, &run, call.op_id().as_deref(), shard.as_deref());
                }
                unsure.push(format!("{run} from entry {} on ({}: {})", event.index, call.f(), why.what));
            }
            self.left.insert(run);
        }
        Ok(unsure)
    }

    fn count(&mut self, event: &Event<'_>, call: &Call<'a>) {
        match event.kind {
            Kind::Answered(effect) if effect != event.index => self.evidence.add_repetition(),
            // The same call has an event for the run's shards.
            Kind::Status => {}
            _ => self.evidence.add(call),
        }
    }

    /// The call whose effect a wrong response contradicts: the last change of its shard, or else of its run.
    fn conflicting_change(&self, run: &Id, shard: Option<Id>, invariant: &str) -> Option<usize> {
        let of_run = self.changed.get(&(run.clone(), None)).copied();
        let of_shard = self.changed.get(&(run.clone(), shard)).copied();
        let run_end = of_run.filter(|&call| invariant == "S3" && is_run_end(self.calls[call].f()));
        run_end.or(of_shard).or(of_run)
    }

    fn note_change(&mut self, event: &Event<'_>, run: &Id) {
        if event.took_effect() {
            let shard = claimed(event, &self.calls[event.call]).map(Id::from);
            self.changed.insert((run.clone(), shard), event.call);
        }
    }

    /// The event's shard. For a read of a run, the first shard that differs from the model.
    pub(super) fn suspect_shard(&mut self, event: &Event<'_>) -> Option<String> {
        if event.kind != Kind::Shards {
            return self.calls[event.call].shard().map(std::borrow::Cow::into_owned);
        }
        self.differing_shards(event).into_iter().next()
    }

    /// The shards whose state in the model contradicts a response about a whole run.
    pub(super) fn differing_shards(&mut self, event: &Event<'_>) -> Vec<String> {
        let call = &self.calls[event.call];
        let run = call.input("run").map(crate::history::name).unwrap_or_default();
        let Some(run) = self.service.run_mut("", &run) else { return Vec::new() };
        if event.kind == Kind::Shards {
            let differing = records(call).iter().filter(|record| check_record(run, record).is_err());
            return differing.filter_map(|record| text(record, "shard")).collect();
        }
        let at = Moment { now: self.now, latest: self.now, assume_live: true };
        let none_is_free = call.reason().as_deref() == Some("no-shard-free");
        let all_have_ended = call.f() == "complete-run" && call.ok();
        let differing = run.shards.iter().filter(|(_, shard)| {
            (none_is_free && shard.refuses_grant(at).is_none()) || (all_have_ended && !is_terminal(shard.status.name()))
        });
        differing.map(|(name, _)| name.to_string()).collect()
    }

    /// The hints about the next grant of a shard in the event's run. `None` if the model has no such shard.
    pub(super) fn hints<'s>(&'s self, event: &Event<'_>, shard: &'s str) -> Option<Hints<'s>> {
        let run = crate::history::name(self.calls[event.call].input("run")?);
        let state = self.service.run("", &run)?.shards.get(shard)?;
        Some(Hints::new(&run, shard, state, self.upcoming, self.calls))
    }

    /// Checks one event, and applies it if it is a correct mutation.
    pub(super) fn play(&mut self, event: &Event<'_>) -> Result<Checked, HistoryError> {
        let calls = self.calls;
        let call = &calls[event.call];
        if event.is_read() {
            return Ok(self.read(event, call));
        }
        let request = request(call)?;
        let reason = call.reason().unwrap_or_default();
        let grants = matches!(call.f(), "acquire" | "claim");
        let assume_live = match event.kind {
            Kind::Refused if grants => matches!(&reason[..], "lease-held" | "no-shard-free"),
            Kind::Refused => reason != "lease-expired",
            _ => !grants,
        };
        let now = event.clock.unwrap_or(self.now);
        let claimed = claimed(event, call);
        let at = Moment { now, latest: now, assume_live };
        let logged =
            Logged { index: event.index, at, request: &request, claimed: claimed.as_deref(), rotates_claims: None };
        let response = match event.kind {
            Kind::Refused => Response::Refusal(&reason),
            _ if event.unheard.is_some() => Response::Nothing,
            Kind::Answered(effect) => Response::Answer(answer(call), effect),
            _ => Response::Answer(answer(call), event.index),
        };
        if call.f() == "renew" && call.ok() {
            self.learn_deadline(call);
        }
        Ok(self.service.check(&logged, response, self.has_open_calls))
    }

    /// A renewal's response may reveal a deadline that an unanswered call left uncertain.
    fn learn_deadline(&mut self, call: &Call<'_>) {
        let (Some(run), Some(shard)) = (call.input("run"), call.shard()) else { return };
        let run = self.service.run_mut("", &crate::history::name(run));
        let lease = run.and_then(|run| run.shards.get_mut(&shard[..])).and_then(|shard| shard.lease.as_mut());
        let seen = call.output_int("deadline").and_then(|deadline| u64::try_from(deadline).ok());
        if let Some((lease, seen)) = lease.zip(seen) {
            lease.learn_deadline(seen);
        }
    }

    fn read(&mut self, event: &Event<'_>, call: &Call<'_>) -> Checked {
        let run = call.input("run").map(crate::history::name).unwrap_or_default();
        let Some(run) = self.service.run_mut("", &run) else { return absent(call, "run-not-found") };
        match event.kind {
            Kind::Shard => {
                let name = call.input("shard").map(crate::history::name).unwrap_or_default();
                if !run.shards.contains_key(&name[..]) {
                    return absent(call, "shard-not-found");
                }
                present(call)?;
                check_record(run, answer(call))
            }
            Kind::Status => {
                present(call)?;
                same(&Value::map([("status", Value::keyword(run.status.name()))]), answer(call))
            }
            _ => {
                let records = records(call);
                if records.len() != run.shards.len() {
                    return wrong(
                        "S4",
                        format!("the response has {} shards, but must have {}", records.len(), run.shards.len()),
                    );
                }
                records.iter().try_for_each(|record| check_record(run, record))
            }
        }
    }
}

/// The shard that a mutation targeted or was granted.
fn claimed<'a>(event: &Event<'a>, call: &Call<'a>) -> Option<Name<'a>> {
    let given = event.unheard.and_then(|entry| entry.some("shard")).map(crate::history::name);
    given.or_else(|| call.shard().filter(|_| call.ok() || event.unheard.is_some()))
}

fn answer<'a>(call: &Call<'a>) -> &'a Value {
    call.completion.map_or(&Value::Nil, |op| &op.value)
}

/// The shards in the response to a read of a run.
fn records<'a>(call: &Call<'a>) -> &'a [Value] {
    answer(call).get("shards").and_then(Value::items).unwrap_or_default()
}

fn text(record: &Value, key: &str) -> Option<String> {
    record.some(key).map(|value| crate::history::name(value).into_owned())
}

/// The call's request.
pub(super) fn request(call: &Call<'_>) -> Result<Request, HistoryError> {
    Request::read(call.f(), &call.invoke.value).and_then(|read| read.ok_or(Missing("f"))).map_err(|key| key.of(call))
}

fn absent(call: &Call<'_>, expected: &str) -> Checked {
    if call.reason().as_deref() == Some(expected) {
        return Ok(());
    }
    wrong("S8", format!("its target does not exist, so the read must be rejected with {expected}"))
}

fn present(call: &Call<'_>) -> Checked {
    if call.ok() {
        return Ok(());
    }
    wrong("S8", format!("a read was rejected with {}, but its target exists", call.reason().unwrap_or_default()))
}

/// Compares a record with the model. The record may reveal a deadline that an unanswered call left uncertain.
fn check_record(run: &mut Run, seen: &Value) -> Checked {
    let name = seen.get("shard").map(crate::history::name).unwrap_or_default();
    let Some(shard) = run.shards.get_mut(&name[..]) else { return wrong("S4", format!("{name} was never created")) };
    if let Some(lease) = shard.lease.as_mut().filter(|lease| lease.deadline < lease.latest) {
        let deadline = seen.get("deadline").and_then(Value::as_i64).and_then(|deadline| u64::try_from(deadline).ok());
        lease.learn_deadline(deadline.unwrap_or(lease.deadline));
    }
    same(&record(&name, shard), seen).map_err(|why| Mismatch { what: format!("{name}: {}", why.what), ..why })
}
