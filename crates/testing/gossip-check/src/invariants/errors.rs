//! Finds errors that nothing explains. The model checks only the responses that went through the log, so a service
//! could otherwise pass by failing its calls. All times are in nanoseconds.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::{a1, a2};
use crate::availability::health::{Health, impairs};
use crate::facts::{is_of_service, refusal};
use crate::faults::Effect;
use crate::faults::spans::Span;
use crate::history::{Call, Name, Value, name, seconds};
use crate::periods::Periods;
use crate::service::Request;

/// The errors that faults, elections and load can cause. They say nothing about runs and shards.
const TRANSIENT: [&str; 13] = [
    "deadline",
    "leadership-lost",
    "lease-lost",
    "level-too-low",
    // Jepsen's nemesis has discarded the response.
    "lost",
    "not-leader",
    "overloaded",
    "read-unconfirmed",
    "stopping",
    "stream-ended",
    "timeout",
    "transport",
    "unreachable",
];

/// A kind of call does not work if none was decided among this many requests, or among this many without a fault.
const MANY_REQUESTS: usize = 10;
const MANY_WITHOUT_A_FAULT: usize = 3;
/// It has stopped working if this many calls in a row fail without a fault, for longer than the bound of invariant A1.
const MANY_IN_A_ROW: usize = 4;
/// A fault may be recorded this long after it took effect.
const RECORDING: i64 = 1_000_000_000;

fn has_position(call: &Call<'_>) -> bool {
    call.completion.is_some_and(|op| op.ext.get("log").is_some_and(|log| log.get("index").is_some()))
}

/// Whether the service has accepted or rejected the request itself.
fn is_decided(call: &Call<'_>) -> bool {
    call.ok() || has_position(call) || refusal(call).is_some() || is_unsupported(call) || is_rightly_invalid(call)
}

/// Whether the cluster is too old for the call.
fn is_unsupported(call: &Call<'_>) -> bool {
    call.reason().as_deref() == Some("level-too-low")
}

fn is_rightly_invalid(call: &Call<'_>) -> bool {
    let request = Request::read(call.f(), &call.invoke.value).ok().flatten();
    request.zip(call.reason()).is_some_and(|(request, reason)| request.malformed().contains(&reason.as_str()))
}

/// The time in which a fault can have caused a call's error.
fn exposure(call: &Call<'_>, health: &Health<'_>) -> (i64, i64) {
    (call.time().saturating_sub(a2::bound(health)), call.end_time().unwrap_or(i64::MAX).saturating_add(RECORDING))
}

fn is_undisturbed(call: &Call<'_>, health: &Health<'_>) -> bool {
    let (from, to) = exposure(call, health);
    health.is_undisturbed(from, to)
}

/// For example `:renew at 3.217 s (op 52): [:overloaded "…"]`.
fn describe(call: &Call<'_>) -> String {
    let op = call.completion.unwrap_or(call.invoke);
    format!(":{} at {} (op {}): {}", op.f, seconds(op.time), op.index, op.error.as_ref().unwrap_or(&Value::Nil))
}

fn summary<'c, 'a: 'c>(what: &str, mut calls: impl Iterator<Item = &'c Call<'a>>) -> Option<String> {
    let first = calls.next()?;
    Some(format!("{what}: {}, first {}", 1 + calls.count(), describe(first)))
}

/// The errors that are neither transient nor checked by the model.
pub(crate) fn without_position(calls: &[Call<'_>]) -> Option<String> {
    let is_unchecked = |call: &&Call<'_>| {
        let is_transient = || call.reason().is_none_or(|reason| TRANSIENT.contains(&reason.as_str()));
        is_of_service(call.f()) && !has_position(call) && !is_transient() && !is_rightly_invalid(call)
    };
    summary("errors that are not transient and have no log position", calls.iter().filter(is_unchecked))
}

