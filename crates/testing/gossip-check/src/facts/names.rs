//! Finds runs whose names are ambiguous unless the log order is known.
//!
//! A deleted run's name can be reused, and two runs can have shards of the same name.
//! Treating the two as one would report a false violation for a correct service.
//! Checks that rely on names therefore skip all calls on such runs.

use std::collections::BTreeMap;

use super::kinds::{is_fresh, is_of_service, is_run_maker};
use super::runs::{Runs, made};
use crate::history::{Call, Name};

/// Removes the calls on ambiguous runs. Returns an explanation for each run.
pub(super) fn leave_out_unclear<'a>(calls: &mut Vec<Call<'a>>, runs: &Runs<'a>) -> Vec<String> {
    let mut unclear: BTreeMap<Name<'a>, String> = BTreeMap::new();
    let mut by_run: BTreeMap<Name<'a>, Vec<&Call<'a>>> = BTreeMap::new();
    for call in calls.iter().filter(|call| is_of_service(call.f()) && !call.failed()) {
        let run = runs.of_call(call);
        if let Some((shard, _)) = made(call).find(|(shard, _)| call.f() == "register" && runs.of(shard) != run) {
            for run in [runs.of(&shard), run.clone()] {
                unclear.insert(run.clone(), format!("run {run} and another run both have a shard named {shard}"));
            }
        }
        by_run.entry(run).or_default().push(call);
    }

    let calls_without_run = by_run.remove("").unwrap_or_default();
    for (run, mut calls) in by_run {
        if !calls.iter().any(|call| call.f() == "register") {
            // This run's shards are unknown, so any shard without a known run may belong to it.
            calls.extend(&calls_without_run);
        }
        if may_be_recreated(&calls) {
            unclear.insert(run.clone(), format!("run {run} may have been deleted and created again"));
        }
    }

    if !unclear.is_empty() {
        calls.retain(|call| match runs.of_call(call) {
            run if run.is_empty() => call.shard().is_none(),
            run => !unclear.contains_key(&run),
        });
    }
    unclear.into_values().collect()
}

/// Whether a run may have calls from both before a deletion and after its re-creation.
fn may_be_recreated(calls: &[&Call<'_>]) -> bool {
    let others = || calls.iter().filter(|call| call.f() != "delete-run");
    let answers = || others().filter(|call| call.ok() && is_fresh(call));
    let makers = || others().filter(|call| is_run_maker(call.f()));
    calls.iter().filter(|call| call.f() == "delete-run").any(|deletion| {
        let reappears = match makers().find(|maker| maker.end() > deletion.at) {
            Some(maker) => answers().any(|call| call.end() > deletion.at.max(maker.at)),
            // The run's creation was not recorded, so a re-creation might be missing from the history too.
            None => {
                let gone = if deletion.ok() { deletion.end() } else { deletion.at };
                makers().next().is_none() && answers().any(|call| call.at > gone)
            }
        };
        reappears && others().any(|call| call.at < deletion.end())
    })
}
