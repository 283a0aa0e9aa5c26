//! Orders calls by log index, and checks that order against real time and the lease clock.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::Found;
use crate::history::{Call, Name, Op, Value, seconds};
use crate::service::Mismatch;

/// A response or effect at a log index.
#[derive(Clone, Copy, Debug)]
pub(super) struct Event<'a> {
    pub(super) index: u64,
    pub(super) kind: Kind,
    /// The index into the calls.
    pub(super) call: usize,
    /// The interval in which the event happened, in nanoseconds on the recorder's clock.
    pub(super) from: i64,
    pub(super) to: i64,
    /// The lease clock at that entry, if known.
    pub(super) clock: Option<u64>,
    /// For an unanswered call, the log entry in which it took effect, if the recorder could read the log.
    pub(super) unheard: Option<&'a Value>,
}

/// The kind of an event. Reads sort last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// The mutation took effect here. The response was lost, but a retry reported this entry.
    Effect,
    /// A successful response, with the index of the entry in which the mutation took effect. The index is 0 if the service has
    /// discarded it.
    Answered(u64),
    Refused,
    Shard,
    Status,
    Shards,
}

impl Event<'_> {
    pub(super) fn is_read(&self) -> bool {
        self.kind >= Kind::Shard
    }

    /// Whether a mutation changed the state at this entry.
    pub(super) fn took_effect(&self) -> bool {
        self.kind == Kind::Effect || self.kind == Kind::Answered(self.index)
    }
}

fn natural(value: Option<&Value>) -> Option<u64> {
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

/// A replay needs the log index of every response and the creation of every run.
pub(super) fn is_complete(calls: &[Call<'_>]) -> bool {
    let runs = |is_wanted: fn(&Call<'_>) -> bool| -> BTreeSet<Name<'_>> {
        calls
            .iter()
            .filter(|call| is_wanted(call))
            .filter_map(|call| call.input("run").map(crate::history::name))
            .collect()
    };
    let answers = || calls.iter().filter(|call| call.ok());
    answers().next().is_some()
        && runs(|call| call.ok()).is_subset(&runs(|call| call.f() == "create-run"))
        && answers().all(|call| call.completion.is_some_and(|op| place(op, "index").is_some()))
}

/// All events, in log order. `calls` must contain only calls to the service.
pub(super) fn events<'a>(calls: &[Call<'a>]) -> Vec<Event<'a>> {
    let mut events = Vec::with_capacity(calls.len());
    let mut first_sent: HashMap<(Name<'_>, Name<'_>), i64> = HashMap::new();
    let mut repeated = Vec::new();
    for (at, call) in calls.iter().enumerate() {
        let key = call.input("run").map(crate::history::name).zip(call.op_id());
        if let Some(key) = key.clone() {
            first_sent.entry(key).or_insert(call.time());
        }
        repeated.extend(unheard(call).unwrap_or_default().iter().filter_map(|entry| {
            let index = natural(entry.get("index"))?;
            let clock = natural(entry.get("clock"));
            let from = call.time();
            let to = i64::MAX;
            Some(Event { index, kind: Kind::Effect, call: at, from, to, clock, unheard: Some(entry) })
        }));
        let Some((op, index)) = call.completion.and_then(|op| Some((op, place(op, "index")?))) else { continue };
        let from = call.time();
        let to = op.time;
        let clock = place(op, "clock");
        let event = |index, kind| Event { index, kind, call: at, from, to, clock, unheard: None };
        match (call.f(), call.ok()) {
            ("read-run", true) => {
                events.push(event(place(op, "status-index").unwrap_or(index), Kind::Status));
                events.push(event(index, Kind::Shards));
            }
            ("read-run", false) => events.push(event(index, Kind::Status)),
            ("read-shard", _) => events.push(event(index, Kind::Shard)),
            (_, false) => events.push(event(index, Kind::Refused)),
            (_, true) => {
                let effect = place(op, "effect").unwrap_or(index);
                events.push(event(index, Kind::Answered(effect)));
                if effect != index && effect != 0 {
                    let from = key.and_then(|key| first_sent.get(&key).copied()).unwrap_or(call.time());
                    let clock = call.output_int("granted").and_then(|granted| u64::try_from(granted).ok());
                    repeated.push(Event { from, clock, ..event(effect, Kind::Effect) });
                }
            }
        }
    }
    let mut known: HashSet<u64> = events.iter().filter(|e| !e.is_read()).map(|e| e.index).collect();
    events.extend(repeated.into_iter().filter(|event| known.insert(event.index)));
    events.sort_by_key(|event| (event.index, event.is_read(), event.from));
    events
}