/// The kinds of call that were often sent, and always ended in an error of no consequence.
pub(crate) fn never_decided(calls: &[Call<'_>], health: &Health<'_>) -> Vec<String> {
    let mut by_kind: BTreeMap<&str, Vec<&Call<'_>>> = BTreeMap::new();
    for call in calls.iter().filter(|call| is_of_service(call.f()) && (call.ok() || call.reason().is_some())) {
        by_kind.entry(call.f()).or_default().push(call);
    }
    let was_often_sent = |calls: &[&Call<'_>]| {
        let requests: BTreeSet<_> = calls.iter().map(|call| call.op_id().ok_or(call.at)).collect();
        let without_a_fault = calls.iter().filter(|call| is_undisturbed(call, health));
        requests.len() >= MANY_REQUESTS || without_a_fault.count() >= MANY_WITHOUT_A_FAULT
    };
    by_kind.retain(|_, calls| !calls.iter().any(|call| is_decided(call)) && was_often_sent(calls));
    by_kind.into_iter().filter_map(|(f, calls)| summary(&format!("every :{f} failed"), calls.into_iter())).collect()
}

/// The errors that only a fault could explain. `stall` returns for how long the machine stalled between two times.
pub(crate) fn without_fault(calls: &[Call<'_>], health: &Health<'_>, stall: &dyn Fn(i64, i64) -> i64) -> Vec<String> {
    let is_unexplained = |call: &&Call<'_>| {
        let (from, to) = exposure(call, health);
        is_of_service(call.f())
            && is_transport_error(call)
            && is_undisturbed(call, health)
            && stall(from, to) < a1::CLIENT_TIMEOUT
    };
    let broken = summary("transport errors while no fault was active", calls.iter().filter(is_unexplained));
    broken.into_iter().chain(lasting_errors(calls, health, stall)).collect()
}

/// Jepsen's client reports a timeout as a transport error, so only the detail tells them apart.
fn is_transport_error(call: &Call<'_>) -> bool {
    let detail = || call.completion?.error.as_ref()?.items()?.get(1)?.as_str();
    let is_timeout = detail().is_some_and(|text| text.starts_with("DEADLINE_EXCEEDED") || text == "timed out");
    matches!(call.reason().as_deref(), Some("transport" | "stream-ended")) && !is_timeout
}

/// Something that must keep working.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject<'a> {
    Kind(&'a str),
    /// A node responds to polls without its peers.
    Node(Name<'a>),
}

/// The kinds of call that stopped working, and the nodes that hung.
fn lasting_errors(calls: &[Call<'_>], health: &Health<'_>, stall: &dyn Fn(i64, i64) -> i64) -> Vec<String> {
    let mut node_faults: HashMap<Name<'_>, Periods> = HashMap::new();
    let mut failing: BTreeMap<Subject<'_>, (&Call<'_>, usize)> = BTreeMap::new();
    let mut found = BTreeMap::new();

    for call in calls {
        let subject = match (call.f(), call.input("node")) {
            ("publish" | "read-view", Some(node)) => Subject::Node(name(node)),
            (f, _) if is_of_service(f) => Subject::Kind(f),
            _ => continue,
        };
        let Some(end) = call.end_time() else { continue };

        let mut has_no_fault = || match &subject {
            Subject::Kind(_) => is_undisturbed(call, health),
            Subject::Node(node) => {
                let (from, to) = exposure(call, health);
                !node_faults.entry(node.clone()).or_insert_with(|| faults_of(node, health)).overlap(from, to)
            }
        };
        if is_decided(call) || !has_no_fault() {
            failing.remove(&subject);
            continue;
        }

        let (first, count) = failing.entry(subject.clone()).or_insert((call, 0));
        *count += 1;
        let lasted = end.saturating_sub(first.time());
        if *count >= MANY_IN_A_ROW && lasted > a1::BOUND + health.election_time + stall(first.time(), end) {
            let what = match &subject {
                Subject::Kind(f) => format!("every :{f} failed"),
                Subject::Node(node) => format!("node {node} did not respond"),
            };
            found.insert(subject, format!("{what} for {} without a fault, first {}", seconds(lasted), describe(first)));
        }
    }
    found.into_values().collect()
}

/// When a fault can have kept a node from responding to a poll.
fn faults_of(node: &str, health: &Health<'_>) -> Periods {
    let affects_node = |span: &&Span<'_>| span.node.as_deref() == Some(node) || span.has(&[Effect::CutsLinks]);
    // A node that starts on a slow disk, or that joins, needs the others first.
    let period = |span: &Span<'_>| (span.from, health.serves_again(span).unwrap_or(i64::MAX));
    health.spans.iter().filter(|span| impairs(span)).filter(affects_node).map(period).collect()
}
