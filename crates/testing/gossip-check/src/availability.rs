//! Measures when no write was acknowledged, and how long the recovery from each fault took.
//! All times are in nanoseconds.

pub(crate) mod health;
pub(crate) mod majority;
#[cfg(test)]
mod tests;

use crate::facts::{is_change, refusal};
use crate::faults::spans::Span;
use crate::history::{Call, Value};
use health::Health;

/// Shorter outages are not kept, unless they are the longest.
const SHORTEST: i64 = 100_000_000;

/// A period in which clients had sent writes, and none was acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    pub from: i64,
    pub to: i64,
}

impl Outage {
    pub fn length(&self) -> i64 {
        self.to.saturating_sub(self.from)
    }

    /// The part that lies in a window. It ends before its start if there is none.
    pub(crate) fn within(&self, window: &majority::Window<'_>) -> Outage {
        Outage { from: self.from.max(window.from), to: self.to.min(window.to) }
    }
}

/// How the cluster recovered from one fault of its nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The fault's name.
    pub fault: String,
    pub nodes: Vec<String>,
    /// When the fault began.
    pub from: i64,
    /// The length of the longest outage that overlaps the fault, or 0.
    pub outage: i64,
    /// The time from the fault's end until each of its nodes was seen to serve.
    /// Nodes are polled, so this is an upper bound.
    /// `None` if the history does not show it, or if another fault hit a node first.
    pub time: Option<i64>,
}

/// The availability of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Availability {
    /// In order of time.
    pub outages: Vec<Outage>,
    pub recoveries: Vec<Recovery>,
    /// The longest part of an outage in which one majority was healthy. `None` unless invariant A1 was checked.
    pub longest_healthy_outage: Option<Outage>,
}

impl Availability {
    /// `None` if no write was sent.
    pub fn longest_outage(&self) -> Option<Outage> {
        self.outages.iter().copied().max_by_key(Outage::length)
    }

    pub(crate) fn measure(writes: &Writes<'_, '_>, health: &Health<'_>) -> Self {
        let mut outages = writes.outages();
        let longest = outages.iter().map(Outage::length).max().unwrap_or(0);
        outages.retain(|outage| outage.length() >= SHORTEST.min(longest));
        let recovery = |step: &[Span<'_>]| {
            let nodes: Vec<String> = step.iter().filter_map(|span| Some(span.node.as_deref()?.to_owned())).collect();
            let first = step.first().filter(|first| !nodes.is_empty() && !first.op.has_failed())?;
            let overlapping = outages.iter().filter(|o| step.iter().any(|span| span.overlaps(o.from, o.to)));
            let times: Option<Vec<i64>> = step.iter().map(|span| health.recovery_time(span)).collect();
            Some(Recovery {
                fault: first.title().to_owned(),
                nodes,
                from: first.from,
                outage: overlapping.map(Outage::length).max().unwrap_or(0),
                time: times.and_then(|times| times.into_iter().max()),
            })
        };
        let recoveries = health.spans.chunk_by(|a, b| a.op.index == b.op.index).filter_map(recovery).collect();
        Availability { outages, recoveries, longest_healthy_outage: None }
    }
}

fn is_write(call: &Call<'_>) -> bool {
    is_change(call.f()) || call.f() == "delete-run"
}

/// Whether a write got a response that went through the log. A rejection counts too.
/// The first release sent no log positions.
pub(crate) fn is_acknowledged_write(call: &Call<'_>) -> bool {
    let is_logged = call.completion.is_some_and(|op| op.ext.get("log").is_some_and(|log| !log.is_nil()));
    is_write(call) && (call.ok() || is_logged || refusal(call).is_some())
}

/// The time in which one write waited for its response.
pub(crate) struct Attempt<'f, 'a> {
    pub(crate) from: i64,
    pub(crate) to: i64,
    pub(crate) call: &'f Call<'a>,
}

/// The writes of a history.
pub(crate) struct Writes<'f, 'a> {
    /// Sorted by their start.
    pub(crate) attempts: Vec<Attempt<'f, 'a>>,
    /// The times of the acknowledgements, ascending.
    pub(crate) acknowledged: Vec<i64>,
}

impl<'f, 'a> Writes<'f, 'a> {
    pub(crate) fn new(calls: &'f [Call<'a>]) -> Self {
        let attempt = |call: &'f Call<'a>| {
            let to = call.end_time()?;
            // A call may stay in the service's queue for as long as it asked to wait.
            let wait = call.invoke.ext.get("wait-ms").or(call.input("wait-ms")).and_then(Value::as_i64).unwrap_or(0);
            Some(Attempt { from: call.time().saturating_add(wait.saturating_mul(1_000_000)).min(to), to, call })
        };
        let mut attempts: Vec<_> = calls.iter().filter(|call| is_write(call)).filter_map(attempt).collect();
        attempts.sort_by_key(|attempt| attempt.from);
        let mut acknowledged: Vec<i64> =
            attempts.iter().filter(|attempt| is_acknowledged_write(attempt.call)).map(|attempt| attempt.to).collect();
        acknowledged.sort_unstable();
        Writes { attempts, acknowledged }
    }

    /// An outage begins at an acknowledgement if another write is pending, or else with the next write.
    /// It ends at the next acknowledgement, or with the last write.
    pub(crate) fn outages(&self) -> Vec<Outage> {
        let last = self.attempts.iter().map(|attempt| attempt.to).max();
        let ends = self.acknowledged.iter().copied().chain(last.filter(|last| Some(last) != self.acknowledged.last()));
        let mut attempts = self.attempts.iter().peekable();
        let mut outages = Vec::new();
        let (mut previous, mut pending_until) = (i64::MIN, i64::MIN);
        for to in ends {
            let from = if pending_until > previous { Some(previous) } else { attempts.peek().map(|next| next.from) };
            outages.extend(from.filter(|from| *from <= to).map(|from| Outage { from, to }));
            while let Some(attempt) = attempts.next_if(|attempt| attempt.from <= to) {
                pending_until = pending_until.max(attempt.to);
            }
            previous = to;
        }
        outages
    }
}
