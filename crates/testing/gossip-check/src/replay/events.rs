//! Turns calls into events, in the order of the log.

use std::collections::{HashMap, HashSet};

use crate::history::{Call, HistoryError, Name, Op, Value, name};
use crate::model::{Id, Missing, Mutation, Request};

/// A duration that exceeds any lease, in milliseconds.
const LONG: u64 = 100_000_000;

/// A response or effect at a log index.
#[derive(Clone, Debug)]
pub(super) struct Event<'a> {
    pub(super) index: u64,
    pub(super) kind: Kind,
    pub(super) call: &'a Call<'a>,
    pub(super) run: Id,
    /// `None` for a read.
    pub(super) request: Option<Box<Request>>,
    /// The interval in which the event happened, in nanoseconds on the recorder's clock.
    pub(super) from: i64,
    pub(super) to: i64,
    /// The lease clock at that entry, if known.
    pub(super) clock: Option<u64>,
    pub(super) position: Position,
    /// For an unanswered call, the log entry in which it took effect, if the recorder could read the log.
    pub(super) unheard: Option<&'a Value>,
}

/// Bounds for a log position, derived from the surrounding events.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    /// The bounds of the lease clock.
    pub(super) earliest: u64,
    pub(super) latest: u64,
    /// The number of earlier entries that no response reports. Only those can hold unanswered calls.
    pub(super) unseen_entries: u64,
}

/// The kind of an event. Reads sort last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// The mutation took effect here. The response was lost, but a retry reported this entry.
    Effect,
    /// A successful response, with the index of the entry in which the mutation took effect.
    /// The index is 0 if the service has discarded it.
    Answered(u64),
    Refused,
    Shard,
    Status,
    Shards,
}

impl<'a> Event<'a> {
    pub(super) fn is_read(&self) -> bool {
        self.kind >= Kind::Shard
    }

    /// Whether a mutation changed the state at this entry.
    pub(super) fn took_effect(&self) -> bool {
        self.kind == Kind::Effect || self.kind == Kind::Answered(self.index)
    }

    /// Whether the response came from the op log.
    pub(super) fn is_repetition(&self) -> bool {
        matches!(self.kind, Kind::Answered(effect) if effect != self.index)
    }

    pub(super) fn mutation(&self) -> Option<&Mutation> {
        self.request.as_ref().map(|request| &request.mutation)
    }

    pub(super) fn op_id(&self) -> Option<&Id> {
        self.request.as_ref().map(|request| &request.op_id)
    }

    /// The shard that the call named, or else the one that it was granted.
    pub(super) fn shard(&self) -> Option<Name<'a>> {
        let logged = self.unheard.and_then(|entry| entry.some("shard"));
        self.call.input("shard").or(logged).or_else(|| self.call.output("shard")).map(name)
    }

    /// The `:value` of the response.
    pub(super) fn answer(&self) -> &'a Value {
        self.call.completion.map_or(&Value::Nil, |op| &op.value)
    }

    pub(super) fn is_rejected_with(&self, reasons: &[&str]) -> bool {
        self.call.reason().is_some_and(|reason| reasons.contains(&reason.as_str()))
    }
}

pub(super) fn natural(value: Option<&Value>) -> Option<u64> {
    value?.as_i64().and_then(|number| u64::try_from(number).ok())
}

/// A field of a completion's `:log`.
pub(super) fn place(op: &Op, key: &str) -> Option<u64> {
    natural(op.ext.get("log")?.get(key))
}

/// The entries in which an unanswered call took effect. `None` if the recorder cannot read the log.
pub(super) fn unheard<'a>(call: &Call<'a>) -> Option<&'a [Value]> {
    call.invoke.ext.get("unheard").and_then(Value::items)
}

pub(super) fn is_read(f: &str) -> bool {
    matches!(f, "read-run" | "read-shard")
}

pub(super) fn run_of(call: &Call<'_>) -> Id {
    call.input("run").map(name).unwrap_or_default().into()
}

/// The request of a mutation.
pub(super) fn request(call: &Call<'_>) -> Result<Request, HistoryError> {
    Request::read(call.f(), &call.invoke.value).and_then(|read| read.ok_or(Missing("f"))).map_err(|key| key.of(call))
}

/// All events, in log order. `calls` must contain only calls to the service.
pub(super) fn events<'a>(calls: &'a [Call<'a>]) -> Result<Vec<Event<'a>>, HistoryError> {
    let mut events = Vec::with_capacity(calls.len());
    let mut first_sent: HashMap<(Id, Option<Name<'_>>), i64> = HashMap::new();
    let mut repeated = Vec::new();
    for call in calls {
        let run = run_of(call);
        let sent = *first_sent.entry((run.clone(), call.op_id())).or_insert(call.time());
        let event = |index, kind| {
            Ok::<_, HistoryError>(Event {
                index,
                kind,
                call,
                run: run.clone(),
                request: if is_read(call.f()) { None } else { Some(Box::new(request(call)?)) },
                from: call.time(),
                to: call.end_time().unwrap_or(i64::MAX),
                clock: call.completion.and_then(|op| place(op, "clock")),
                position: Position::default(),
                unheard: None,
            })
        };

        for entry in unheard(call).unwrap_or_default() {
            let Some(index) = natural(entry.get("index")) else { continue };
            let clock = natural(entry.get("clock"));
            repeated.push(Event { to: i64::MAX, clock, unheard: Some(entry), ..event(index, Kind::Effect)? });
        }

        let Some((op, index)) = call.completion.and_then(|op| Some((op, place(op, "index")?))) else { continue };
        match (call.f(), call.ok()) {
            ("read-run", true) => {
                events.push(event(place(op, "status-index").unwrap_or(index), Kind::Status)?);
                events.push(event(index, Kind::Shards)?);
            }
            ("read-run", false) => events.push(event(index, Kind::Status)?),
            ("read-shard", _) => events.push(event(index, Kind::Shard)?),
            (_, false) => events.push(event(index, Kind::Refused)?),
            (_, true) => {
                let effect = place(op, "effect").unwrap_or(index);
                events.push(event(index, Kind::Answered(effect))?);
                if effect != index && effect != 0 {
                    let clock = natural(call.output("granted"));
                    repeated.push(Event { from: sent, clock, ..event(effect, Kind::Effect)? });
                }
            }
        }
    }

    // A retry reveals the entry of an earlier attempt. Add that entry only if no response has shown it.
    let mut known: HashSet<u64> = events.iter().filter(|e| !e.is_read()).map(|e| e.index).collect();
    events.extend(repeated.into_iter().filter(|event| known.insert(event.index)));
    events.sort_by_key(|event| (event.index, event.is_read(), event.from));
    set_positions(&mut events);
    Ok(events)
}

fn set_positions(events: &mut [Event<'_>]) {
    let entry_clock = |event: &Event<'_>| event.clock.filter(|_| !event.is_read());
    let mut earliest = 0;
    let mut seen_entries = 0;
    for event in events.iter_mut() {
        earliest = earliest.max(entry_clock(event).unwrap_or(0));
        seen_entries += u64::from(!event.is_read());
        event.position.earliest = earliest;
        event.position.unseen_entries = event.index.saturating_sub(seen_entries);
    }
    let mut latest = earliest + LONG;
    for event in events.iter_mut().rev() {
        latest = entry_clock(event).unwrap_or(latest);
        event.position.latest = latest.max(event.position.earliest);
    }
}
