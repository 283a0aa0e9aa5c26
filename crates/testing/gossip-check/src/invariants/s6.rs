//! Invariant S6, progress: after the faults end, every node serves requests
//! and every shard can be driven to a terminal state within a time bound.
//!
//! The test run enforces the time bound. This check looks at the final reads:
//!
//! - Each node that was queried for a shard or run must respond at least once.
//!   "Not found" counts; views and stale reads do not.
//! - Every shard in a final read must be terminal.
//! - Every shard that a response mentioned before the last final read must be in a final read.
//! - Every scan must finish.
//! - Every job must finish, and must not give up on a good item ([`super::jobs`]).
//!
//! The third rule skips shards whose run may have been deleted,
//! and shards that a final read reports as not found (see invariant S8).
//!
//! Nodes that still have faults are exempt ([`crate::facts::healing`]).

use std::collections::{BTreeMap, HashSet};

use crate::allowances::Exemption;
use crate::facts::{Facts, finds_nothing, is_final, is_fresh, is_terminal, records};
use crate::findings::Tally;
use crate::history::{Call, Name, OPEN_END, Value, name};
use crate::rules::Rule;

pub(super) fn check(facts: &Facts<'_>) -> Tally {
    let mut tally = Tally::default();
    if facts.healing.still_faulty().is_none() {
        return tally;
    }
    nodes(facts, &mut tally);
    let mut seen = HashSet::new();
    for call in facts.final_reads("read-shard").chain(facts.final_reads("read-run")) {
        for (shard, record) in records(call) {
            if let Some(status) = record.get("status").and_then(Value::name).map(str::to_ascii_lowercase) {
                let message = || format!("shard {shard} is still {status} at the end");
                let violation = (!is_terminal(&status)).then(|| facts.violation(message(), [call.end()]));
                tally.add(Rule::UnfinishedShard, violation);
            }
            seen.insert(shard);
        }
    }
    never_read(facts, seen, &mut tally);
    for call in facts.calls.iter().filter(|call| is_unfinished_scan(call)) {
        let scan = call.input("scan").map(name).unwrap_or_default();
        let violation =
            facts.violation(format!("{scan} did not finish in time"), [call.completed_at.unwrap_or(call.at)]);
        tally.add(Rule::UnfinishedScan, Some(violation));
    }
    super::jobs::check(facts, super::Invariant::S6, tally)
}

/// Whether the call says nothing about the service, because its SSH connection failed.
pub(super) fn ssh_has_failed(call: &Call<'_>) -> bool {
    Exemption::FailedSsh.applies_if(call.reason().as_deref() == Some("ssh-failed"))
}

/// Whether the harness gave up waiting for a scan, and so could not read its report.
pub(super) fn is_unfinished_scan(call: &Call<'_>) -> bool {
    call.f() == "read-report" && is_final(call) && call.reason().as_deref() == Some("unfinished")
}

/// Views and stale reads are served without Raft, so neither shows that a node is available.
fn shows_service(call: &Call<'_>) -> bool {
    matches!(call.f(), "read-run" | "read-shard") && is_fresh(call)
}

fn nodes(facts: &Facts<'_>, tally: &mut Tally) {
    let mut asked: BTreeMap<Name<'_>, Vec<&Call<'_>>> = BTreeMap::new();
    for call in facts.calls.iter().filter(|c| is_final(c) && shows_service(c)) {
        if let Some(node) = call.input("node") {
            asked.entry(name(node)).or_default().push(call);
        }
    }
    for (node, calls) in asked.into_iter().filter(|(node, _)| facts.healing.must_serve(node)) {
        let silent = !calls.iter().any(|c| c.ok() || finds_nothing(c));
        let message = || format!("node {node} did not respond to any final read");
        let places = calls.iter().map(|c| c.completed_at.unwrap_or(c.at));
        tally.add(Rule::SilentNode, silent.then(|| facts.violation(message(), places)));
    }
}

/// Reports known shards that appear in no final read.
fn never_read<'a>(facts: &Facts<'a>, mut seen: HashSet<Name<'a>>, tally: &mut Tally) {
    let mut last = None::<&Call<'_>>;
    let mut absent_runs = HashSet::new();
    // A final read without shards counts too. Otherwise a service that lost everything would pass.
    for call in facts.calls.iter().filter(|c| is_final(c) && shows_service(c)) {
        let absent = finds_nothing(call);
        if call.ok() || absent {
            last = Some(call);
        }
        if absent {
            seen.extend(call.shard().filter(|shard| facts.run_of(call) == facts.runs.of(shard)));
            absent_runs.extend(call.input("run").map(name).filter(|_| call.f() == "read-run"));
        }
    }
    let Some(last) = last else { return };
    for (shard, known) in facts.known_shards() {
        let run = facts.runs.of(&shard);
        let exists = known.end();
        let is_answered = seen.contains(&shard) || absent_runs.contains(&run);
        if last.at < exists || is_answered || facts.may_be_deleted(&run, OPEN_END) {
            continue;
        }
        let message = format!("shard {shard} is missing from all final reads");
        tally.add(Rule::UnreadShard, Some(facts.violation(message, [exists, last.end()])));
    }
}