/// Checks that no call ended before one with a lower index began, and that no two mutations share a log entry. Also checks
/// that the lease clock never decreases, and runs no faster than real time plus the drift margin.
pub(super) fn order(events: &[Event<'_>], calls: &[Call<'_>], rates_are_sane: bool, found: &mut Found<'_>) {
    let is_stale =
        |event: &Event<'_>| event.is_read() && calls[event.call].output("stale").is_some_and(Value::is_truthy);
    let mut latest: Option<&Event<'_>> = None;
    let mut mutation: Option<&Event<'_>> = None;
    let mut newest: Option<(u64, &Event<'_>)> = None;
    let mut slowest: Option<(f64, &Event<'_>)> = None;
    for event in events.iter().filter(|event| !is_stale(event)) {
        if let Some(before) = latest.filter(|before| event.to < before.from) {
            let id = if before.is_read() || event.is_read() { "S8" } else { "L" };
            let what = format!("entry {} was answered before entry {} was requested", event.index, before.index);
            found.add(Mismatch { id, what }, [before.call, event.call]);
        }
        if latest.is_none_or(|before| event.from > before.from) {
            latest = Some(event);
        }
        if event.is_read() {
            continue;
        }
        if let Some(before) = mutation.filter(|before| before.index == event.index) {
            let what = format!("entry {} is in the responses to two different calls", event.index);
            found.add(Mismatch { id: "L", what }, [before.call, event.call]);
        }
        mutation = Some(event);
        let Some(clock) = event.clock else { continue };
        if let Some((newest, before)) = newest.filter(|(newest, _)| clock < *newest) {
            let (from, to, by) = (before.index, event.index, (newest - clock) as f64 / 1e3);
            let what = format!("the lease clock goes backwards from entry {from} to entry {to}, by {by:.3} s");
            found.add(Mismatch { id: "S1", what }, [before.call, event.call]);
        }
        newest = newest.filter(|(newest, _)| *newest > clock).or(Some((clock, event)));
        if !rates_are_sane {
            continue;
        }
        // Between two entries, the clock can advance by at most the time from the first request to the second response.
        let ahead = |real: i64| clock as f64 - real as f64 / 1e6 * FASTEST;
        if let Some((_, before)) = slowest.filter(|(slowest, _)| ahead(event.to) > slowest + ROUNDING_MS) {
            let what = format!(
                "the lease clock runs ahead of real time between entry {} and entry {}: it advanced {:.3} s in at most {}",
                before.index,
                event.index,
                clock.saturating_sub(before.clock.unwrap_or(0)) as f64 / 1e3,
                seconds(event.to.saturating_sub(before.from))
            );
            found.add(Mismatch { id: "S1", what }, [before.call, event.call]);
        }
        if slowest.is_none_or(|(slowest, _)| ahead(event.from) < slowest) {
            slowest = Some((ahead(event.from), event));
        }
    }
}

/// The highest clock rate within the drift margin.
const FASTEST: f64 = 1.0 + crate::facts::DRIFT_MARGIN_PPM as f64 / 1e6;
/// The lease clock counts whole milliseconds.
const ROUNDING_MS: f64 = 5.0;
