//! Checks the order of the log against real time and the lease clock.

use std::collections::BTreeMap;

use super::events::{Event, Kind};
use crate::findings::{Broken, Rollback};
use crate::guarantees::Invariant::{L, S1, S8};
use crate::history::{Value, seconds};

/// Finds the places at which the log went back: a new write got an entry although that one, or a later one, had been
/// acknowledged before.
pub(super) fn rollbacks(events: &[Event<'_>]) -> Vec<Rollback> {
    let mut by_start: Vec<&Event<'_>> =
        events.iter().filter(|event| !event.is_read() && event.kind != Kind::Effect).collect();
    let mut by_end = by_start.clone();
    by_start.sort_by_key(|event| event.from);
    by_end.sort_by_key(|event| event.to);
    let mut by_end = by_end.into_iter().peekable();
    let mut acknowledged: BTreeMap<u64, &Event<'_>> = BTreeMap::new();
    let mut rollbacks = Vec::new();
    for event in by_start {
        while let Some(earlier) = by_end.next_if(|earlier| earlier.to < event.from) {
            acknowledged.insert(earlier.index, earlier);
        }
        let Some((&first, _)) = acknowledged.range(event.index..).next() else { continue };
        let lost = acknowledged.split_off(&first);
        let Some(last) = lost.values().next_back() else { continue };
        let what = format!(
            "acknowledged entries {first} to {} were lost: the log went back, and a later write got entry {}",
            last.index, event.index
        );
        let since = lost.values().map(|event| event.from).fold(i64::MAX, i64::min);
        rollbacks.push(Rollback { since, loss: Broken::new(S8, what, [last.call, event.call]) });
    }
    rollbacks
}

/// Checks that no call ended before one with a lower index began, and that no two mutations share a log entry. Also
/// checks that the lease clock never decreases, and runs no faster than real time plus the drift margin.
pub(super) fn check(events: &[Event<'_>], rates_are_sane: bool) -> Vec<Broken> {
    let mut found = Vec::new();
    let is_stale = |event: &Event<'_>| event.is_read() && event.call.output("stale").is_some_and(Value::is_truthy);
    let mut last_sent: Option<&Event<'_>> = None;
    let mut last_mutation: Option<&Event<'_>> = None;
    let mut newest: Option<(u64, &Event<'_>)> = None;
    let mut slowest: Option<(f64, &Event<'_>)> = None;

    for event in events.iter().filter(|event| !is_stale(event)) {
        if let Some(before) = last_sent.filter(|before| event.to < before.from) {
            let id = if before.is_read() || event.is_read() { S8 } else { L };
            let later = event.index;
            let what = if before.is_read() {
                format!(
                    "a stale read: it saw only entry {}, although entry {later} was answered before it began",
                    before.index
                )
            } else {
                format!("entry {later} was answered before entry {} was requested", before.index)
            };
            found.push(Broken::new(id, what, [before.call, event.call]));
        }
        if last_sent.is_none_or(|before| event.from > before.from) {
            last_sent = Some(event);
        }

        if event.is_read() {
            continue;
        }
        if let Some(before) = last_mutation.filter(|before| before.index == event.index) {
            let what = format!("entry {} is in the responses to two different calls", event.index);
            found.push(Broken::new(L, what, [before.call, event.call]));
        }
        last_mutation = Some(event);

        let Some(clock) = event.clock else { continue };
        if let Some((newest, before)) = newest.filter(|(newest, _)| clock < *newest) {
            let (from, to, by) = (before.index, event.index, (newest - clock) as f64 / 1e3);
            let what = format!("the lease clock goes backwards from entry {from} to entry {to}, by {by:.3} s");
            found.push(Broken::new(S1, what, [before.call, event.call]));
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
            found.push(Broken::new(S1, what, [before.call, event.call]));
        }
        if slowest.is_none_or(|(slowest, _)| ahead(event.from) < slowest) {
            slowest = Some((ahead(event.from), event));
        }
    }
    found
}

/// The highest clock rate within the drift margin.
const FASTEST: f64 = 1.0 + crate::DRIFT_MARGIN_PPM as f64 / 1e6;
/// The lease clock counts whole milliseconds.
const ROUNDING_MS: f64 = 5.0;
