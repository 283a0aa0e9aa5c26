//! Compares one event with the model.

use std::collections::HashSet;

use super::events::{Event, Kind, natural};
use crate::facts::is_grant;
use crate::guarantees::Invariant::{S4, S8};
use crate::history::{Call, Name, Value, name};
use crate::model::{
    Checked, Id, Logged, Mismatch, Moment, Mutation, Response, Run, Service, Shard, record, same, wrong,
};

/// Checks an event, and applies it if it is a mutation. A wrong response leaves the model unchanged.
pub(super) fn play(service: &mut Service, event: &Event<'_>) -> Checked {
    let mark = service.mark();
    let checked = if event.is_read() { read(service, event) } else { mutate(service, event, true) };
    checked.inspect_err(|_| service.roll_back(mark))
}

/// Checks the outcome of a mutation, and applies it. If `compares_fields`, the response must also be the model's.
pub(super) fn mutate(service: &mut Service, event: &Event<'_>, compares_fields: bool) -> Checked {
    let Some(request) = &event.request else { return Ok(()) };
    let call = event.call;
    let reason = call.reason().unwrap_or_default();
    let grants = is_grant(call.f());
    let assume_live = match event.kind {
        Kind::Refused if grants => matches!(&reason[..], "lease-held" | "no-shard-free"),
        Kind::Refused => reason != "lease-expired",
        _ => !grants,
    };
    let now = event.clock.unwrap_or(event.position.earliest);
    let shard = event.shard();
    let at = Moment { now, latest: now, assume_live };
    let logged = Logged { index: event.index, at, request, claimed: shard.as_deref(), rotates_claims: None };
    let response = match event.kind {
        Kind::Refused => Response::Refusal(&reason),
        _ if event.unheard.is_some() || !compares_fields => Response::Nothing,
        Kind::Answered(effect) => Response::Answer(event.answer(), effect),
        _ => Response::Answer(event.answer(), event.index),
    };
    if let Some(shard) = shard.as_ref().filter(|_| call.f() == "renew" && event.took_effect()) {
        learn_deadline(service, &event.run, shard, event.answer());
    }
    service.check(&logged, response)?;

    if let Some(name) = shard
        && let Some(shard) = service.shard(&event.run, &name).filter(|shard| has_uncertain_deadline(shard))
    {
        let mut shard = shard.clone();
        learn_from_write(&mut shard, event);
        service.set_shard(&event.run, &name.into(), shard);
    }
    Ok(())
}

fn has_uncertain_deadline(shard: &Shard) -> bool {
    shard.lease.as_ref().is_some_and(|lease| lease.deadline < lease.latest)
}

/// The outcome of a write shows whether the lease was live. That narrows an uncertain deadline.
pub(super) fn learn_from_write(shard: &mut Shard, event: &Event<'_>) {
    let Some(Mutation::Write(..)) = event.mutation() else { return };
    let Some(lease) = &mut shard.lease else { return };
    if event.took_effect() {
        lease.deadline = (event.position.earliest + 1).min(lease.latest).max(lease.deadline);
    } else if event.is_rejected_with(&["lease-expired"]) {
        lease.latest = event.position.latest.min(lease.latest).max(lease.deadline);
    }
}

/// A response may reveal a deadline that an unanswered call left uncertain.
fn learn_deadline(service: &mut Service, run: &Id, name: &str, seen: &Value) {
    let Some(shard) = service.shard(run, name) else { return };
    if has_uncertain_deadline(shard)
        && let Some(deadline) = natural(seen.get("deadline"))
    {
        let mut shard = shard.clone();
        shard.lease.iter_mut().for_each(|lease| lease.learn_deadline(deadline));
        service.set_shard(run, &name.into(), shard);
    }
}

fn read(service: &mut Service, event: &Event<'_>) -> Checked {
    let call = event.call;
    let Some(run) = service.run("", &event.run) else { return absent(call, "run-not-found") };
    match event.kind {
        Kind::Shard => {
            let name = event.shard().unwrap_or_default();
            if !run.shards.contains_key(&name[..]) {
                return absent(call, "shard-not-found");
            }
            present(call)?;
            check_record(service, &event.run, &name, event.answer())
        }
        Kind::Status => {
            present(call)?;
            same(&Value::map([("status", Value::keyword(run.status.name()))]), event.answer())
        }
        _ => {
            check_names(run, event)?;
            listed(event).try_for_each(|(name, record)| check_record(service, &event.run, &name, record))
        }
    }
}

/// The shards in the response to a read of a run, each with its record.
pub(super) fn listed<'a>(event: &Event<'a>) -> impl Iterator<Item = (Name<'a>, &'a Value)> + use<'a> {
    let records = event.answer().get("shards").and_then(Value::items).unwrap_or_default();
    records.iter().map(|record| (record.get("shard").map(name).unwrap_or_default(), record))
}

/// A listing has each shard of the run exactly once.
pub(super) fn check_names(run: &Run, event: &Event<'_>) -> Checked {
    let mut names = HashSet::new();
    if let Some((repeated, _)) = listed(event).find(|(name, _)| !names.insert(name.clone())) {
        return wrong(S4, format!("the response lists {repeated} twice"));
    }
    match run.shards.keys().find(|name| !names.contains(&name[..])) {
        Some(missing) => wrong(S4, format!("the response does not list {missing}")),
        None => Ok(()),
    }
}

pub(super) fn check_record(service: &mut Service, run: &Id, name: &str, seen: &Value) -> Checked {
    learn_deadline(service, run, name, seen);
    let Some(shard) = service.shard(run, name) else { return wrong(S4, format!("{name} was never created")) };
    same(&record(name, shard), seen).map_err(|why| Mismatch { what: format!("{name}: {}", why.what), ..why })
}

fn absent(call: &Call<'_>, expected: &str) -> Checked {
    if call.reason().as_deref() == Some(expected) {
        return Ok(());
    }
    wrong(S8, format!("its target does not exist, so the read must be rejected with {expected}"))
}

fn present(call: &Call<'_>) -> Checked {
    if call.ok() {
        return Ok(());
    }
    wrong(S8, format!("a read was rejected with {}, but its target exists", call.reason().unwrap_or_default()))
}
