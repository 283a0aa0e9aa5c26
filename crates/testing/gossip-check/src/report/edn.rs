//! `results.edn`: the machine-readable verdict.

use super::RunInfo;
use super::summary::decision;
use crate::guarantees::Invariant;
use crate::history::{Map, Value};
use crate::judge::{Check, Checker, Doubt, Validity, Verdict, Violation};

/// The verdict with its run as EDN, in the shape of Jepsen's results: `:valid?` at every level, `:checks` by id.
pub fn results_edn(run: &RunInfo, verdict: &Verdict) -> String {
    let mut lines = vec![
        (":valid?", valid(verdict.validity).to_string()),
        (":workload", Value::from(run.workload.as_str()).to_string()),
        (":nemesis", Value::from(run.nemesis.as_str()).to_string()),
        (":nodes", Value::from(run.nodes.clone()).to_string()),
        (":duration-s", Value::from(run.duration_s).to_string()),
        (":concurrency", run.concurrency.to_string()),
        (":seed", Value::from(run.seed.to_string()).to_string()),
        (":schedule", Value::from(run.schedule_digest.as_str()).to_string()),
        (":reproduction", Value::from(run.repro.as_str()).to_string()),
    ];

    let diagnostics = &verdict.diagnostics;
    let of_harness = [&diagnostics.harness[..], &diagnostics.missing_evidence].concat();
    let unexplained = verdict.doubts(Doubt::Unexplained);
    let measured = [&diagnostics.notes[..], &diagnostics.measurements].concat();
    let messages = [
        (":trouble-of-nodes", &diagnostics.system),
        (":trouble-of-harness", &of_harness),
        (":unexplained", &unexplained),
        (":measured", &measured),
    ];
    lines.extend(verdict.reason.iter().map(|reason| (":reason", Value::from(reason.as_str()).to_string())));
    lines.extend(messages.into_iter().map(|(key, messages)| (key, Value::from(messages.clone()).to_string())));
    lines.extend(
        verdict
            .availability
            .longest_outage()
            .map(|outage| (":longest-outage-s", Value::from(outage.length() as f64 / 1e9).to_string())),
    );

    let invariants = verdict.checks.iter().filter(|check| check.id != Invariant::L);
    let checks: Vec<String> = invariants.map(|c| format!(":{} {}", c.id, check(c))).collect();
    lines.push((":checks", format!("{{{}}}", checks.join("\n          "))));
    lines.push((":linearizability", linearizability(verdict).to_string()));
    if !verdict.checkers.is_empty() {
        lines.push((":checkers", Value::Vec(verdict.all_checkers().iter().map(checker).collect()).to_string()));
    }

    let lines: Vec<String> = lines.into_iter().map(|(key, value)| format!("{key} {value}")).collect();
    format!("{{{}}}\n", lines.join("\n "))
}

fn valid(validity: Validity) -> Value {
    match validity {
        Validity::True => Value::Bool(true),
        Validity::Unknown => Value::keyword("unknown"),
        Validity::False => Value::Bool(false),
    }
}

fn count(n: u64) -> Value {
    Value::Int(i64::try_from(n).unwrap_or(i64::MAX))
}

fn check(check: &Check) -> Value {
    let mut map = Value::Map(Map::new())
        .with("valid?", valid(check.validity))
        .with("name", check.id.title())
        .with("checks", count(check.count))
        .with("required?", check.required)
        .with("violations", violations(&check.violations));
    if let Some(note) = &check.note {
        map = map.with("note", note.as_str());
    }
    map
}

fn checker(checker: &Checker) -> Value {
    Value::map([("name", checker.name.as_str())])
        .with("valid?", valid(checker.validity))
        .with("detail", checker.detail.as_str())
}

fn violations(violations: &[Violation]) -> Value {
    let one = |v: &Violation| {
        let at = Value::Vec(v.ops.iter().map(|&index| count(index)).collect());
        Value::map([("message", Value::from(v.message.as_str())), ("at", at), ("time", Value::Int(v.time))])
    };
    Value::Vec(violations.iter().map(one).collect())
}

fn linearizability(verdict: &Verdict) -> Value {
    let found = verdict.linearizability();
    let (validity, checkers) = decision(verdict);
    // The key has one name. It is that of this crate's checker, unless only others came to this verdict.
    let own = verdict.own_checker().name;
    let checker = if checkers.contains(&own) { &own } else { checkers.first().unwrap_or(&own) };
    let map = Value::Map(Map::new())
        .with("valid?", valid(validity))
        .with("checker", checker.as_str())
        .with("anomalies", violations(&found.violations));
    match &found.note {
        Some(note) => map.with("note", note.as_str()),
        None => map,
    }
}
