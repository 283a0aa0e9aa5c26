//! Finds errors that nothing explains. The model checks only the responses that went through the log, so a service
//! could otherwise pass by failing its calls. All times are in nanoseconds.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::allowances::{Allowance, Exemption};
use crate::availability::health::{Health, impairs};
use crate::bounds::Bound;
use crate::facts::{is_of_service, refusal};
use crate::faults::Effect;
use crate::faults::spans::Span;
use crate::findings::{Tally, Violation};
use crate::history::{Call, Name, Value, name, seconds};
use crate::model::Request;
use crate::periods::{Periods, Stall, is_stalled};
use crate::rules::Rule;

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
    let from = call.time().saturating_sub(health.usual(Bound::Recovery));
    let to = call.end_time().unwrap_or(i64::MAX).saturating_add(Allowance::Recording.nanos());
    (from, to)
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

fn summary<'c, 'a: 'c>(what: &str, mut calls: impl Iterator<Item = &'c Call<'a>>) -> Option<Violation> {
    let first = calls.next()?;
    Some(finding(format!("{what}: {}", 1 + calls.count()), first))
}

fn finding(what: String, first: &Call<'_>) -> Violation {
    Violation { message: format!("{what}, first {}", describe(first)), ops: Vec::new(), time: first.time() }
}

/// The errors that are neither transient nor checked by the model.
pub(crate) fn without_position(calls: &[Call<'_>], tally: &mut Tally) {
    let is_unchecked = |call: &&Call<'_>| {
        let is_transient = || {
            let is_listed = call.reason().is_none_or(|reason| TRANSIENT.contains(&reason.as_str()));
            Exemption::TransientError.applies_if(is_listed)
        };
        is_of_service(call.f()) && !has_position(call) && !is_transient() && !is_rightly_invalid(call)
    };
    let what = "errors that are not transient and have no log position";
    tally.report(Rule::UncheckedError, summary(what, calls.iter().filter(is_unchecked)));
}

/// The kinds of call that were often sent, and always ended in an error of no consequence.
pub(crate) fn never_decided(calls: &[Call<'_>], health: &Health<'_>, stall: &Stall<'_>, tally: &mut Tally) {
    let mut by_kind: BTreeMap<&str, Vec<&Call<'_>>> = BTreeMap::new();
    for call in calls.iter().filter(|call| is_of_service(call.f()) && (call.ok() || call.reason().is_some())) {
        by_kind.entry(call.f()).or_default().push(call);
    }
    let was_often_sent = |calls: &[&Call<'_>]| {
        let requests: BTreeSet<_> = calls.iter().map(|call| call.op_id().ok_or(call.at)).collect();
        let without_a_fault = calls.iter().filter(|call| is_undisturbed(call, health));
        requests.len() >= Allowance::UndecidedRequests.count()
            || without_a_fault.count() >= Allowance::UndecidedWithoutFault.count()
    };

    for (f, calls) in by_kind {
        let (from, _) = exposure(calls[0], health);
        let (_, to) = exposure(calls[calls.len() - 1], health);
        if !calls.iter().any(|call| is_decided(call)) && was_often_sent(&calls) && !is_stalled(stall, from, to) {
            tally.report(Rule::NeverDecided, summary(&format!("every :{f} failed"), calls.into_iter()));
        }
    }
}

/// The broken connections that only a fault could explain.
pub(crate) fn transport_errors(calls: &[Call<'_>], health: &Health<'_>, stall: &Stall<'_>, tally: &mut Tally) {
    let is_unexplained = |call: &&Call<'_>| {
        let (from, to) = exposure(call, health);
        is_of_service(call.f())
            && is_transport_error(call)
            && is_undisturbed(call, health)
            && !is_stalled(stall, from, to)
    };
    let what = "transport errors while no fault was active";
    tally.report(Rule::TransportError, summary(what, calls.iter().filter(is_unexplained)));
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

/// Consecutive calls about one subject that failed without a fault.
struct Failures<'c, 'a> {
    first: &'c Call<'a>,
    count: usize,
    /// When the last one ended.
    end: i64,
}

/// The kinds of call that stopped working, and the nodes that hung.
pub(crate) fn lasting_errors(calls: &[Call<'_>], health: &Health<'_>, stall: &Stall<'_>, tally: &mut Tally) {
    // As with an outage, the stall is compared with the whole period of the failures.
    let mut lasting = BTreeMap::new();
    for (subject, Failures { first, count, end }) in consecutive_failures(calls, health) {
        let lasted = end.saturating_sub(first.time());
        if count >= Allowance::ErrorsInARow.count() && lasted > health.usual(Bound::Write) + stall(first.time(), end) {
            lasting.insert(subject, (first, lasted));
        }
    }

    for (subject, (first, lasted)) in lasting {
        let (rule, what) = match subject {
            Subject::Kind(f) => (Rule::StoppedWorking, format!("every :{f} failed")),
            Subject::Node(node) => (Rule::HungNode, format!("node {node} did not respond")),
        };
        tally.report(rule, [finding(format!("{what} for {} without a fault", seconds(lasted)), first)]);
    }
}

fn consecutive_failures<'c, 'a>(calls: &'c [Call<'a>], health: &Health<'_>) -> Vec<(Subject<'a>, Failures<'c, 'a>)> {
    let mut node_faults: HashMap<Name<'_>, Periods> = HashMap::new();
    let mut failing = BTreeMap::new();
    let mut ended = Vec::new();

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
            ended.extend(failing.remove_entry(&subject));
            continue;
        }

        let failures = failing.entry(subject).or_insert(Failures { first: call, count: 0, end });
        failures.count += 1;
        failures.end = failures.end.max(end);
    }

    ended.extend(failing);
    ended
}

/// When a fault can have kept a node from responding to a poll.
fn faults_of(node: &str, health: &Health<'_>) -> Periods {
    let affects_node = |span: &&Span<'_>| {
        Exemption::FaultOfPolledNode.applies_if(span.node.as_deref() == Some(node) || span.has(&[Effect::CutsLinks]))
    };
    // A node that starts on a slow disk, or that joins, needs the others first.
    let period = |span: &Span<'_>| (span.from, health.serves_again(span).unwrap_or(i64::MAX));
    health.spans.iter().filter(|span| impairs(span)).filter(affects_node).map(period).collect()
}
